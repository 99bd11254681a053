/**
 * Positions of list elements. A position is a binary string that sorts between those of its
 * neighbors, so an insert never rewrites other elements.
 *
 *     800000000000 ␣␣␣␣␣␣␣␣        a number, incremented or decremented for each push at an end
 *     800000000000 c3 ␣␣␣␣␣␣␣␣     the midpoint between two positions
 *
 * A position ends with a hash of its origin (␣), so two concurrent inserts at the same index both
 * survive. The last byte is odd, which guarantees that another position fits before it.
 *
 * An element that is being moved to another list is claimed: a deadline and an even byte are
 * appended to its position. It is hidden until the deadline. If the node that was moving it dies,
 * it then reappears in its old place.
 */
import { hash32OfString } from "../../base/hashes/hash.ts";

const NUMBER_BYTES = 6;
const MIDDLE = 2 ** 47;
const CLAIM = "\u0002";

/**
 * Returns a new position between two others. Pass undefined for an end of the list. `origin` is any
 * text that no concurrent writer uses.
 */
export function positionBetween(
  before: string | undefined,
  after: string | undefined,
  origin: string,
): string {
  const high = hash32OfString(origin, 1) >>> 0;
  const low = (hash32OfString(origin, 2) | 1) >>> 0;
  return positionPrefix(before, after) + bigEndian(high, 4) + bigEndian(low, 4);
}

export function claimed(position: string, untilMs: number): string {
  return position + encodeNumber(untilMs) + CLAIM;
}

export function unclaimed(claim: string): string {
  return claim.slice(0, -NUMBER_BYTES - CLAIM.length);
}

/** Returns true if the position has a claim, which may have expired. */
export function isClaim(position: string): boolean {
  return position.endsWith(CLAIM);
}

export function isClaimed(position: string, wallMs: number): boolean {
  return isClaim(position) && numberOf(position.slice(-NUMBER_BYTES - 1)) > wallMs;
}

function positionPrefix(before: string | undefined, after: string | undefined): string {
  if (before === undefined) return encodeNumber(after === undefined ? MIDDLE : numberOf(after) - 1);
  return after === undefined ? encodeNumber(numberOf(before) + 1) : midpoint(before, after);
}

function midpoint(before: string, after: string): string {
  let position = "";
  for (let at = 0, isBounded = true; ; at++) {
    const low = before.charCodeAt(at) || 0;
    const high: number = isBounded && at < after.length ? after.charCodeAt(at) : 256;
    if (high - low > 1) return position + String.fromCharCode((low + high) >> 1);
    position += String.fromCharCode(low);
    isBounded = high === low;
  }
}

function numberOf(position: string): number {
  let number = 0;
  for (let at = 0; at < NUMBER_BYTES; at++) number = number * 256 + (position.charCodeAt(at) || 0);
  return number;
}

function encodeNumber(number: number): string {
  return bigEndian(Math.min(Math.max(number, 0), 2 * MIDDLE - 1), NUMBER_BYTES);
}

function bigEndian(number: number, bytes: number): string {
  let text = "";
  for (let rest = number; text.length < bytes; rest = Math.floor(rest / 256)) {
    text = String.fromCharCode(rest % 256) + text;
  }
  return text;
}
