/**
 * What a node keeps for others would wait until it is back, or be gone with its memory. So before
 * it stops it brings home what it can, to those who are there and take it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { HintsFor } from "../../core/replication/handoff/admin.ts";
import type { Host } from "../runtime/host.ts";

const LOOK_EVERY_MS = 20;

/** Answers how many are left. */
export async function handOverHints(host: Host, withinMs: number): Promise<number> {
  const endsAt = performance.now() + withinMs;
  let { targets } = host.hints({ kind: "deliver", target: undefined });
  while (targets.some(isUnderWay) && performance.now() < endsAt) {
    await sleep(LOOK_EVERY_MS);
    ({ targets } = host.hints({ kind: "list" }));
  }
  return targets.reduce((sum, { keys }) => sum + keys, 0);
}

function isUnderWay({ keys, state, awayMs }: HintsFor): boolean {
  return keys > 0 && awayMs === undefined && state !== "resting";
}
