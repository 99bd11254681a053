/**
 * A key that has expired is deleted through the log before a plan may see it as absent. Otherwise
 * it would return under a leader whose clock is behind. Such commits, and those that free the
 * chunks of a key that has ended, have no reply.
 */
import type { Instant } from "../base/instant.ts";
import { complete } from "../base/steps.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { ENDED_MS, isDead } from "../model/causality/register.ts";
import { routeChanges } from "../model/crdt/row-router.ts";
import type { Key } from "../model/keys/key.ts";
import { Draft, smallRemovalRowsOf } from "../plans/draft.ts";
import { checkExpiryConfirmed, type PlannedWrite } from "../plans/plan.ts";
import type { Reads } from "../plans/prepare.ts";
import type { Failed } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";

export function isExpired(record: CausalRecord, wallMs: number): boolean {
  return !record.isTombstone && isDead(record, wallMs);
}

/** Returns the expired keys of the ranges that are not prepared yet. */
export function expiredInRanges(write: PlannedWrite, { keys, ranges = [] }: Reads): readonly Key[] {
  const found: Key[] = [];
  for (const range of ranges) {
    const records = write.keys.ranges.repaired(range).records();
    const [prepared, wallMs] = [new Set(keys), write.env.wall.ms];
    for (const [key, record] of "kind" in records ? [] : records) {
      if (isExpired(record, wallMs) && !prepared.has(key)) found.push(key);
    }
  }
  return found;
}

/**
 * Returns the changes for as many of the keys as fit into a small commit. A larger collection
 * only gets an expiry that is final. Its marker check, or the next write, removes the chunks.
 */
export function removalOf(
  now: Instant,
  write: PlannedWrite,
  expired: readonly Key[],
): RowChange[] | Failed {
  const { env } = write;
  const draft = new Draft(write, env.wall.ms);
  const removal: RowChange[] = [];
  for (const key of expired) {
    // The prepare has waited for the indexes of these keys.
    const opened = draft.open(now, key)!;
    if ("kind" in opened) return opened;
    const { chunkCount } = opened.view.stored;
    const rowsMax = smallRemovalRowsOf(env, key);
    const isTooLarge = chunkCount > rowsMax;
    if (removal.length + (isTooLarge ? 0 : chunkCount) > rowsMax) continue;
    opened.view.clear();
    const changes = isTooLarge
      ? (checkExpiryConfirmed(env, opened.view.stored.header, draft.wallMs) ??
        draft.endingOf(opened, ENDED_MS.expired))
      : complete(draft.changes(opened, complete(routeChanges(opened.view))));
    if ("kind" in changes) return changes;
    for (const change of changes) removal.push(change);
  }
  return removal;
}
