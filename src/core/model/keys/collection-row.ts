/**
 * The keys of the numbered rows of a collection. Row 0 is the header, which is stored under the
 * collection's own key. A chunk's ID is its number as a big-endian u32, so chunks sort by number.
 */
import { type Key, chunkKeyOf, kindOf, chunkIdOf } from "./key.ts";

const ID_BYTES = 4;

export function rowKeyOf(collection: Key, row: number): Key {
  if (row === 0) return collection;
  const id = String.fromCharCode(row >>> 24, (row >>> 16) & 0xff, (row >>> 8) & 0xff, row & 0xff);
  return chunkKeyOf(collection, id);
}

/** Returns undefined if the key is not that of a numbered chunk. */
export function chunkNumberOf(key: Key): number | undefined {
  if (kindOf(key) !== "chunk") return undefined;
  const id = chunkIdOf(key);
  if (id.length !== ID_BYTES) return undefined;
  let row = 0;
  for (let at = 0; at < ID_BYTES; at++) row = row * 0x100 + id.charCodeAt(at);
  return row === 0 ? undefined : row;
}
