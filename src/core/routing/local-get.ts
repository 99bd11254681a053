/**
 * Decides whether the local row alone can answer a get of a linearizable bucket. That is then the
 * same as a Dynamo get with R = 1, which needs no admission and no operation.
 */
import type { Instant } from "../base/instant.ts";
import { GetOperation } from "../dynamo/get.ts";
import { EMPTY_RECORD } from "../model/causality/record.ts";
import type { CoordinatorEnv, RowId } from "../quorum/env.ts";
import type { RouterEnv } from "./router.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { rulesOf } from "../quorum/bucket-rules.ts";
import { checkKind } from "./admission.ts";
import { NO_WAITS } from "../protocol/request-timing.ts";
import { onlyValueOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";

/** Whether the local row decides a get of a linearizable bucket. */
export function isFinal(env: RouterEnv, { partition, key }: RowId): boolean {
  // A get must not overtake an open write of its key.
  return env.logs.isFinal(partition, key) && !env.openKeys.has(key) && isCurrent(env, partition);
}

export function isCurrent(env: CoordinatorEnv, partition: number): boolean {
  return !env.mayBeBehind() && !env.isRefilling(partition);
}

/** Responds to a submitted get if the local row decides it, and returns true in that case. */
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
  const found = isFinal(env, rowId) ? GetOperation.fromLocalRow(now, env, rowId) : undefined;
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
