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
export const OPERATION_HISTORY_MAX = 8;
const HEADER_BYTES = 16;
const OPERATION_BYTES = 15;
const NO_OP_OFFSET: number = COUNTER_MAX + 1;

export interface AppliedOperation {
  readonly id: number;
  readonly counter: number;
  /** It has changed nothing, and never will. */
  readonly isNoOp?: true;
}

export interface RegisterEnvelope {
  readonly value: Uint8Array | undefined;
  readonly operations: readonly AppliedOperation[];
  readonly evictedCounter: number;
}

/** What an operation makes of a register; an idle one leaves the value. */
export function applyOperation(
  before: RegisterEnvelope,
  operation: AppliedOperation,
  value: Uint8Array | undefined,
): RegisterEnvelope {
  const operations = [operation, ...before.operations];
  const dropped = operations.length > OPERATION_HISTORY_MAX ? operations.pop()!.counter : 0;
  return { value, operations, evictedCounter: Math.max(before.evictedCounter, dropped) };
}

export function findOperation(
  { operations }: RegisterEnvelope,
  id: number,
): AppliedOperation | undefined {
  return operations.find((operation) => operation.id === id);
}

export function encodeEnvelope({
  value,
  operations,
  evictedCounter,
}: RegisterEnvelope): Uint8Array {
  assert(operations.length <= OPERATION_HISTORY_MAX, "{} operations remembered", operations.length);
  const valueBytes = value?.length ?? 0;
  const writer = new ByteWriter(HEADER_BYTES + operations.length * OPERATION_BYTES + valueBytes);
  writer.u8(VERSION);
  writer.u8(value === undefined ? 0 : 1);
  writer.varint(evictedCounter);
  writer.u8(operations.length);
  for (const { id, counter, isNoOp } of operations) {
    writer.u64(id);
    writer.varint(isNoOp ? counter + NO_OP_OFFSET : counter);
  }
  if (value !== undefined) writer.raw(value);
  return writer.finish();
}

/** Nothing for malformed bytes. The value is a view of them. */
export function decodeEnvelope(bytes: Uint8Array): RegisterEnvelope | undefined {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  const hasValue = reader.u8();
  const evictedCounter = reader.varint();
  const count = reader.u8();
  if (version !== VERSION || hasValue > 1 || count > OPERATION_HISTORY_MAX) return undefined;
  const operations: AppliedOperation[] = [];
  while (operations.length < count) {
    const id = reader.u64();
    const counter = reader.varint();
    if (reader.failed || counter > COUNTER_MAX + NO_OP_OFFSET) return undefined;
    operations.push(
      counter < NO_OP_OFFSET
        ? { id, counter }
        : { id, counter: counter - NO_OP_OFFSET, isNoOp: true },
    );
  }
  if (reader.failed || evictedCounter > COUNTER_MAX) return undefined;
  if (hasValue === 0 && reader.remaining > 0) return undefined;
  const value = hasValue === 1 ? reader.raw(reader.remaining) : undefined;
  return { value, operations, evictedCounter };
}

/** Whether these bytes are an envelope without a value; quickly said. */
export function isTombstone(bytes: Uint8Array): boolean {
  return bytes[0] === VERSION && bytes[1] === 0;
}
