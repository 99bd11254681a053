/**
 * What a register holds: the value, and which operations made it what it is.
 *
 *     │ version 1 │ hasValue u8 │ forgotten │ count u8 │ (operation id u64 │ counter) … │ value … │
 *
 * An operation whose acceptance was never confirmed is tried again, and must not be done twice. So
 * the last eight that changed the register are remembered by their ids, the newest first, each with
 * the counter of the ballot that brought it. `forgotten` is the highest counter of those that are
 * not remembered any more:
 *
 *     remembered                        it was done
 *     not, and tried since `forgotten`  it was not done, and never will be but by a new try
 *     not, and tried before             nobody knows: the outcome stays unknown
 *
 * One that was tried again and had nothing to change is remembered too. An earlier try of it may
 * still run somewhere, and would change the register after all as soon as it finds what it expects.
 * The counter of such a one is written with 2^48 added.
 *
 * An envelope without a value is a tombstone. When the tombstone is removed as well, the acceptors'
 * floor takes the place of `forgotten`. An empty value is a value.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { COUNTER_MAX } from "../../protocol/ballot.ts";

const VERSION = 1;
export const REMEMBERED_MAX = 8;
const HEAD_BYTES = 16;
const OPERATION_BYTES = 15;
const IDLE: number = COUNTER_MAX + 1;

export interface DoneOperation {
  readonly id: number;
  readonly counter: number;
  /** It has changed nothing, and never will. */
  readonly isIdle?: true;
}

export interface Envelope {
  readonly value: Uint8Array | undefined;
  readonly operations: readonly DoneOperation[];
  readonly forgotten: number;
}

/** What an operation makes of a register; an idle one leaves the value. */
export function changedBy(
  before: Envelope,
  operation: DoneOperation,
  value: Uint8Array | undefined,
): Envelope {
  const operations = [operation, ...before.operations];
  const dropped = operations.length > REMEMBERED_MAX ? operations.pop()!.counter : 0;
  return { value, operations, forgotten: Math.max(before.forgotten, dropped) };
}

export function doneIn({ operations }: Envelope, id: number): DoneOperation | undefined {
  return operations.find((operation) => operation.id === id);
}

export function encodeEnvelope({ value, operations, forgotten }: Envelope): Uint8Array {
  assert(operations.length <= REMEMBERED_MAX, "{} operations remembered", operations.length);
  const valueBytes = value?.length ?? 0;
  const writer = new ByteWriter(HEAD_BYTES + operations.length * OPERATION_BYTES + valueBytes);
  writer.u8(VERSION);
  writer.u8(value === undefined ? 0 : 1);
  writer.varint(forgotten);
  writer.u8(operations.length);
  for (const { id, counter, isIdle } of operations) {
    writer.u64(id);
    writer.varint(isIdle ? counter + IDLE : counter);
  }
  if (value !== undefined) writer.raw(value);
  return writer.finish();
}

/** Nothing for malformed bytes. The value is a view of them. */
export function decodeEnvelope(bytes: Uint8Array): Envelope | undefined {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  const hasValue = reader.u8();
  const forgotten = reader.varint();
  const count = reader.u8();
  if (version !== VERSION || hasValue > 1 || count > REMEMBERED_MAX) return undefined;
  const operations: DoneOperation[] = [];
  while (operations.length < count) {
    const id = reader.u64();
    const counter = reader.varint();
    if (reader.failed || counter > COUNTER_MAX + IDLE) return undefined;
    operations.push(
      counter < IDLE ? { id, counter } : { id, counter: counter - IDLE, isIdle: true },
    );
  }
  if (reader.failed || forgotten > COUNTER_MAX) return undefined;
  if (hasValue === 0 && reader.remaining > 0) return undefined;
  const value = hasValue === 1 ? reader.raw(reader.remaining) : undefined;
  return { value, operations, forgotten };
}

/** Whether these bytes are an envelope without a value; quickly said. */
export function isTombstone(bytes: Uint8Array): boolean {
  return bytes[0] === VERSION && bytes[1] === 0;
}
