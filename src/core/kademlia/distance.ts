/**
 * How far apart two places are: their bits, XORed, read as a number.
 *
 *     a        1011…        prefix of a and b: 2 bits
 *     b        1000…        d(a, b) = 0011…, as far as from b to a
 *
 * It is a metric, and one with a direction: for every place and distance there is exactly one other
 * place. So all look-ups for a key come together on the way, and a list that is sorted by distance
 * holds each node once. The distance itself is never made: comparing looks at the first byte in
 * which two places differ, and at no more.
 */
import type { Random } from "../base/random.ts";
import type { OverlayId } from "./overlay-id.ts";
import {
  OVERLAY_ID_BITS,
  OVERLAY_ID_BYTES,
  overlayIdOfBytes,
  randomOverlayId,
} from "./overlay-id.ts";

/** Below zero when `left` is closer to the target than `right`; zero only for one and the same. */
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

/** How many leading bits two places share: 160 when they are one. */
export function sharedBits(left: OverlayId, right: OverlayId): number {
  for (let i = 0; i < OVERLAY_ID_BYTES; i++) {
    const difference = left.charCodeAt(i) ^ right.charCodeAt(i);
    if (difference !== 0) return i * 8 + Math.clz32(difference) - 24;
  }
  return OVERLAY_ID_BITS;
}

/** A random place that shares exactly so many bits with this one: somewhere in that bucket. */
export function randomIdInBucket(self: OverlayId, bits: number, random: Random): OverlayId {
  const id = Array.from(randomOverlayId(random), (byte) => byte.charCodeAt(0));
  const wholeBytes = bits >> 3;
  for (let i = 0; i < wholeBytes; i++) id[i] = self.charCodeAt(i);
  // The bits up to the one that must differ come from self, the rest from chance.
  const flipped = 0x80 >> (bits & 7);
  const own = self.charCodeAt(wholeBytes) ^ flipped;
  id[wholeBytes] = (own & ~(flipped - 1)) | (id[wholeBytes]! & (flipped - 1));
  return overlayIdOfBytes(id);
}
