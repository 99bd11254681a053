/** Answers a get without options from the local row, with no admission and no operation. */
import type { Instant } from "../base/instant.ts";
import { EMPTY_RECORD } from "../model/causality/record.ts";
import type { Sibling } from "../model/causality/register.ts";
import { onlyValueOf } from "../model/causality/simple-overwrite.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { CoordinatorEnv, RowId } from "../quorum/env.ts";
import type { RouterEnv } from "./router.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { rulesOf } from "../quorum/bucket-rules.ts";
import { checkKind } from "./admission.ts";
import { NO_WAITS } from "../protocol/request-timing.ts";
import { onlyValueOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";

/**
 * Returns the value and its record, null if there is no row, or undefined if the get needs an
 * operation. The caller must know that the local row decides the get.
 */
export function getLocally(
  now: Instant,
  env: CoordinatorEnv,
  { partition, key }: RowId,
): { readonly only: Sibling; readonly record: Uint8Array } | null | undefined {
  const record = env.localReplica.recordBytes(partition, key);
  if (record === DAMAGED) return undefined;
  // Rule L19: An expired value needs an operation, which may have to delete it first.
  const only = record && onlyValueOf(record, env.wall.ms);
  if (record !== undefined && only === undefined) return undefined;
  env.sizeLimits.onUse(now, key);
  env.effects.emit({
    kind: "request-finished",
    operation: "get",
    key,
    outcome: only === undefined ? "not-found" : "found",
    elapsedMs: 0,
    needed: 1,
    replicaCount: env.layout().owners(partition).length,
    isForwarded: false,
    traceparent: "",
  });
  return only === undefined ? null : { only, record: record! };
}

/** Whether the local row decides a get of a linearizable bucket. */
export function isFinal(env: RouterEnv, { partition, key }: RowId): boolean {
  // A get must not overtake an open write of its key.
  return env.logs.isFinal(partition, key) && !env.openKeys.has(key) && isCurrent(env, partition);
}

export function isCurrent(env: CoordinatorEnv, partition: number): boolean {
  return !env.mayBeBehind() && !env.isRefilling(partition);
}

/** Like `getLocally`, for a submitted get of a linearizable bucket. Returns whether it responds. */
export function respondLocally(now: Instant, env: RouterEnv, request: ClientRequest): boolean {
  const { operation, timeoutMs, traceparent, key, later } = request;
  if (operation !== "get" || later.length > 0 || timeoutMs !== 0 || traceparent !== "") {
    return false;
  }
  const layout = env.layout();
  if (layout.ownersEach > 1) return false;
  const rules = rulesOf(layout, request);
  if (!rules.isLinearizable || checkKind(layout, request, rules) !== undefined) return false;
  const rowId = { partition: layout.partitioner.of(key), key };
  const found = isFinal(env, rowId) ? getLocally(now, env, rowId) : undefined;
  if (found === undefined) return false;
  const receipt = {
    coordinator: env.self,
    epoch: layout.epochOf(rowId.partition),
    needed: 1,
    answered: 1,
    stored: 1,
    hinted: 0,
    siblings: found === null ? 0 : 1,
    sequence: env.logs.termOf(rowId.partition)!.token,
  };
  const outcome =
    found === null
      ? valueOutcome(env, { request, rules }, EMPTY_RECORD, receipt)
      : onlyValueOutcome(env, request, found.record, found.only, receipt);
  env.effects.reply(request.id, outcome, NO_WAITS);
  return true;
}
