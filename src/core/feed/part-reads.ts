/**
 * Completes the changes whose parts must be read from their collections. See `FeedRow.needsRead`.
 * The writes of one round share a single read of each collection.
 */
import { bytesEqual, ByteWriter } from "../base/bytes.ts";
import { hash64 } from "../base/hashes/hash.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { FeedWrite } from "./feed-writes.ts";
import type { KeyChange, PartsChange } from "./key-changes.ts";

/** The caller sets each of the parts to the value that the collection has now. */
export type PartsRead = Pick<PartsChange, "key" | "dataType" | "parts">;

type Parts = PartsChange["parts"];

export function readsFor(writes: readonly FeedWrite[]): readonly PartsRead[] {
  const reads = new Map<string, PartsRead>();
  for (const { changes } of writes) {
    for (const change of changes) {
      if (change.kind !== "collection" || !change.needsRead) continue;
      const { key, dataType } = change;
      const read = reads.get(nameOf(change)) ?? { key, dataType, parts: new Map() };
      reads.set(nameOf(change), read);
      for (const name of change.parts.keys()) read.parts.set(name, undefined);
    }
  }
  return [...reads.values()];
}

/** Puts the values that were read into the changes, except those that the consumer has already. */
export function withReads(
  writes: readonly FeedWrite[],
  reads: readonly PartsRead[],
): readonly FeedWrite[] {
  if (reads.length === 0) return writes;
  const collections = new Map(
    reads.map((read) => [nameOf(read), { stored: read.parts, delivered: new Map() as Parts }]),
  );
  const complete = (change: KeyChange, time: number): KeyChange | readonly [] => {
    if (change.kind !== "collection" || !collections.has(nameOf(change))) return change;
    const { stored, delivered } = collections.get(nameOf(change))!;
    const parts: Parts = new Map();
    for (const [name, written] of change.parts) {
      const value = change.needsRead ? stored.get(name) : written;
      if (change.needsRead && delivered.has(name) && isSame(delivered.get(name), value)) continue;
      parts.set(name, value);
      delivered.set(name, value);
    }
    if (!change.needsRead) return change;
    if (parts.size === 0 && change.expiresMs === undefined) return [];
    return { ...change, parts, id: idOf(change.id, time, parts) };
  };
  return writes.map((write) => {
    return { ...write, changes: write.changes.flatMap((each) => complete(each, write.time)) };
  });
}

/** A read gets an ID of its own, or a consumer could drop it as a repetition of its write. */
function idOf(writeId: RecordDigest, time: number, parts: Parts): RecordDigest {
  const writer = new ByteWriter();
  writer.f64(time);
  for (const [name, value] of parts) {
    writer.binary(name);
    writer.u8(value === undefined ? 0 : 1);
    if (value !== undefined) writer.blob(value);
  }
  const bytes = writer.view();
  return hash64(bytes, 0, bytes.length, writeId);
}

function nameOf({ key, dataType }: PartsRead): string {
  return `${dataType} ${key}`;
}

function isSame(left: Uint8Array | undefined, right: Uint8Array | undefined): boolean {
  return left === undefined || right === undefined ? left === right : bytesEqual(left, right);
}
