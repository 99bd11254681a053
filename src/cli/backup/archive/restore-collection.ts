/**
 * Decides how to restore a large collection. The decision is made once, from its header, and
 * applies to all of its chunks.
 *
 *     in the cluster     default                 with overwrite
 *     no record          the backup's rows       new writes
 *     the same marker    present                 present
 *     anything else      skipped                 a delete, and then new writes
 *
 * Every write renews the marker, so the same marker means that the collection has not changed. Its
 * chunks are still sent, because an interrupted restore may have stored only some of them.
 */
import { type CausalRecord, MARKER, compareDots } from "../../../core/model/causality/record.ts";
import { isDead } from "../../../core/model/causality/register.ts";
import type { KeyRestoreResult } from "./restore-tally.ts";

export interface CollectionPlan {
  /** The key's result, unless its header is written. */
  readonly result: KeyRestoreResult;
  /** `copy` sends the backup's rows, and `rewrite` their content under new dots. */
  readonly rows: "skip" | "copy" | "rewrite";
}

export function planCollectionRestore(
  saved: CausalRecord,
  current: CausalRecord,
  wallMs: number,
  overwrite: boolean,
): CollectionPlan {
  if (isDead(saved, wallMs)) return { result: "expired", rows: "skip" };
  if (hasSameMarkers(saved, current)) return { result: "present", rows: "copy" };
  if (overwrite) return { result: "restored", rows: "rewrite" };
  if (current.context.length === 0) return { result: "restored", rows: "copy" };
  return { result: isDead(current, wallMs) ? "deleted" : "changed", rows: "skip" };
}

function hasSameMarkers(left: CausalRecord, right: CausalRecord): boolean {
  const ours = left.dots.filter(({ kind }) => kind === MARKER);
  const theirs = right.dots.filter(({ kind }) => kind === MARKER);
  if (ours.length !== theirs.length) return false;
  return ours.every((dot, index) => compareDots(dot, theirs[index]!) === 0);
}
