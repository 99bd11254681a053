/** A part of a key, as commands take and return it. */

/**
 * A name as a binary string, and its newest value. `older` has the other concurrent values of a
 * text or of a part of a stream, newest first, because their readers merge those.
 */
export type Part = readonly [name: string, value: Uint8Array, older?: readonly Uint8Array[]];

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
