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
import { isExpired, isDead } from "../causality/register.ts";
import type { CausalRecord } from "../causality/record.ts";
import { KEY_TTL } from "../causality/record.ts";

/** Order is the wire's, and that in which they show: append only. */
export const DATA_TYPES = ["text", "hash", "set", "sorted-set", "list"] as const;
export type DataType = (typeof DATA_TYPES)[number];

const PREFIXES: Readonly<{ [Each in DataType]: string }> = {
  text: "",
  hash: "f",
  set: "m",
  "sorted-set": "s",
  list: "l",
};

/** `name` is a binary string: a field, a member; empty for a text. */
export function partPath(dataType: DataType, name: string): string {
  return PREFIXES[dataType] + name;
}

export function partName(path: string): string {
  return path.slice(1);
}

/** Undefined for a path that no shape has. */
export function dataTypeOfPath(path: string): DataType | undefined {
  return DATA_TYPES.find((dataType) => PREFIXES[dataType] === path.slice(0, 1));
}

/** Undefined when there is nothing. */
export function dataTypeOf(record: CausalRecord, wallMs: number): DataType | undefined {
  if (isDead(record, wallMs)) return undefined;
  let first: number = DATA_TYPES.length;
  for (const dot of record.dots) {
    if (dot.kind === KEY_TTL || isExpired(dot, wallMs)) continue;
    const dataType = dataTypeOfPath(dot.path);
    if (dataType !== undefined) first = Math.min(first, DATA_TYPES.indexOf(dataType));
  }
  return DATA_TYPES[first];
}

/** What is wrong when the key has to hold this shape, if it holds anything. */
export function checkDataType(
  record: CausalRecord,
  dataType: DataType | undefined,
  wallMs: number,
): string | undefined {
  if (dataType === undefined) return undefined;
  const actual = dataTypeOf(record, wallMs);
  if (actual === undefined || actual === dataType) return undefined;
  return `the key holds a ${actual}, not a ${dataType}`;
}
