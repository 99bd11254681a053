/**
 * The answer to a query or a mutation: plain names and values, and a summary of the whole key. For
 * a mutation, it describes the key before the change.
 *
 *     data type u8 │ size │ expiry │ count │ rank + 1 │ cursor │ history blob
 *     part count │ then each: name (varint length, bytes) │ count of older values │ value blobs
 */
import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { DataType } from "./data-type.ts";
import { readDataType, writeDataType } from "./mutation.ts";

/**
 * A name as a binary string, and its newest value. `older` has the other concurrent values of a
 * text or of a part of a stream, newest first, because their readers merge those.
 */
export type Part = readonly [name: string, value: Uint8Array, older?: readonly Uint8Array[]];

export interface KeySummary {
  /** Undefined if the key does not exist. */
  readonly dataType: DataType | undefined;
  /** The number of parts. */
  readonly size: number;
  /** Infinity if the key does not expire. */
  readonly expiresAtMs: number;
  /**
   * The number of parts within the bounds of a selected range, whatever its offset and limit. For a
   * mutation, the number of parts that its `remove-range` steps remove.
   */
  readonly count: number;
  /** The ascending rank that a `rank` selection asked for, or -1 if the part does not exist. */
  readonly rank: number;
  /**
   * The cursor that follows a `page` selection, or 0 after the last page. For a mutation, the
   * deadline of the claims that it makes.
   */
  readonly cursor: number;
}

export interface Answer {
  /** The selected or popped parts in the order of their selection, followed by the named ones. */
  readonly parts: readonly Part[];
  readonly summary: KeySummary;
  /** The key's history (`key-version.ts`), if the whole key was read. Otherwise it is empty. */
  readonly history: Uint8Array;
}

export interface MutationError {
  readonly code: "WRONG_TYPE" | "NOT_A_NUMBER" | "INVALID_REQUEST";
  readonly detail: string;
}

/** Returns all concurrent values of a part, newest first. */
export function valuesOf(part: Part | undefined): readonly Uint8Array[] {
  return part === undefined ? [] : [part[1], ...(part[2] ?? [])];
}

/** Returns the size of the names and values. */
export function partsBytes(parts: readonly Part[]): number {
  let bytes = 0;
  for (const [name, value, older] of parts) {
    bytes += name.length + value.length;
    if (older !== undefined) for (const each of older) bytes += each.length;
  }
  return bytes;
}

export function writeAnswer(writer: ByteWriter, { parts, summary, history }: Answer): void {
  writeDataType(writer, summary.dataType);
  writer.varint(summary.size);
  writer.varint(summary.expiresAtMs === Infinity ? 0 : summary.expiresAtMs);
  writer.varint(summary.count);
  writer.varint(summary.rank + 1);
  writer.varint(summary.cursor);
  writer.blob(history);
  writer.varint(parts.length);
  for (const [name, value, older] of parts) {
    writer.binary(name);
    writer.varint(older?.length ?? 0);
    writer.blob(value);
    if (older !== undefined) for (const each of older) writer.blob(each);
  }
}

/** Fails the reader for malformed input. The values are views of its bytes. */
export function readAnswer(reader: ByteReader): Answer {
  const dataType = readDataType(reader);
  if (dataType === undefined) reader.fail();
  const summary = {
    dataType: dataType === "any" ? undefined : dataType,
    size: reader.varint(),
    expiresAtMs: reader.varint() || Infinity,
    count: reader.varint(),
    rank: reader.varint() - 1,
    cursor: reader.varint(),
  };
  const history = reader.blob();
  const parts: Part[] = [];
  for (let count = reader.varint(); count > 0 && !reader.failed; count--) {
    const name = reader.binary();
    let olderCount = reader.varint();
    const value = reader.blob();
    const older: Uint8Array[] = [];
    for (; olderCount > 0 && !reader.failed; olderCount--) older.push(reader.blob());
    parts.push(older.length === 0 ? [name, value] : [name, value, older]);
  }
  return { parts, summary, history };
}
