/** Calls that are not for a key. Each one records its duration under the name of its kind. */
import { setTimeout as sleep } from "node:timers/promises";
import { json, type Store } from "gramme/client";
import type { Redis } from "ioredis";
import type { Routine } from "./callers.ts";

const KEYS = Array.from({ length: 10 }, (_, at) => `k${at}`);
/** The callers must leave CPU time for the nodes, which share their machine. */
const PAUSE_MS = 250;
/** A cluster has at most 1,024 declared buckets. */
const DECLARATION_PAUSE_MS = 1_000;

/** Fills a tiny bucket of each kind, and returns the routines that use them. */
export async function bucketRoutines(store: Store): Promise<Record<string, Routine>> {
  const routines: Record<string, Routine> = {
    async declarations(log, key, round) {
      const bucket = store.bucket(`${key}-${round}`, json(), { conflicts: "siblings" });
      await log.timed("declaration", bucket.get("k"), undefined);
      await sleep(DECLARATION_PAUSE_MS);
    },
    async settings(log, key, round) {
      const bucket = store.bucket(key, json());
      // A late request of an earlier round would have changed the setting back.
      if (round > 1) log.compare("settings", bucket.settings().maxKeys, round - 1);
      const maxKeys = bucket.configure({ maxKeys: round }).then((settings) => settings.maxKeys);
      await log.timed("configure", maxKeys, round);
      await sleep(2 * PAUSE_MS);
    },
  };
  const codec = json<{ n: number }>();
  const linearizable = store.bucket("listed", codec);
  const dynamo = store.bucket("listed-dynamo", codec, { conflicts: "newest" });
  for (const bucket of [linearizable, dynamo]) {
    for (const [n, key] of KEYS.entries()) await bucket.put(key, { n });
    await bucket.configure({ indexes: { n: { paths: ["n"] } } });
    await bucket.index("n").ready();
    const calls = {
      scan: async () => (await bucket.scan().toArray()).length,
      count: () => bucket.count(),
      "index query": async () => (await bucket.index("n").range().toArray()).length,
      "new feed": () => bucket.watch().then((feed) => (feed.close(), KEYS.length)),
    };
    for (const [name, call] of Object.entries(calls)) {
      routines[`${bucket.name}-${name}`] = async (log) => {
        await log.timed(name, call(), KEYS.length);
        await sleep(PAUSE_MS);
      };
    }
  }
  return routines;
}

/** Lists keys through the gateway of a node. */
export function redisScanRoutine(redis: Redis): Routine {
  return async (log, key, round) => {
    if (round === 1) await log.blockingCall("SET", redis.set(key, 1));
    await log.timed("Redis KEYS", redis.keys(key), [key]);
    await sleep(2 * PAUSE_MS);
  };
}
