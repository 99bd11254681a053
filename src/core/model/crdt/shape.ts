/**
 * What a key can hold, and how its parts are called inside its record.
 *
 *     text          one part, ""           a value, or a number that is counted at
 *     hash          "f" + field            each as a text
 *     set           "m" + member           with an empty value
 *     sorted set    "s" + member           its score
 *     list          "l" + place            an element; places sort as bytes do
 *
 * Nobody says what a key holds: it is what its parts are. Who writes at the same time may leave two
 * shapes in one record. Then the first in this list is the one that shows, everywhere, and the next
 * write covers the others.
 */
import { isExpired, isOver } from "../causality/register.ts";
import type { Record } from "../causality/record.ts";
import { LIFE } from "../causality/record.ts";

/** Order is the wire's, and that in which they show: append only. */
export const SHAPES = ["text", "hash", "set", "sorted-set", "list"] as const;
export type Shape = (typeof SHAPES)[number];

const PREFIXES: Readonly<{ [Each in Shape]: string }> = {
  text: "",
  hash: "f",
  set: "m",
  "sorted-set": "s",
  list: "l",
};

/** `name` is a binary string: a field, a member; empty for a text. */
export function partPath(shape: Shape, name: string): string {
  return PREFIXES[shape] + name;
}

export function partName(path: string): string {
  return path.slice(1);
}

/** Undefined for a path that no shape has. */
export function shapeOfPath(path: string): Shape | undefined {
  return SHAPES.find((shape) => PREFIXES[shape] === path.slice(0, 1));
}

/** Undefined when there is nothing. */
export function shapeOf(record: Record, wallMs: number): Shape | undefined {
  if (isOver(record, wallMs)) return undefined;
  let first: number = SHAPES.length;
  for (const dot of record.dots) {
    if (dot.kind === LIFE || isExpired(dot, wallMs)) continue;
    const shape = shapeOfPath(dot.path);
    if (shape !== undefined) first = Math.min(first, SHAPES.indexOf(shape));
  }
  return SHAPES[first];
}

/** What is wrong when the key has to hold this shape, if it holds anything. */
export function wrongShape(
  record: Record,
  shape: Shape | undefined,
  wallMs: number,
): string | undefined {
  if (shape === undefined) return undefined;
  const held = shapeOf(record, wallMs);
  if (held === undefined || held === shape) return undefined;
  return `the key holds a ${held}, not a ${shape}`;
}
