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

export const UNHEARD: unique symbol = Symbol("unheard");

/** What one read has found. */
export type Seen<V> = V | typeof GONE | typeof UNHEARD;

/** What waits for an owner that is back is told it within a few seconds. */
const TRIES_MAX = 20;
const AGAIN_MS = 250;

export async function listedValue<V>(
  options: GetOptions,
  read: (options: GetOptions) => Promise<Seen<V>>,
): Promise<V | typeof GONE> {
  // Who says how many owners are to be asked wants no more of them.
  const isContent = options.r !== undefined || options.consistency !== undefined;
  for (let tries = 1; ; tries++) {
    const seen = await read(options);
    if (seen !== UNHEARD) return seen;
    if (isContent) return GONE;
    try {
      const seenByAll = await read({ ...options, r: "all" });
      return seenByAll === UNHEARD ? GONE : seenByAll;
    } catch (error) {
      const isAnyAway = GrammeError.is(error, "QUORUM_NOT_MET");
      if (!isAnyAway || tries === TRIES_MAX) throw error;
    }
    await sleep(AGAIN_MS);
  }
}
