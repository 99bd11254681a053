/**
 * Positions of list elements. A position is a binary string that sorts between those of its
 * neighbors, so an insert never rewrites other elements.
 *
 *     800000000000 ␣␣␣␣␣␣␣␣        a number, incremented or decremented for each push at an end
 *     800000000000 c3 ␣␣␣␣␣␣␣␣     the midpoint between two positions
 *
 * Every position ends with random bytes (␣), so two concurrent inserts at the same index both
 * survive. The last byte is odd, which guarantees that another position fits before it.
 *
 * An element that is being moved to another list is claimed: a deadline and an even byte are
 * appended to its position. It is hidden until the deadline. If the node that was moving it dies,
 * it then reappears in its old place.
 */
import { randomBytes } from "node:crypto";

const NUMBER_BYTES = 6;
const MIDDLE = 2 ** 47;
const RANDOM_BYTES = 8;
const CLAIM = "\u0002";

/** Returns a new position between two others. Pass undefined for an end of the list. */
export function positionBetween(before: string | undefined, after: string | undefined): string {
  const suffix = randomBytes(RANDOM_BYTES);
  suffix[RANDOM_BYTES - 1]! |= 1;
  return positionPrefix(before, after) + suffix.toString("latin1");
}

export function claimed(position: string, untilMs: number): string {
  return position + encodeNumber(untilMs) + CLAIM;
}

export function isClaimed(position: string, wallMs: number): boolean {
  return position.endsWith(CLAIM) && numberOf(position.slice(-NUMBER_BYTES - 1)) > wallMs;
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
  return Buffer.from(position.padEnd(NUMBER_BYTES, "\0"), "latin1").readUIntBE(0, NUMBER_BYTES);
}

function encodeNumber(number: number): string {
  const bytes = Buffer.alloc(NUMBER_BYTES);
  bytes.writeUIntBE(Math.min(Math.max(number, 0), 2 * MIDDLE - 1), 0, NUMBER_BYTES);
  return bytes.toString("latin1");
}
