/**
 * The workload of a soak run: a list of features, each with a fixed number of keys that all loops
 * share. A loop reads a key before it changes it, so a write is checked before it is replaced.
 *
 * Every value and every member is made from an ID that is unique within the run. The amount of live
 * data is constant after a few minutes, so any later growth is the store's own.
 */
import {
  GrammeError,
  type BatchItem,
  type DynamoBucket,
  type LinearizableBucket,
  json,
  type Store,
  text,
} from "gramme/client";
import type { Random } from "#src/core/base/random.ts";
import { CLOCK_JUMP_MS_MAX } from "../fault-plan.ts";
import { FeedCopy } from "./feed-copy.ts";
import type { Change, Found } from "./model.ts";
import { OperationFailed, type Operations } from "./operations.ts";
import type { RedisPorts } from "./redis-ports.ts";

export interface Feature {
  readonly name: string;
  /** The share of the visits, relative to the other features. */
  readonly weight: number;
  readonly keyCount: number;
  /** Reads and checks a key, and returns a function that changes it. */
  readonly visit: Visit;
}

/** The key starts with the name of the feature, and also names its group in the model. */
type Visit = (key: string, index: number) => Promise<() => Promise<unknown>>;

interface ValueAccess {
  get(key: string): Promise<string | undefined>;
  put(key: string, value: string): Promise<unknown>;
  delete(key: string): Promise<unknown>;
}

interface MemberAccess {
  /** Returns the IDs of the members. */
  list(key: string): Promise<Iterable<string>>;
  add(key: string, id: string): Promise<unknown>;
  remove(key: string, id: string): Promise<unknown>;
  /** Whether only the first member can be removed. */
  readonly isQueue?: boolean;
}

interface Indexed {
  readonly shelf: string;
  readonly parity: number;
  readonly value: string;
}

/** The name of the value in a group that is a single key. */
const VALUE = "value";
const DELETE_SHARE = 0.25;
const RANGE_KEYS = 10;
const SHELF_KEYS = 6;
const TTL_MS_MAX = 120_000;
/** A value can be written through a clock that is behind, and read through one that is ahead. */
const TTL_ERROR_MS = 2 * CLOCK_JUMP_MS_MAX + 1_000;
export const JOURNAL_RETENTION_MS = 180_000;
const FEED_KEYS = 500;

export class Workload {
  readonly features: readonly Feature[];
  readonly feed: FeedCopy;
  readonly #operations: Operations;
  readonly #random: Random;
  readonly #plain: DynamoBucket<string>;
  readonly #siblings: DynamoBucket<string>;
  readonly #linearizable: LinearizableBucket<string>;
  readonly #journaled: LinearizableBucket<string>;
  readonly #indexed: LinearizableBucket<Indexed>;
  #lastId = 0;

  constructor(store: Store, redis: RedisPorts, operations: Operations, random: Random) {
    this.#operations = operations;
    this.#random = random;
    this.feed = new FeedCopy(operations);
    // The model expects a read to see every acknowledged write.
    this.#plain = store.bucket("plain", text, { quorums: "strict" });
    this.#siblings = store.bucket("siblings", text, { conflicts: "siblings" });
    this.#linearizable = store.bucket("linearizable", text);
    this.#journaled = store.bucket("journaled", text);
    this.#indexed = store.bucket("indexed", json<Indexed>());
    const { set, map, sortedSet, list } = collectionsOf(this.#plain, this.#linearizable);
    const features: readonly (readonly [string, number, number, Visit])[] = [
      ["newest", 60, 3_000, this.#values(this.#plain)],
      ["cold", 15, 1_000, this.#coldValues()],
      ["siblings", 15, 500, this.#siblingValues()],
      ["linearizable", 6, 200, this.#linearizableValues()],
      ["transaction", 1, 30, this.#transactions()],
      ["ttl", 4, 300, this.#expiringValues()],
      ["range", 5, 200, this.#ranges()],
      ["index", 1, 50, this.#indexedValues()],
      ["feed", 6, FEED_KEYS, this.#values(this.#journaledAccess())],
      ["counter", 6, 500, this.#counters(this.#plain)],
      ["set", 2, 30, this.#members(set)],
      ["map", 2, 30, this.#members(map)],
      ["sorted-set", 2, 30, this.#members(sortedSet)],
      ["list", 1, 15, this.#members(list)],
      ["stream", 1, 30, this.#streams()],
      ["redis-string", 6, 500, this.#values(redisStrings(redis))],
      ["redis-counter", 2, 200, this.#counters(redisCounters(redis))],
      ["redis-set", 2, 30, this.#members(redisSets(redis))],
    ];
    this.features = features.map(([name, weight, keyCount, visit]) => {
      return { name, weight, keyCount, visit };
    });
  }

  /** Declares the buckets, and starts the change feed. */
  async prepare(): Promise<void> {
    await this.#siblings.configure({ kind: "dynamo", conflicts: "siblings" });
    await this.#plain.configure({ kind: "dynamo", quorums: "strict" });
    await this.#journaled.configure({ journal: { retentionMs: JOURNAL_RETENTION_MS } });
    await this.#indexed.configureIndexes({ byShelf: { paths: ["shelf", "parity"] } });
    await this.feed.follow(this.#journaled);
  }

  /** Checks the copy that the change feed has built, as if each key had been read from it. */
  async checkFeedCopy(): Promise<void> {
    for (let index = 0; index < FEED_KEYS; index++) {
      const key = `feed/${index}`;
      const found = foundValue(this.feed.values.get(key));
      await this.#operations.model.read(key, () => Promise.resolve(found));
    }
  }

  #newId(): string {
    return `${++this.#lastId}`;
  }

  /** Returns a new ID for a put, or undefined for a delete. */
  #drawValue(): string | undefined {
    return this.#random.chance(DELETE_SHARE) ? undefined : this.#newId();
  }

  #readValue(access: ValueAccess, key: string): Promise<Found> {
    return this.#operations.read(key, async () => foundValue(await access.get(key)));
  }

  #writeValue(access: ValueAccess, key: string, id: string | undefined): Promise<unknown> {
    return this.#operations.write([{ group: key, name: VALUE, value: id }], () => {
      return id === undefined ? access.delete(key) : access.put(key, valueOf(id));
    });
  }

  #values(access: ValueAccess): Visit {
    return async (key) => {
      await this.#readValue(access, key);
      return () => this.#writeValue(access, key, this.#drawValue());
    };
  }

  /** Each key is written once, and every second one is deleted. It must then stay as it is. */
  #coldValues(): Visit {
    const written = new Set<string>();
    return async (key, index) => {
      const found = await this.#readValue(this.#plain, key);
      return async () => {
        if (!written.has(key)) {
          written.add(key);
          await this.#writeValue(this.#plain, key, this.#newId());
        } else if (index % 2 === 1 && found.size > 0) {
          await this.#writeValue(this.#plain, key, undefined);
        }
      };
    };
  }

  #journaledAccess(): ValueAccess {
    const bucket = this.#journaled;
    return {
      get: (key) => bucket.get(key),
      put: (key, value) => this.feed.expect(value, () => bucket.put(key, value)),
      delete: (key) => bucket.delete(key),
    };
  }

  /** A put that may count fallbacks adds a sibling, or a write replaces those that were read. */
  #siblingValues(): Visit {
    const [operations, bucket] = [this.#operations, this.#siblings];
    return async (key) => {
      let read!: Awaited<ReturnType<typeof bucket.getSiblings>>;
      const get = async (): Promise<Found> => {
        read = await bucket.getSiblings(key);
        return foundMembers(read.values.map(idOf));
      };
      const found = await operations.read(key, get, undefined, () => isHinted(read));
      return () => {
        const id = this.#newId();
        const added = { group: key, name: id, value: id };
        if (found.size === 0 || this.#random.chance(0.6)) {
          return operations.write([added], () => bucket.put(key, valueOf(id)), isHinted);
        }
        const { context } = read;
        const removed = removalsOf(key, found.keys());
        operations.model.confirm(key, found, false);
        // A delete returns no receipt, so each one may have counted a fallback.
        return this.#random.chance(DELETE_SHARE)
          ? operations.write(
              removed,
              () => bucket.delete(key, { context }),
              () => true,
            )
          : operations.write(
              [added, ...removed],
              () => bucket.put(key, valueOf(id), { context }),
              isHinted,
            );
      };
    };
  }

  /** Half of the puts are conditional. */
  #linearizableValues(): Visit {
    const bucket = this.#linearizable;
    return async (key) => {
      let ifVersion = "";
      const access: ValueAccess = {
        get: async () => {
          const { value, version } = await bucket.getVersioned(key);
          ifVersion = version;
          return value;
        },
        put: (_, value) => bucket.put(key, value, this.#random.chance(0.5) ? { ifVersion } : {}),
        delete: () => bucket.delete(key),
      };
      this.#operations.model.confirm(key, await this.#readValue(access, key), true);
      return () => this.#writeValue(access, key, this.#drawValue());
    };
  }

  /** A transaction reads two numbers and stores their successors, so they must always be equal. */
  #transactions(): Visit {
    const [operations, bucket] = [this.#operations, this.#linearizable];
    return async (key) => {
      const pair = [0, 1].map((side) => [key, side] as const);
      await operations.readCounter(key, async () => {
        const [left = "0", right = "0"] = await bucket.transaction((tx) => tx.getMany(pair));
        if (left !== right) operations.report("other", `${key} has both ${left} and ${right}`);
        return Number(left);
      });
      const increment = (): Promise<void> => {
        return bucket.transaction(async (tx) => {
          const values = await tx.getMany(pair);
          pair.forEach((each, side) => tx.put(each, `${Number(values[side] ?? 0) + 1}`));
        });
      };
      return () => operations.increment(key, increment);
    };
  }

  /** Every put makes a new key, which only expiry and tombstone GC remove. */
  #expiringValues(): Visit {
    const operations = this.#operations;
    return async (key) => {
      await this.#readRange(key);
      return async () => {
        const [id, ttlMs] = [this.#newId(), this.#random.between(1, TTL_MS_MAX)];
        const [write] = await operations.write([{ group: key, name: id, value: id }], () => {
          return this.#plain.put([key, id], valueOf(id), { ttlMs });
        });
        const earliest = write!.beganAt + ttlMs - TTL_ERROR_MS;
        operations.model.expire(write!, earliest, operations.now() + ttlMs + TTL_ERROR_MS);
      };
    };
  }

  #readRange(key: string): Promise<Found> {
    return this.#operations.read(key, async () => {
      const range = this.#plain.range({ prefix: [key], reverse: this.#random.chance(0.5) });
      const entries = await range.toArray();
      return new Map(entries.map((entry) => [entry.key[1] as string, idOf(entry.value)]));
    });
  }

  /** Three keys of a range change in an atomic batch or a plain batch. */
  #ranges(): Visit {
    return async (key) => {
      await this.#readRange(key);
      return () => {
        const first = this.#random.integer(RANGE_KEYS);
        const changes = [0, 1, 2].map((offset) => {
          return { group: key, name: `${(first + offset) % RANGE_KEYS}`, value: this.#drawValue() };
        });
        const items = changes.map(({ name, value }): BatchItem<string> => {
          if (value === undefined) return { type: "delete", key: [key, name] };
          return { type: "put", key: [key, name], value: valueOf(value) };
        });
        return this.#operations.write(changes, () => this.#writeItems(items));
      };
    };
  }

  async #writeItems(items: readonly BatchItem<string>[]): Promise<void> {
    if (this.#random.chance(0.75)) {
      await this.#plain.atomicBatch(items);
      return;
    }
    await this.#plain.batch(items).catch((error: unknown) => {
      // The other items may have been stored.
      throw GrammeError.is(error) ? new OperationFailed("OUTCOME_UNKNOWN", error.message) : error;
    });
  }

  /** The keys of a shelf are in different partitions, and a put may move one within the index. */
  #indexedValues(): Visit {
    const [operations, bucket] = [this.#operations, this.#indexed];
    return async (shelf) => {
      for (const parity of [0, 1]) {
        const query = async (): Promise<Found> => {
          const range = bucket.index("byShelf").range({ prefix: [shelf, parity] });
          const matches = await range.toArray();
          return new Map(matches.map(({ key, value }) => [key as string, idOf(value.value)]));
        };
        await operations.read(shelf, query, (id) => Number(id) % 2 === parity);
      }
      return () => {
        const [name, id] = [`${shelf}/${this.#random.integer(SHELF_KEYS)}`, this.#drawValue()];
        return operations.write([{ group: shelf, name, value: id }], async () => {
          if (id === undefined) await bucket.delete(name);
          else await bucket.put(name, { shelf, parity: Number(id) % 2, value: valueOf(id) });
        });
      };
    };
  }

  #counters(access: CounterAccess): Visit {
    return async (key) => {
      await this.#operations.readCounter(key, () => access.counter(key).value());
      return () => this.#operations.increment(key, () => access.counter(key).add());
    };
  }

  /** A collection grows to its size, and then loses and gains members in turn. */
  #members(access: MemberAccess): Visit {
    const operations = this.#operations;
    return async (key, index) => {
      const found = await operations.read(key, async () => foundMembers(await access.list(key)));
      return () => {
        const ids = [...found.keys()];
        const old = ids[access.isQueue === true ? 0 : this.#random.integer(ids.length + 1)];
        // The model could never forget a member whose addition and removal overlap.
        if (
          ids.length > sizeOf(index) &&
          old !== undefined &&
          !operations.model.isPending(key, old)
        ) {
          return operations.write(removalsOf(key, [old]), () => access.remove(key, old));
        }
        const id = this.#newId();
        return operations.write([{ group: key, name: id, value: id }], () => access.add(key, id));
      };
    };
  }

  /** The streams are linearizable, so a trim cannot remove an entry that its read has not seen. */
  #streams(): Visit {
    const operations = this.#operations;
    return async (key, index) => {
      const stream = this.#linearizable.stream(key);
      let start = "";
      const found = await operations.read(key, async () => {
        const entries = await stream.entries();
        start = entries.at(-sizeOf(index))?.id ?? "";
        return foundMembers(entries.map(({ fields }) => idOf(fields[VALUE]!)));
      });
      operations.model.confirm(key, found, true);
      return () => {
        const old = [...found.keys()].slice(0, -sizeOf(index));
        if (old.length > 2) {
          return operations.write(removalsOf(key, old), () => stream.trim({ start }));
        }
        const id = this.#newId();
        return operations.write([{ group: key, name: id, value: id }], () => {
          return stream.append({ [VALUE]: valueOf(id) });
        });
      };
    };
  }
}

interface CounterAccess {
  counter(key: string): { value(): Promise<number>; add(): Promise<unknown> };
}

function collectionsOf(
  bucket: DynamoBucket<string>,
  lists: LinearizableBucket<string>,
): Record<"set" | "map" | "sortedSet" | "list", MemberAccess> {
  return {
    set: {
      list: (key) => bucket.memberSet(key).members(),
      add: (key, id) => bucket.memberSet(key).add(id),
      remove: (key, id) => bucket.memberSet(key).delete(id),
    },
    map: {
      list: async (key) => [...(await bucket.fieldMap(key).entries()).values()].map(idOf),
      add: (key, id) => bucket.fieldMap(key).set(id, valueOf(id)),
      remove: (key, id) => bucket.fieldMap(key).delete(id),
    },
    sortedSet: {
      list: async (key) => (await bucket.sortedSet(key).entries()).map(([, score]) => `${score}`),
      add: (key, id) => bucket.sortedSet(key).set(id, Number(id)),
      remove: (key, id) => bucket.sortedSet(key).delete(id),
    },
    list: {
      isQueue: true,
      list: async (key) => (await lists.valueList(key).values()).map(idOf),
      add: (key, id) => lists.valueList(key).push(valueOf(id)),
      // The model must know which element a request with an unknown outcome may have removed.
      remove: (key, id) => {
        return lists.transaction(async (tx) => {
          if ((await tx.valueList(key).shift()) === valueOf(id)) return;
          throw new OperationFailed("CONFLICT", "another element is first by now");
        });
      },
    },
  };
}

function redisStrings(redis: RedisPorts): ValueAccess {
  return {
    get: async (key) => ((await redis.call("GET", key)) as string | null) ?? undefined,
    put: (key, value) => redis.call("SET", key, value),
    delete: (key) => redis.call("DEL", key),
  };
}

function redisCounters(redis: RedisPorts): CounterAccess {
  return {
    counter: (key) => ({
      value: async () => Number(await redis.call("GET", key)),
      add: () => redis.call("INCR", key),
    }),
  };
}

function redisSets(redis: RedisPorts): MemberAccess {
  return {
    list: async (key) => (await redis.call("SMEMBERS", key)) as string[],
    add: (key, id) => redis.call("SADD", key, id),
    remove: (key, id) => redis.call("SREM", key, id),
  };
}

/** Every fifth collection is too large for one row. */
function sizeOf(index: number): number {
  return index % 5 === 0 ? 50 : 6;
}

/** Most values have up to 200 bytes, and every 47th has 3,000. */
function valueOf(id: string): string {
  return `${id} `.padEnd(Number(id) % 47 === 0 ? 3_000 : Number(id) % 200, ".");
}

/** A corrupt value gets an ID that no write has. */
function idOf(value: string): string {
  const id = value.slice(0, value.indexOf(" "));
  return value === valueOf(id) ? id : `the corrupt value ${JSON.stringify(value.slice(0, 40))}`;
}

function foundValue(value: string | undefined): Found {
  return new Map(value === undefined ? [] : [[VALUE, idOf(value)]]);
}

/** A member that appears twice gets a name that no write has. */
function foundMembers(ids: Iterable<string>): Found {
  const found = new Map<string, string>();
  for (const id of ids) found.set(found.has(id) ? `${id} again` : id, id);
  return found;
}

function removalsOf(group: string, names: Iterable<string>): readonly Change[] {
  return [...names].map((name) => ({ group, name, value: undefined }));
}

function isHinted({ receipt }: { readonly receipt: { readonly hinted: number } }): boolean {
  return receipt.hinted > 0;
}
