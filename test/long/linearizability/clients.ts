/** The operations of the model, as calls of a Redis client and of the TypeScript client. */
import { connect, GrammeError, text } from "gramme/client";
import { Redis } from "ioredis";
import type { ModelOperation } from "./history.ts";

type Call = (key: string, argument: string) => Promise<string | number | boolean | null | void>;

/** The calls for one kind of key. */
export type KeyCalls = Partial<Record<ModelOperation, Call>>;

export interface ModelClient {
  readonly kinds: Readonly<Record<string, KeyCalls>>;
  /** Resolves with false if no call can be sent now. */
  connect(): Promise<boolean>;
  close(): Promise<void> | void;
}

/** The kind of key whose increments are not atomic, so that its history must fail the check. */
export const CONTROL = "control";
/** The error of ioredis for a command that has lost its connection. */
export const CONNECTION_CLOSED = "Connection is closed.";

/** The connection never sends a command twice, and opens only when it is told to. */
export function redisConnection(port: number): Redis {
  return new Redis(port, "127.0.0.1", {
    lazyConnect: true,
    retryStrategy: null,
    enableOfflineQueue: false,
    autoResendUnfulfilledCommands: false,
    commandTimeout: 60_000,
  }).on("error", () => {});
}

export function redisClient(port: number): ModelClient {
  const redis = redisConnection(port);
  const get: Call = (key) => redis.get(key);
  const increment: Call = (key) => redis.incr(key);
  const lock: KeyCalls = {
    get,
    "set-if-absent": async (key, value) => (await redis.set(key, value, "NX")) === "OK",
    delete: async (key) => (await redis.del(key)) === 1,
  };
  return {
    kinds: {
      "redis-counter": { get, increment },
      "redis-lock": lock,
      "redis-value": {
        ...lock,
        increment,
        set: async (key, value) => {
          await redis.set(key, value);
        },
      },
      "redis-list": {
        get: async (key) => (await redis.lrange(key, 0, -1)).map((each) => `${each},`).join(""),
        push: (key, value) => redis.rpush(key, value),
        pop: (key) => redis.lpop(key),
      },
      [CONTROL]: {
        get,
        increment: async (key) => {
          const next = Number(await redis.get(key)) + 1;
          await redis.set(key, next);
          return next;
        },
      },
    },
    connect: async () => {
      if (redis.status !== "ready") await redis.connect().catch(() => {});
      return redis.status === "ready" && redis.stream.writable;
    },
    close: () => redis.disconnect(),
  };
}

export async function typeScriptClient(address: string): Promise<ModelClient> {
  const store = await connect([address]);
  const bucket = store.bucket("history", text);
  const get: Call = (key) => bucket.get(key);
  const swap: Call = async (key, value) => {
    let replaced: string | undefined;
    await bucket.update(key, (current) => {
      replaced = current;
      return value;
    });
    return replaced;
  };
  const lock: KeyCalls = {
    get,
    "set-if-absent": async (key, value) => {
      try {
        await bucket.put(key, value, { ifAbsent: true });
        return true;
      } catch (error) {
        if (GrammeError.is(error, "CONFLICT")) return false;
        throw error;
      }
    },
    delete: (key) => bucket.delete(key),
  };
  return {
    kinds: {
      "api-counter": {
        get: async (key) => (await bucket.counter(key).value()) || null,
        increment: (key) => bucket.counter(key).add(),
      },
      "api-lock": lock,
      "api-update": { get, swap },
      "api-value": {
        ...lock,
        swap,
        set: async (key, value) => {
          await bucket.put(key, value);
        },
      },
    },
    connect: () => Promise.resolve(true),
    close: () => store.close(),
  };
}
