/**
 * The value of a key that owners have listed, which is there as far as they know.
 *
 *     a read finds it ──────────────────────────────▶ the value
 *     or finds that it was deleted ─────────────────▶ gone
 *     nobody who was asked has ever heard of it ────▶ all owners are asked
 *
 * The last happens when others stood in for some owners as it was written: it is on its way home
 * then, and the one owner that has it may not have been among those who were asked.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { GetOptions } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { GONE } from "./scan.ts";

export const NEVER_SEEN: unique symbol = Symbol("unheard");

/** What one read has found. */
export type ListedRead<V> = V | typeof GONE | typeof NEVER_SEEN;

/** What waits for an owner that is back is told it within a few seconds. */
const TRIES_MAX = 20;
const RETRY_DELAY_MS = 250;

export async function readListedValue<V>(
  options: GetOptions,
  read: (options: GetOptions) => Promise<ListedRead<V>>,
): Promise<V | typeof GONE> {
  // Who says how many owners are to be asked wants no more of them.
  const hasExplicitLevel = options.r !== undefined || options.consistency !== undefined;
  for (let tries = 1; ; tries++) {
    const seen = await read(options);
    if (seen !== NEVER_SEEN) return seen;
    if (hasExplicitLevel) return GONE;
    try {
      const resultFromAll = await read({ ...options, r: "all" });
      return resultFromAll === NEVER_SEEN ? GONE : resultFromAll;
    } catch (error) {
      const isReplicaDown = GrammeError.is(error, "QUORUM_NOT_MET");
      if (!isReplicaDown || tries === TRIES_MAX) throw error;
    }
    await sleep(RETRY_DELAY_MS);
  }
}
