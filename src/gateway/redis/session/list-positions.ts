/**
 * Where an element stands in a list: a name that sorts between those of its neighbours, so that no
 * other element is written when one comes.
 *
 *     800000000000 ␣␣␣␣␣␣␣␣        a number, one more or less for each element at an end
 *     800000000000 c3 ␣␣␣␣␣␣␣␣     between two, half way
 *
 * Each ends with drawn bytes: of two who put something at the same place both have put it. The last
 * of them is odd, so there is always room before it.
 *
 * An element that is on its way to another list is claimed: behind its place stand a time and an
 * even byte. Nobody sees it until then, and if its mover has died, it is back where it was.
 */
import { randomBytes } from "node:crypto";

const NUMBER_BYTES = 6;
const MIDDLE = 2 ** 47;
const RANDOM_BYTES = 8;
const CLAIM = "\u0002";

/** Binary strings; undefined for the end of the list on that side. */
export function positionBetween(before: string | undefined, after: string | undefined): string {
  const pickRandom = randomBytes(RANDOM_BYTES);
  pickRandom[RANDOM_BYTES - 1]! |= 1;
  return positionPrefix(before, after) + pickRandom.toString("latin1");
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
