/**
 * Delivers hints to reachable replicas before a node stops. Otherwise the hints would be delayed
 * until the node restarts, or lost if it stores them in memory.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { TargetHints } from "../../core/dynamo/handoff/admin.ts";
import type { Host } from "../runtime/host.ts";

const POLL_INTERVAL_MS = 20;

/** Returns the number of hints that remain undelivered. */
export async function drainHints(host: Host, timeoutMs: number): Promise<number> {
  const endsAt = performance.now() + timeoutMs;
  let { targets } = host.hints({ kind: "deliver", target: undefined });
  while (targets.some(isDelivering) && performance.now() < endsAt) {
    await sleep(POLL_INTERVAL_MS);
    ({ targets } = host.hints({ kind: "list" }));
  }
  return targets.reduce((sum, { keys }) => sum + keys, 0);
}

function isDelivering({ keys, state, downMs }: TargetHints): boolean {
  return keys > 0 && downMs === undefined && state !== "backing-off";
}
