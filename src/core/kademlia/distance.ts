/**
 * The XOR metric: the distance between two ids is their bitwise XOR, read as a number.
 *
 *     a        1011…        common prefix of a and b: 2 bits
 *     b        1000…        d(a, b) = d(b, a) = 0011…
 *
 * The metric is unidirectional: for each id and distance there is exactly one other id. Lookups for
 * the same key therefore converge, and a list sorted by distance has no ties. The distance itself
 * is never computed; a comparison reads only up to the first differing byte.
 */
import type { Random } from "../base/random.ts";
import type { OverlayId } from "./overlay-id.ts";
import {
  OVERLAY_ID_BITS,
  OVERLAY_ID_BYTES,
  overlayIdOfBytes,
  randomOverlayId,
} from "./overlay-id.ts";

/** Negative if `left` is closer to the target than `right`. Zero only if they are equal. */
export function compareDistance(target: OverlayId, left: OverlayId, right: OverlayId): number {
  for (let i = 0; i < OVERLAY_ID_BYTES; i++) {
    const one = left.charCodeAt(i);
    const other = right.charCodeAt(i);
    if (one === other) continue;
    const targetByte = target.charCodeAt(i);
    return (one ^ targetByte) - (other ^ targetByte);
  }
  return 0;
}

/** Returns the length of the common prefix in bits: 160 for equal ids. */
export function sharedBits(left: OverlayId, right: OverlayId): number {
  for (let i = 0; i < OVERLAY_ID_BYTES; i++) {
    const difference = left.charCodeAt(i) ^ right.charCodeAt(i);
    if (difference !== 0) return i * 8 + Math.clz32(difference) - 24;
  }
  return OVERLAY_ID_BITS;
}

/**
 * Returns a random id that shares exactly `bits` leading bits with `self`, so it falls in that
 * bucket.
 */
export function randomIdInBucket(self: OverlayId, bits: number, random: Random): OverlayId {
  const id = Array.from(randomOverlayId(random), (byte) => byte.charCodeAt(0));
  const wholeBytes = bits >> 3;
  for (let i = 0; i < wholeBytes; i++) id[i] = self.charCodeAt(i);
  // Copy the prefix from `self`, flip the next bit, and keep the remaining bits random.
  const flipped = 0x80 >> (bits & 7);
  const own = self.charCodeAt(wholeBytes) ^ flipped;
  id[wholeBytes] = (own & ~(flipped - 1)) | (id[wholeBytes]! & (flipped - 1));
  return overlayIdOfBytes(id);
}
