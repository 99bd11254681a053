/**
 * Measures a bucket with the policy `lru` on three in-memory node processes.
 *
 *     flood   ten times the limit is written at full speed; the size is sampled meanwhile
 *     Zipf    each request reads a key, and writes it after a miss
 *
 * The same requests run on Redis with `allkeys-lru` and memory for as many keys, and on an exact
 * LRU list. The first quarter of the requests warms the cache and is not counted.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { type Store, text } from "gramme";
import { connect } from "gramme/client";
import { Redis } from "ioredis";
import { Random } from "#src/core/base/random.ts";
import { freePorts, startNodes } from "./nodes.ts";
import { columns } from "./record.ts";

export interface CacheResult {
  readonly limit: number;
  readonly flood: {
    readonly putsPerSecond: number;
    /** The extremes that any node reported once the bucket had filled. */
    readonly fewestKeys: number;
    readonly mostKeys: number;
    /** Counted with a scan. */
    readonly finalKeys: number;
  };
  readonly zipf: readonly ZipfResult[];
}

interface ZipfResult {
  readonly cache: string;
  readonly hitRate: number;
  readonly keys: number;
}

interface Cache {
  has(key: string): Promise<boolean>;
  put(key: string): Promise<unknown>;
}

const VALUE = "v".repeat(100);
const FLOOD_WRITERS = 128;
const ZIPF_CLIENTS = 32;
const ZIPF_EXPONENT = 0.99;
/** The distinct keys and the requests, as multiples of the limit. */
const KEYS_PER_LIMIT = 10;
const REQUESTS_PER_LIMIT = 20;
const SAMPLE_MS = 50;
/** The benchmark measures sizes, so a busy machine must not fail its requests. */
const TIMEOUT_MS = 30_000;

export async function benchCache(limit: number): Promise<CacheResult> {
  const requests = zipfRequests(limit);
  const others = [await onRedis(limit, requests), await onExactLru(limit, requests)];
  const nodes = await startNodes();
  try {
    await using store = await connect(nodes.addresses, { requestTimeoutMs: TIMEOUT_MS });
    const flooded = await flood(store, limit);
    return { limit, flood: flooded, zipf: [await onGramme(store, limit, requests), ...others] };
  } finally {
    await nodes.stop();
  }
}

export function formatCache({ limit, flood: flooded, zipf }: CacheResult): string {
  const { putsPerSecond, fewestKeys, mostKeys, finalKeys } = flooded;
  const rows = zipf.map(({ cache, hitRate, keys }) => {
    return [cache, `${(100 * hitRate).toFixed(1)} %`, `${keys}`];
  });
  return (
    `limit ${limit}, ${putsPerSecond} puts/s: ${fewestKeys} to ${mostKeys} keys, ` +
    `${finalKeys} at the end\n${columns([["cache", "hit rate", "keys"], ...rows])}`
  );
}

async function flood(store: Store, limit: number): Promise<CacheResult["flood"]> {
  const bucket = store.bucket("flood", text);
  await bucket.configure({ maxKeys: limit, policy: "lru" });
  const total = KEYS_PER_LIMIT * limit;
  const sizes: number[] = [];
  let started = 0;
  const sample = async (): Promise<void> => {
    for (; started < total; await sleep(SAMPLE_MS)) {
      if (started < 2 * limit) continue;
      for (const { buckets } of await store.status()) sizes.push(buckets[0]!.keys);
    }
  };
  const write = async (): Promise<void> => {
    while (started < total) await bucket.put(keyName(started++), VALUE);
  };
  const startedAt = performance.now();
  await Promise.all([sample(), ...Array.from({ length: FLOOD_WRITERS }, write)]);
  return {
    putsPerSecond: Math.round((1_000 * total) / (performance.now() - startedAt)),
    fewestKeys: Math.min(...sizes),
    mostKeys: Math.max(...sizes),
    finalKeys: (await bucket.keys().toArray()).length,
  };
}

async function onGramme(
  store: Store,
  limit: number,
  requests: readonly string[],
): Promise<ZipfResult> {
  const bucket = store.bucket("zipf", text);
  await bucket.configure({ maxKeys: limit, policy: "lru" });
  const hitRate = await measureHitRate(requests, {
    has: async (key) => (await bucket.get(key)) !== undefined,
    put: (key) => bucket.put(key, VALUE),
  });
  return { cache: "Gramme", hitRate, keys: (await bucket.keys().toArray()).length };
}

async function onRedis(limit: number, requests: readonly string[]): Promise<ZipfResult> {
  const [port] = await freePorts(1);
  const args = ["--port", `${port}`, "--bind", "127.0.0.1", "--save", ""];
  const server = spawn("redis-server", args, { stdio: "ignore", cwd: tmpdir() });
  await once(server, "spawn");
  const redis = new Redis(port!, "127.0.0.1").on("error", () => {});
  try {
    // Redis has no limit on keys, so its memory limit is adjusted until it holds as many.
    const usedBytes = async (): Promise<number> =>
      Number(/used_memory:(\d+)/.exec(await redis.info("memory"))![1]);
    const emptyBytes = await usedBytes();
    await Promise.all(Array.from({ length: limit }, (_, at) => redis.set(keyName(-1 - at), VALUE)));
    let maxBytes = await usedBytes();
    const keyBytes = (maxBytes - emptyBytes) / limit;
    await redis.config("SET", "maxmemory-policy", "allkeys-lru");
    let result = { cache: "Redis allkeys-lru", hitRate: 0, keys: limit };
    for (let round = 0; round < 2; round++) {
      maxBytes += Math.round((limit - result.keys) * keyBytes);
      await redis.flushall();
      await redis.config("SET", "maxmemory", maxBytes);
      const hitRate = await measureHitRate(requests, {
        has: async (key) => (await redis.get(key)) !== null,
        put: (key) => redis.set(key, VALUE),
      });
      result = { ...result, hitRate, keys: await redis.dbsize() };
    }
    return result;
  } finally {
    redis.disconnect();
    server.kill();
  }
}

async function onExactLru(limit: number, requests: readonly string[]): Promise<ZipfResult> {
  const keys = new Set<string>();
  const hitRate = await measureHitRate(requests, {
    has: async (key) => keys.delete(key) && keys.add(key).has(key),
    put: async (key) => keys.add(key).size > limit && keys.delete(keys.values().next().value!),
  });
  return { cache: "exact LRU", hitRate, keys: keys.size };
}

async function measureHitRate(requests: readonly string[], cache: Cache): Promise<number> {
  const warmUp = requests.length / 4;
  let next = 0;
  let hits = 0;
  const run = async (): Promise<void> => {
    for (let index = next++; index < requests.length; index = next++) {
      if (!(await cache.has(requests[index]!))) await cache.put(requests[index]!);
      else if (index >= warmUp) hits++;
    }
  };
  await Promise.all(Array.from({ length: ZIPF_CLIENTS }, run));
  return hits / (requests.length - warmUp);
}

function zipfRequests(limit: number): readonly string[] {
  const random = new Random(1);
  let total = 0;
  const cumulative = Array.from({ length: KEYS_PER_LIMIT * limit }, (_, rank) => {
    return (total += (rank + 1) ** -ZIPF_EXPONENT);
  });
  return Array.from({ length: REQUESTS_PER_LIMIT * limit }, () => {
    const draw = random.fraction() * total;
    let [low, high] = [0, cumulative.length - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (cumulative[middle]! < draw) low = middle + 1;
      else high = middle;
    }
    return keyName(low);
  });
}

/** All keys have the same length, so that each takes the same memory in Redis. */
function keyName(index: number): string {
  return `key:${String(index).padStart(9, "0")}`;
}
