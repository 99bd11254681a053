/**
 * What a record shows: the text of a key, the fields of a hash, members with their scores, and how
 * long all of it lives.
 */
import { lifeEndOf } from "../causality/life.ts";
import type { Dot } from "../causality/record.ts";
import { LIFE, Record } from "../causality/record.ts";
import { expiryOf, isExpired, siblingsOf } from "../causality/register.ts";
import { partName, type Shape, shapeOf, shapeOfPath } from "./shape.ts";

/** The parts by their names, in no order that means anything; none when it is of another shape. */
export function partsShown(
  record: Record,
  shape: Shape,
  wallMs: number,
): ReadonlyMap<string, Uint8Array> {
  const shown = new Map<string, Uint8Array>();
  if (shapeOf(record, wallMs) !== shape) return shown;
  const byPath = new Map<string, Dot[]>();
  for (const dot of record.dots) {
    if (dot.kind === LIFE || shapeOfPath(dot.path) !== shape) continue;
    const dots = byPath.get(dot.path);
    if (dots === undefined) byPath.set(dot.path, [dot]);
    else dots.push(dot);
  }
  for (const [path, dots] of byPath) {
    const part = new Record(record.context, dots, record.resets);
    const newest = siblingsOf(part, wallMs, path)[0];
    if (newest !== undefined) shown.set(partName(path), newest.value);
  }
  return shown;
}

export function textShown(record: Record, wallMs: number): Uint8Array | undefined {
  return partsShown(record, "text", wallMs).get("");
}

/** When the key is gone; Infinity when it stays, or is not there. */
export function endOf(record: Record, wallMs: number): number {
  const lifeEnd = lifeEndOf(record);
  if (lifeEnd !== Number.POSITIVE_INFINITY) return lifeEnd;
  const live = record.dots.filter((dot) => !isExpired(dot, wallMs));
  return live.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...live.map(expiryOf));
}
