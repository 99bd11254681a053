/** The questions that requests ask about the coordinator's own rows, and the failures of those. */
import type { Instant } from "../base/instant.ts";
import type { Actor } from "../model/causality/actor.ts";
import type { CausalContext } from "../model/causality/context.ts";
import { isMarkedRecord } from "../model/causality/record-codec.ts";
import type { Key } from "../model/keys/key.ts";
import { failed, type Failed } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { LocalRow, RowId, CoordinatorEnv } from "../quorum/env.ts";
import { commandOf } from "../commands/table.ts";
import type { PlanEnv } from "./env.ts";

export type NewDot = Actor & { readonly n: number };

/** Whether the request is a query that needs the index if its key turns out to have chunks. */
export function isCollectionQuery({ operation, body }: ClientRequest): boolean {
  return operation === "query" && commandOf(body).readsText !== true;
}

/** Whether the key is a large collection, according to the local rows. */
export function isLarge(now: Instant, env: CoordinatorEnv, { partition, key }: RowId): boolean {
  const header = env.localReplica.recordBytes(partition, key);
  if (typeof header === "object" && isMarkedRecord(header)) return true;
  return env.collections.hasChunks(now, partition, key);
}

/** Like `LocalReplica.load`, with the pending changes. */
export function loadRow(
  { localReplica, pending }: PlanEnv,
  partition: number,
  key: Key,
  known?: CausalRecord,
): LocalRow | typeof DAMAGED {
  const row = localReplica.load(partition, key, known);
  if (row === DAMAGED || row.record === known) return row;
  const record = pending.joinedWith(key, row.record);
  return record === row.record ? row : { reservedEpoch: row.reservedEpoch, record };
}

/** Returns the dot of a new write. `seen` is the context that the write is based on. */
export function nextDotOf(
  env: PlanEnv,
  key: Key,
  row: LocalRow,
  seen: CausalContext,
): NewDot | Failed {
  const { localReplica, identity } = env;
  const next = localReplica.nextDot(key, withoutPendingDeletes(env, key, row), seen);
  if (next === undefined) return noVersion(env, localReplica.isBlockedByFullDisk(key));
  return { high: identity.high, low: identity.low, epoch: next.epoch, n: next.n };
}

/**
 * The context of a delete may be older than a collected tombstone. Its dots of this node then do
 * not show which dot is next, which the replica notices only when it stores the delete.
 */
function withoutPendingDeletes(env: PlanEnv, key: Key, row: LocalRow): LocalRow {
  const changes = env.pending.changesOf(key);
  if (changes.at(-1)?.isMinted !== false) return row;
  const stored = env.localReplica.load(env.layout().partitioner.of(key), key);
  if (stored === DAMAGED) return row;
  const minted = changes.findLast(({ isMinted }) => isMinted);
  return minted === undefined ? stored : { ...stored, record: stored.record.join(minted.delta) };
}

export function noVersion({ self }: CoordinatorEnv, isDiskFull: boolean): Failed {
  const cause = isDiskFull
    ? "its disk or memory is full; free up space on it"
    : "it is waiting for its disk to reserve more version numbers (an epoch lease)";
  const detail = `node ${self} cannot assign a version to the write, because ${cause}`;
  return failed("OVERLOADED", detail, { retryAfterMs: 50 });
}

export function damagedRow({ self }: CoordinatorEnv): Failed {
  return failed("DAMAGED", `the copy of this key on the disk of node ${self} is corrupt`);
}
