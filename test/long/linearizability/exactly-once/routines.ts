/**
 * Calls of every kind. A write that is lost, acts twice or arrives late changes a reply in its own
 * round, in a later one, or in the final checks.
 */
import type { LinearizableBucket, Store } from "gramme/client";
import type { ChainableCommander, Redis } from "ioredis";
import type { Routine } from "./callers.ts";

const STREAM_ENTRIES = 4;
const BLOCK_SECONDS = 50;
const SCRIPT = "redis.call('HINCRBY', KEYS[2], 'n', 1) return redis.call('INCR', KEYS[1])";

export function typeScriptRoutines(bucket: LinearizableBucket<number>): Record<string, Routine> {
  return {
    async values(log, prefix, round) {
      const key = `${prefix}:${round}`;
      await log.call("put ifAbsent", bucket.put(key, 1, { ifAbsent: true }));
      await log.call("put", bucket.put(key, 2));
      await log.expect("get", bucket.get(key), 2);
      await log.expect("delete", bucket.delete(key), true);
      log.expectAtEnd(key, () => bucket.get(key), undefined);
    },
    async counters(log, key, round) {
      await log.expect("counter.add", bucket.counter(key).add(), round);
      const shared = bucket.counter(`counter${round % 8}`);
      await log.increment(
        `${bucket.name}/counter${round % 8}`,
        () => shared.add(),
        () => shared.value(),
      );
    },
    async collections(log, key, round) {
      const set = bucket.memberSet(`${key}:set`);
      await log.expect("memberSet.add", set.add("a"), 1);
      await log.expect("memberSet.delete", set.delete("a"), 1);
      await log.expect("fieldMap.add", bucket.fieldMap(`${key}:map`).add("n"), round);
      await log.expect("sortedSet.add", bucket.sortedSet(`${key}:scores`).add("a", 1), round);
    },
    async pops(log, key, round) {
      const list = bucket.valueList(`${key}:${round % 8}`);
      await log.expect("valueList.pushAll", list.pushAll([round, -round]), 2);
      await log.expect("valueList.shift", list.shift(), round);
      await log.expect("valueList.pop", list.pop(), -round);
      await log.expect("valueList.pop", list.pop(), undefined);
    },
    async streams(log, key, round) {
      const stream = bucket.stream(`${key}:${round % 8}`);
      const id = await log.call("stream.append", stream.append({ round }));
      const entries = await log.call("stream.entries", stream.entries());
      log.compare(
        "stream.entries",
        entries.map((entry) => entry.id),
        [id],
      );
      await log.expect("stream.trim", stream.trim({ maxSize: 0 }), 1);
    },
    async transactions(log, key, round) {
      const shared = `{total${round % 8}}`;
      const add = (): Promise<number> =>
        bucket.transaction(async (tx) => {
          const next = ((await tx.get(shared)) ?? 0) + 1;
          tx.put(shared, next);
          return next;
        });
      await log.increment(`${bucket.name}/${shared}`, add, () => bucket.get(shared));
      const items = ["a", "b"].map((part) => ({
        type: "add" as const,
        key: `{${key}}${part}`,
        amount: 1,
      }));
      await log.call("atomicBatch", bucket.atomicBatch(items));
      await log.expect("counter.value", bucket.counter(items[round % 2]!.key).value(), round);
    },
  };
}

/**
 * The calls to the bucket `default`. Its quorums are sloppy, so a read during a fault may miss a
 * write, but it must not fail. In the end, the bucket must have every acknowledged write.
 */
export function dynamoRoutines(store: Store): Record<string, Routine> {
  const counts = new Map<string, { acknowledged: number; sent: number }>();
  return {
    async values(log, prefix, round) {
      const key = `${prefix}:${round}`;
      const isStored = await log.dynamoWrite("put", store.ownersOf(key), store.put(key, round));
      await log.call("get", store.get(key));
      if (isStored) log.expectAtEnd(key, () => store.get(key), round);
    },
    async deletes(log, prefix, round) {
      const key = `${prefix}:${round}`;
      const put = store.put(key, round);
      if (!(await log.dynamoWrite("put", store.ownersOf(key), put))) return;
      const { context } = await put;
      const isDeleted = await log.dynamoWrite(
        "delete",
        store.ownersOf(key),
        store.delete(key, { context }),
      );
      if (isDeleted) log.expectAtEnd(key, () => store.get(key), undefined);
    },
    async counters(log, prefix, round) {
      const key = `${prefix}:${round % 8}`;
      const count = counts.get(key) ?? { acknowledged: 0, sent: 0 };
      counts.set(key, count);
      count.sent++;
      if (await log.dynamoWrite("counter.add", store.ownersOf(key), store.counter(key).add())) {
        count.acknowledged++;
      }
      const isPossible = async (): Promise<boolean> => {
        const total = await store.counter(key).value();
        return total >= count.acknowledged && total <= count.sent;
      };
      log.expectAtEnd(key, isPossible, true);
    },
  };
}

/** Each routine gets its own connections from `connect`. */
export const REDIS_ROUTINES: Record<string, (redis: Redis, connect: () => Redis) => Routine> = {
  values: (redis) => async (log, prefix, round) => {
    const key = `${prefix}:${round}`;
    await log.expect("SET NX", redis.set(key, "a", "NX"), "OK");
    await log.expect("APPEND", redis.append(key, "b"), 2);
    await log.expect("GETSET", redis.getset(key, "c"), "ab");
    await log.expect("SET", redis.set(key, "d"), "OK");
    await log.expect("DEL", redis.del(key), 1);
    log.expectAtEnd(key, () => redis.get(key), null);
  },
  collections: (redis) => async (log, key, round) => {
    await log.increment(
      "INCR",
      () => redis.incr("counter"),
      () => redis.get("counter"),
    );
    await log.expect("HINCRBY", redis.hincrby(`${key}:hash`, "n", 1), round);
    await log.expect("SADD", redis.sadd(`${key}:set`, round), 1);
    await log.expect("SPOP", redis.spop(`${key}:set`), `${round}`);
    await log.expect("ZINCRBY", redis.zincrby(`${key}:scores`, round, "a"), `${round}`);
    await log.expect("ZPOPMIN", redis.zpopmin(`${key}:scores`), ["a", `${round}`]);
    await log.expect("RPUSH", redis.rpush(key, round), 1);
    await log.expect("LPOP", redis.lpop(key), `${round}`);
    await log.expect("LPOP", redis.lpop(key), null);
  },
  "blocking-pops": (redis, connect) => {
    const producer = connect();
    return async (log, key, round) => {
      const [value, moved, scores] = [`${round}`, `${key}:moved`, `${key}:scores`];
      const take = async (
        name: string,
        reply: Promise<unknown>,
        expected: unknown,
      ): Promise<void> => log.compare(name, await log.blockingCall(name, reply), expected);
      await Promise.all([
        take("BLMOVE", redis.blmove(key, moved, "LEFT", "RIGHT", BLOCK_SECONDS), value),
        log.expect("RPUSH", producer.rpush(key, value), 1),
      ]);
      await take("BLPOP", redis.blpop(moved, BLOCK_SECONDS), [moved, value]);
      await Promise.all([
        take("BZPOPMIN", redis.bzpopmin(scores, BLOCK_SECONDS), [scores, value, "1"]),
        log.expect("ZADD", producer.zadd(scores, 1, value), 1),
      ]);
      await log.expect("EXISTS", redis.exists(key, moved, scores), 0);
    };
  },
  streams: (redis) => async (log, key, round) => {
    if (round === 1) {
      await log.expect("XGROUP", redis.xgroup("CREATE", key, "g", "$", "MKSTREAM"), "OK");
    }
    const id = await log.call("XADD", redis.xadd(key, "MAXLEN", STREAM_ENTRIES, "*", "n", round));
    const read = redis.xreadgroup("GROUP", "g", "c", "STREAMS", key, ">");
    await log.expect("XREADGROUP", read, [[key, [[id, ["n", `${round}`]]]]]);
    await log.expect("XACK", redis.xack(key, "g", id!), 1);
  },
  transactions: (redis) => async (log, key, round) => {
    const hash = `${key}:hash`;
    if (round % 2 === 0) await log.call("WATCH", redis.watch(key));
    const block = redis.multi().incr(key).hincrby(hash, "n", 1);
    await log.expect("EXEC", repliesOf(block), [round, 2 * round - 1]);
    const script = async (): Promise<number> => Number(await redis.eval(SCRIPT, 2, "total", hash));
    await log.increment("EVAL", script, () => redis.get("total"));
  },
  pipelines: (redis) => async (log, key, round) => {
    const [a, b, count] = [`${key}:a`, `${key}:b`, `${key}:count`];
    const pipeline = redis.pipeline().set(a, round).incr(count).incr(a).rename(a, b).get(b);
    pipeline.eval(SCRIPT, 2, count, a).eval(SCRIPT, 2, count, a).del(a, b);
    const expected = [
      "OK",
      3 * round - 2,
      round + 1,
      "OK",
      `${round + 1}`,
      3 * round - 1,
      3 * round,
      2,
    ];
    await log.expect("pipeline", repliesOf(pipeline), expected);
  },
};

async function repliesOf(commands: ChainableCommander): Promise<unknown[] | undefined> {
  return (await commands.exec())?.map(([error, reply]) => {
    if (error !== null) throw error;
    return reply;
  });
}
