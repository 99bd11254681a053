/** Answers a get without options from the local row, with no admission and no operation. */
import type { Instant } from "../../../base/instant.ts";
import { decodeRecord } from "../../../model/causality/record-codec.ts";
import { EMPTY_RECORD } from "../../../model/causality/record.ts";
import type { Sibling } from "../../../model/causality/register.ts";
import { onlyValueOf } from "../../../model/causality/simple-overwrite.ts";
import type { CoordinatorEnv, RowId } from "../env.ts";
import type { RouterEnv } from "./router.ts";
import type { ClientRequest } from "../../../protocol/requests.ts";
import { rulesOf } from "../bucket-rules.ts";
import { checkKind } from "./admission.ts";
import { NO_WAITS } from "../../../protocol/request-timing.ts";
import { valueOutcome } from "../reads/read-outcomes.ts";

/**
 * Returns the value, null if there is no row, or undefined if the get needs an operation. The
 * caller must know that no other node has to be asked.
 */
export function getLocally(
  now: Instant,
  env: CoordinatorEnv,
  { partition, key }: RowId,
): Sibling | null | undefined {
  if (env.mayBeBehind() || env.isRefilling(partition)) return undefined;
  const bytes = env.localReplica.recordBytes(partition, key);
  const value = typeof bytes === "object" ? onlyValueOf(bytes) : undefined;
  if (bytes !== undefined && value === undefined) return undefined;
  env.sizeLimits.onUse(now, key);
  env.effects.emit({
    kind: "request-finished",
    operation: "get",
    key,
    outcome: value === undefined ? "not-found" : "found",
    elapsedMs: 0,
    needed: 1,
    replicaCount: env.layout().owners(partition).length,
    isForwarded: false,
    traceparent: "",
  });
  return value ?? null;
}

/** A get must not overtake an open write of its key. */
export function isFinal(env: RouterEnv, { partition, key }: RowId): boolean {
  return env.logs.isFinal(partition, key) && !env.openKeys.has(key);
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
  if (!rules.isLinearizable || checkKind(request, rules) !== undefined) return false;
  const rowId = { partition: layout.partitioner.of(key), key };
  const value = isFinal(env, rowId) ? getLocally(now, env, rowId) : undefined;
  if (value === undefined) return false;
  const receipt = {
    coordinator: env.self,
    epoch: layout.epochOf(rowId.partition),
    needed: 1,
    answered: 1,
    stored: 1,
    hinted: 0,
    siblings: value === null ? 0 : 1,
    sequence: env.logs.termOf(rowId.partition)!.token,
  };
  const bytes = env.localReplica.recordBytes(rowId.partition, key);
  const record = typeof bytes === "object" ? decodeRecord(bytes)! : EMPTY_RECORD;
  const outcome = valueOutcome(env, { request, rules }, record, receipt);
  env.effects.reply(request.id, outcome, NO_WAITS);
  return true;
}
