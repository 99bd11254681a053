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
const DRAWN_BYTES = 8;
const CLAIM = "\u0002";

/** Binary strings; undefined for the end of the list on that side. */
export function placeBetween(before: string | undefined, behind: string | undefined): string {
  const drawn = randomBytes(DRAWN_BYTES);
  drawn[DRAWN_BYTES - 1]! |= 1;
  return beginning(before, behind) + drawn.toString("latin1");
}

export function claimed(place: string, untilMs: number): string {
  return place + numbered(untilMs) + CLAIM;
}

export function isClaimed(place: string, wallMs: number): boolean {
  return place.endsWith(CLAIM) && numberOf(place.slice(-NUMBER_BYTES - 1)) > wallMs;
}

function beginning(before: string | undefined, behind: string | undefined): string {
  if (before === undefined) return numbered(behind === undefined ? MIDDLE : numberOf(behind) - 1);
  return behind === undefined ? numbered(numberOf(before) + 1) : halfWay(before, behind);
}

function halfWay(before: string, behind: string): string {
  let place = "";
  for (let at = 0, isBounded = true; ; at++) {
    const low = before.charCodeAt(at) || 0;
    const high: number = isBounded && at < behind.length ? behind.charCodeAt(at) : 256;
    if (high - low > 1) return place + String.fromCharCode((low + high) >> 1);
    place += String.fromCharCode(low);
    isBounded = high === low;
  }
}

function numberOf(place: string): number {
  return Buffer.from(place.padEnd(NUMBER_BYTES, "\0"), "latin1").readUIntBE(0, NUMBER_BYTES);
}

function numbered(number: number): string {
  const bytes = Buffer.alloc(NUMBER_BYTES);
  bytes.writeUIntBE(Math.min(Math.max(number, 0), 2 * MIDDLE - 1), 0, NUMBER_BYTES);
  return bytes.toString("latin1");
}
