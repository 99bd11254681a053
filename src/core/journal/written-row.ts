/** Builds the rows of a journal entry from a row before and after a write. */
import { ByteReader, bytesEqual, ByteWriter } from "../base/bytes.ts";
import { decodeRecord, digestOf, encodeRecord } from "../model/causality/record-codec.ts";
import {
  type CausalRecord,
  compareDots,
  COUNT,
  type Dot,
  EMPTY_RECORD,
} from "../model/causality/record.ts";
import { hasOnlyValue } from "../model/causality/simple-overwrite.ts";
import type { Key } from "../model/keys/key.ts";
import type { RowDelta } from "../protocol/messages.ts";
import type { RowRead } from "../storage/engine.ts";
import { decodeRow, hasReservation, UNRESERVED_HEAD_BYTES } from "../storage/row.ts";
import { type JournalRow, VALUE_PATH } from "./entry.ts";

/** A row of an entry in a commit log. */
export interface LogRow extends RowDelta {
  /** The row after the write, for the bucket's change feed, or empty. See `encodeResult`. */
  readonly result: Uint8Array;
}

/**
 * Returns the row after a write. `delta` is the write's delta as all replicas receive it, and a
 * repair has none. If a later write has already replaced the delta's value, the delta comes first,
 * because this may be the only entry of the write that a reader gets.
 */
export function writtenRows(
  key: Key,
  before: RowRead,
  record: Uint8Array,
  delta: Uint8Array = record,
): readonly JournalRow[] {
  const isValue = (bytes: RowRead): boolean => {
    return (
      typeof bytes !== "object" ||
      (!hasReservation(bytes) && hasOnlyValue(bytes, UNRESERVED_HEAD_BYTES))
    );
  };
  if (delta === record && hasOnlyValue(record) && isValue(before)) {
    return [{ key, record, writeId: undefined, paths: VALUE_PATH }];
  }
  const after = decodeRecord(record)!;
  const paths = changedPaths(recordIn(before), after);
  if (delta === record) return [{ key, record, writeId: undefined, paths }];
  const [own, other] = decodeRecord(delta)?.dots ?? [];
  const hasValue = own?.path === "";
  const isLive = hasValue && after.dots.some((dot) => compareDots(dot, own) === 0);
  if (hasValue && !isLive && other === undefined && own.kind !== COUNT) {
    return [
      { key, record: delta, writeId: undefined, paths: VALUE_PATH },
      { key, record, writeId: undefined, paths },
    ];
  }
  // A repair may have brought the value before the write itself.
  const isRepeated = isLive && paths.length === 0;
  return [{ key, record, writeId: digestOf(delta), paths: isRepeated ? VALUE_PATH : paths }];
}

/** Like `writtenRows`, for a delta that has not been merged yet. It may be malformed. */
export function rowsAfter(key: Key, before: RowRead, delta: Uint8Array): readonly JournalRow[] {
  const after = recordIn(before).join(decodeRecord(delta) ?? EMPTY_RECORD);
  return writtenRows(key, before, encodeRecord(after), delta);
}

/**
 * Encodes the result of a delta, from which every acceptor of a commit log builds the same row.
 *
 *     │ 2 × count + isExpiry │ changed paths … │ the record after the write, if not the delta │
 */
export function encodeResult(
  before: CausalRecord,
  delta: CausalRecord,
  encodedDelta: Uint8Array,
  isExpiry: boolean,
): Uint8Array {
  const after = before.join(delta);
  const paths = changedPaths(before, after);
  const record = after === delta ? encodedDelta : encodeRecord(after);
  const writer = new ByteWriter(16);
  writer.varint(2 * paths.length + Number(isExpiry));
  for (const path of paths) writer.binary(path);
  if (record !== encodedDelta && !bytesEqual(record, encodedDelta)) writer.raw(record);
  return writer.view();
}

/** Returns undefined if the row has no result, or a malformed one. */
export function rowOfResult({ key, delta, result }: LogRow): JournalRow | undefined {
  const reader = new ByteReader(result);
  const head = reader.varint();
  const [count, isExpiry] = [Math.floor(head / 2), head % 2 === 1];
  const paths: string[] = [];
  while (paths.length < count && !reader.failed) paths.push(reader.binary());
  if (reader.failed) return undefined;
  if (reader.finished) return { key, record: delta, writeId: undefined, paths, isExpiry };
  return { key, record: reader.raw(reader.remaining), writeId: digestOf(delta), paths, isExpiry };
}

/** Returns the paths at which the records have other dots. */
export function changedPaths(before: CausalRecord, after: CausalRecord): readonly string[] {
  const paths = new Set<string>();
  const [left, right] = [before.dots, after.dots];
  for (let i = 0, j = 0; i < left.length || j < right.length;) {
    const order = compareOrEnd(left[i], right[j]);
    if (order !== 0) paths.add(order < 0 ? left[i]!.path : right[j]!.path);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  // The removal of a counter can change its value without changing its dots.
  for (const { path, n, since } of after.resets) {
    const isKnown = before.resets.some((old) => {
      return old.n === n && old.since === since && old.path === path;
    });
    if (!isKnown) paths.add(path);
  }
  return [...paths];
}

function compareOrEnd(left: Dot | undefined, right: Dot | undefined): number {
  if (left === undefined) return 1;
  return right === undefined ? -1 : compareDots(left, right);
}

function recordIn(row: RowRead): CausalRecord {
  return (typeof row === "object" ? decodeRow(row)?.record : undefined) ?? EMPTY_RECORD;
}
