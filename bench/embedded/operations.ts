/** The operations of the embedded benchmark. Each run returns the number of its operations. */
import assert from "node:assert/strict";
import type { EmbeddedStore, Entry, Item, Table } from "./contenders.ts";

export interface Stores {
  readonly synced: EmbeddedStore;
  readonly unsynced: EmbeddedStore;
  readonly keys: number;
}

interface Operation {
  readonly title: string;
  readonly run: (stores: Stores) => Promise<number>;
}

const GROUP_KEYS = 20;
const LOAD_KEYS = 1_000;
const CONCURRENCY = 64;
/** With this text, the JSON of an item has about 100 bytes. */
const TEXT = "x".repeat(64);

export const OPERATIONS: Readonly<Record<string, Operation>> = {
  get: { title: "Get", run: (stores) => getItems(stores, "plain") },
  "get-ttl": { title: "Get of a key with a TTL", run: (stores) => getItems(stores, "expiring") },
  scan: {
    title: "Scan, per key",
    async run({ synced, keys }) {
      let count = 0;
      await synced.scan(({ text }) => (count += Number(text.length === TEXT.length)));
      assert.equal(count, keys);
      return count;
    },
  },
  query: {
    title: `Index query with ${GROUP_KEYS} matches`,
    async run({ synced, keys }) {
      const wanted = randomBelow(Math.floor(keys / GROUP_KEYS));
      let count = 0;
      await synced.query(wanted, ({ group }) => (count += Number(group === wanted)));
      assert.equal(count, GROUP_KEYS);
      return 1;
    },
  },
  put: { title: "Put, synced", run: ({ synced, keys }) => putItems(synced, keys, 1) },
  puts: {
    title: `Put, synced, ${CONCURRENCY} at once`,
    run: ({ synced, keys }) => putItems(synced, keys, CONCURRENCY),
  },
  "put-unsynced": {
    title: "Put, not synced",
    run: ({ unsynced, keys }) => putItems(unsynced, keys, 1),
  },
  transaction: { title: "Transaction, synced", run: ({ synced, keys }) => increment(synced, keys) },
  "transaction-unsynced": {
    title: "Transaction, not synced",
    run: ({ unsynced, keys }) => increment(unsynced, keys),
  },
  load: {
    title: `Bulk load, synced every ${LOAD_KEYS.toLocaleString("en-US")}, per key`,
    async run({ synced, keys }) {
      const entries = entriesFrom(randomBelow(Math.max(1, keys - LOAD_KEYS)), keys);
      await synced.load("plain", entries);
      return entries.length;
    },
  },
};

export async function fill({ synced, unsynced, keys }: Stores): Promise<void> {
  for (let first = 0; first < keys; first += LOAD_KEYS) {
    const entries = entriesFrom(first, keys);
    for (const table of ["plain", "expiring", "indexed"] as const) {
      await synced.load(table, entries);
    }
    await unsynced.load("plain", entries);
  }
}

async function getItems({ synced, keys }: Stores, table: Table): Promise<number> {
  const count = 100;
  for (let done = 0; done < count; done++) {
    const result = synced.get(table, keyOf(randomBelow(keys)));
    // A store with a synchronous API must not pay for a promise.
    const item = result instanceof Promise ? await result : result;
    if (item?.text.length !== TEXT.length) assert.fail("a get did not return its item");
  }
  return count;
}

async function putItems(store: EmbeddedStore, keys: number, count: number): Promise<number> {
  const put = (): unknown => {
    const index = randomBelow(keys);
    const [key, item] = [keyOf(index), itemOf(index, randomBelow(1_000))];
    return count > 1 && store.putBatched ? store.putBatched(key, item) : store.put(key, item);
  };
  await (count === 1 ? put() : Promise.all(Array.from({ length: count }, put)));
  return count;
}

async function increment(store: EmbeddedStore, keys: number): Promise<number> {
  await store.increment(keyOf(randomBelow(keys)));
  return 1;
}

function entriesFrom(first: number, keys: number): readonly Entry[] {
  return Array.from({ length: Math.min(LOAD_KEYS, keys - first) }, (_, at) => [
    keyOf(first + at),
    itemOf(first + at, randomBelow(1_000)),
  ]);
}

function keyOf(index: number): string {
  return `key${100_000_000 + index}`;
}

/** SQLite skips the write of a page that has not changed, so `count` differs between writes. */
function itemOf(index: number, count: number): Item {
  return { group: Math.floor(index / GROUP_KEYS), count, text: TEXT };
}

function randomBelow(end: number): number {
  return Math.floor(Math.random() * end);
}
