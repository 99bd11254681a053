/**
 * How long all of a key lives together: its text, its fields, its members.
 *
 * A plain value that expires says so itself (`EXPIRING`). What has many parts has one dot beside
 * them that says it for all. Of concurrent ones the longest life counts; who takes the limit away
 * removes the dots that it sees.
 *
 *     payload of a life       until u48, in wall milliseconds
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Record } from "./record.ts";
import { LIFE } from "./record.ts";

const LIFE_BYTES = 6;
export const LIFE_END_MAX: number = 2 ** 48 - 1;

export function lifePayload(untilMs: number): Uint8Array {
  const writer = new ByteWriter(LIFE_BYTES);
  writer.u48(untilMs);
  return writer.finish();
}

/** Infinity when nothing is said. */
export function lifeEndOf({ dots }: Record): number {
  let endMs = Number.NEGATIVE_INFINITY;
  for (const dot of dots) {
    if (dot.kind === LIFE) endMs = Math.max(endMs, new ByteReader(dot.payload).u48());
  }
  return endMs === Number.NEGATIVE_INFINITY ? Number.POSITIVE_INFINITY : endMs;
}
