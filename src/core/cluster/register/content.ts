/**
 * The content of a register: its value and the recent operations that were applied to it.
 *
 *     │ version 1 │ hasValue u8 │ evictedCounter │ count u8 │ operations │ value … │
 *
 *     operation   id u64 · counter
 *
 * A proposal repeats a round that was never confirmed, and must not apply its change twice. The
 * content therefore records the IDs of the last eight operations, newest first, each with the
 * counter of its ballot. `evictedCounter` is the highest counter among the operations dropped from
 * that history:
 *
 *     in the history                                it was applied
 *     absent, first tried above `evictedCounter`    not applied; only a new attempt can apply it
 *     absent, first tried at or below it            the outcome stays unknown
 *
 * A register has no value until the first change.
 */
import { assert } from "../../base/assert.ts";
import { allocTransient, ByteReader, ByteWriter } from "../../base/bytes.ts";
import { COUNTER_MAX } from "../../protocol/ballot.ts";

const VERSION = 1;
export const OPERATION_HISTORY_MAX = 8;
const HEADER_BYTES = 16;
const OPERATION_BYTES = 16;

export interface AppliedOperation {
  readonly id: number;
  readonly counter: number;
}

export interface RegisterContent {
  readonly value: Uint8Array | undefined;
  readonly operations: readonly AppliedOperation[];
  readonly evictedCounter: number;
}

/** Returns the content with the given value and the operation added to its history. */
export function applyOperation(
  before: RegisterContent,
  operation: AppliedOperation,
  value: Uint8Array,
): RegisterContent {
  const operations = [operation, ...before.operations];
  const dropped = operations.length > OPERATION_HISTORY_MAX ? operations.pop()!.counter : 0;
  return { value, operations, evictedCounter: Math.max(before.evictedCounter, dropped) };
}

export function findOperation(
  { operations }: RegisterContent,
  id: number,
): AppliedOperation | undefined {
  return operations.find((operation) => operation.id === id);
}

export function encodeContent({ value, operations, evictedCounter }: RegisterContent): Uint8Array {
  assert(
    operations.length <= OPERATION_HISTORY_MAX,
    "the history has too many operations: {}",
    operations.length,
  );
  const valueBytes = value?.length ?? 0;
  const writer = new ByteWriter(
    allocTransient(HEADER_BYTES + operations.length * OPERATION_BYTES + valueBytes),
  );
  writer.u8(VERSION);
  writer.u8(value === undefined ? 0 : 1);
  writer.varint(evictedCounter);
  writer.u8(operations.length);
  for (const { id, counter } of operations) {
    writer.u64(id);
    writer.varint(counter);
  }
  if (value !== undefined) writer.raw(value);
  return writer.view();
}

/** Returns undefined for malformed bytes. The value is a view of the input. */
export function decodeContent(bytes: Uint8Array): RegisterContent | undefined {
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
    if (counter > COUNTER_MAX) return undefined;
    operations.push({ id, counter });
  }
  if (reader.failed || evictedCounter > COUNTER_MAX) return undefined;
  if (hasValue === 0 && reader.remaining > 0) return undefined;
  const value = hasValue === 1 ? reader.raw(reader.remaining) : undefined;
  return { value, operations, evictedCounter };
}
