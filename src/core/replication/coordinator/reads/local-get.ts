/** Answers a get without options from the local row, with no admission and no operation. */
import type { Instant } from "../../../base/instant.ts";
import type { Sibling } from "../../../model/causality/register.ts";
import { onlyValueOf } from "../../../model/causality/simple-overwrite.ts";
import type { CoordinatorEnv, RowId } from "../env.ts";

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
