/**
 * Reads the value of a key that a scan has listed.
 *
 *     the read finds a value ─────────────────────▶ the value
 *     the read finds a tombstone or collection ───▶ GONE
 *     no queried replica has ever seen the key ───▶ read again from all replicas
 *
 * The last case occurs when fallbacks accepted the write for some replicas. Until the hints are
 * delivered, only one replica may have the key, and the read may not have queried it.
 */
import type { GetOptions } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { CallRetries } from "../request/call-retries.ts";
import { GONE } from "./scan.ts";

export const NEVER_SEEN: unique symbol = Symbol("never-seen");

/** The result of one read. */
export type ListedRead<V> = V | typeof GONE | typeof NEVER_SEEN;

export async function readListedValue<V>(
  options: GetOptions,
  read: (options: GetOptions) => Promise<ListedRead<V>>,
): Promise<V | typeof GONE> {
  // An explicit read level is respected: the read is not widened to all replicas.
  const hasExplicitLevel = options.r !== undefined || options.consistency !== undefined;
  for (let retries; ;) {
    const seen = await read(options).catch(goneIfCollection);
    if (seen !== NEVER_SEEN) return seen;
    if (hasExplicitLevel) return GONE;
    retries ??= new CallRetries({}, options);
    try {
      // The first read succeeds as soon as the hints are delivered, so it is repeated too.
      const resultFromAll = await read({ ...options, r: "all", retries: 0 }).catch(
        goneIfCollection,
      );
      return resultFromAll === NEVER_SEEN ? GONE : resultFromAll;
    } catch (error) {
      if (!GrammeError.is(error) || !error.retryable || !(await retries.wait())) throw error;
    }
  }
}

function goneIfCollection(error: unknown): typeof GONE {
  if (GrammeError.is(error, "WRONG_TYPE")) return GONE;
  throw error;
}
