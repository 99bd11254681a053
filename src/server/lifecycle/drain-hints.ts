/**
 * What a node keeps for others would wait until it is back, or be gone with its memory. So before
 * it stops it brings home what it can, to those who are there and take it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { TargetHints } from "../../core/replication/handoff/admin.ts";
import type { Host } from "../runtime/host.ts";

const POLL_INTERVAL_MS = 20;

/** Answers how many are left. */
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
