/** Lets the reads that bypass a leader wait for transactions across partitions to finish. */
import { setTimeout as sleep } from "node:timers/promises";
import type { HeldRows } from "../../core/commit-log/logged-intents.ts";

/** Without a fault, a finish reaches the rows of every replica within this time. */
export const HOLD_WAIT_MS = 300;
const POLL_MS = 1;

/** Takes the result of `CommitLogs.watchHolds`, and returns the rows that stay held. */
export async function awaitFinishes(held: () => readonly HeldRows[]): Promise<readonly HeldRows[]> {
  const until = performance.now() + HOLD_WAIT_MS;
  while (held().length > 0 && performance.now() < until) await sleep(POLL_MS);
  return held();
}
