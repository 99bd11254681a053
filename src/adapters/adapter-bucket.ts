/** The parts that all adapters share: selecting their bucket, reading, and converting TTLs. */
import type { Bucket } from "../client/api/buckets/bucket.ts";
import type { Buckets } from "../client/api/buckets.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { TTL_MS_MAX } from "../core/protocol/requests.ts";

/** Returns `target` if it is a bucket. If it is a store, opens the adapter's default bucket. */
export function selectBucket<V>(
  target: Buckets | Bucket<V>,
  openDefault: (store: Buckets) => Bucket<V>,
): Bucket<V> {
  if (typeof (target as Partial<Bucket<V>> | undefined)?.put !== "function") {
    const remedy = "Pass the awaited result of open() or connect(), or one of its buckets";
    throw new GrammeError("INVALID_ARGUMENT", "the adapter needs a store or a bucket", { remedy });
  }
  if ("bucket" in target) return openDefault(target);
  if (!target["~keepsSiblings"]) return target;
  const problem = `bucket ${target.name} keeps siblings, so a put does not replace the old value`;
  const remedy = 'Pass a linearizable bucket, or one with { conflicts: "newest" }, to the adapter';
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}

/** Reads a value. A set or map counts as missing, because the adapted libraries have neither. */
export async function getPlainValue<V>(bucket: Bucket<V>, key: string): Promise<V | undefined> {
  try {
    return await bucket.get(key);
  } catch (error) {
    if (error instanceof GrammeError && error.code === "WRONG_TYPE") return undefined;
    throw error;
  }
}

/**
 * Stores a value for `ttlMs`, which may be fractional or `Infinity`. A value that has already
 * expired deletes the key, so that the previous value does not remain.
 */
export async function putWithTtl<V>(
  bucket: Bucket<V>,
  key: string,
  value: V,
  ttlMs: number,
): Promise<void> {
  if (ttlMs <= 0) await bucket.delete(key);
  else await bucket.put(key, value, ttlMs === Infinity ? undefined : { ttlMs: clampTtl(ttlMs) });
}

/** Rounds a TTL up, and limits it to the range that Gramme accepts. */
export function clampTtl(ttlMs: number): number {
  return Math.min(Math.max(1, Math.ceil(ttlMs)), TTL_MS_MAX);
}
