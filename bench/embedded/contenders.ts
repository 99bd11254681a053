/** The stores of the embedded benchmark. Each one is used as its own documentation recommends. */
import { join, resolve } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { pathToFileURL } from "node:url";
import type * as Gramme from "gramme";
import { batched } from "../batched.ts";

export interface Item {
  readonly group: number;
  readonly count: number;
  readonly text: string;
}

export type Entry = readonly [key: string, item: Item];
type MaybePromise<T> = T | Promise<T>;

/** The keys of `expiring` have a TTL, and the items of `indexed` have an index on `group`. */
export type Table = "plain" | "expiring" | "indexed";

export interface EmbeddedStore {
  get(table: Table, key: string): MaybePromise<Item | undefined>;
  put(key: string, item: Item): MaybePromise<unknown>;
  /** Replaces `put` for concurrent callers, if the store does not combine their syncs by itself. */
  readonly putBatched?: (key: string, item: Item) => Promise<unknown>;
  /** Reads an item and writes it back with a higher count, in a transaction. */
  increment(key: string): MaybePromise<unknown>;
  /** Writes the entries, which need not be atomic. */
  load(table: Table, entries: readonly Entry[]): MaybePromise<unknown>;
  scan(visit: (item: Item) => void): MaybePromise<void>;
  query(group: number, visit: (item: Item) => void): MaybePromise<void>;
  close(): MaybePromise<void>;
}

export interface StoreOptions {
  readonly dir: string;
  /** Whether a write waits for a sync. Otherwise it waits only for the operating system. */
  readonly isSynced: boolean;
  /** The built checkout whose Gramme is measured. */
  readonly checkout: string;
}

export type Contender = "Gramme" | "SQLite" | "lmdb-js";

export const CONTENDERS: Record<Contender, (options: StoreOptions) => MaybePromise<EmbeddedStore>> =
  { Gramme: openGramme, SQLite: openSqlite, "lmdb-js": openLmdb };

const TTL_MS = 86_400_000;
const SQLITE_CACHE_KIB = 256 * 1_024;

async function openGramme({ dir, isSynced, checkout }: StoreOptions): Promise<EmbeddedStore> {
  const entry = pathToFileURL(resolve(checkout, "dist/bundle/index.js"));
  const { open, json } = (await import(entry.href)) as typeof Gramme;
  const db = await open({ dataDir: dir, sync: isSynced ? "always" : "never" });
  const [plain, expiring, indexed] = [
    db.bucket("plain", json<Item>()),
    db.bucket("expiring", json<Item>()),
    db.bucket("indexed", json<Item>()),
  ];
  const tables = { plain, expiring, indexed };
  const { byGroup } = await indexed.configureIndexes({ byGroup: { paths: ["group"] } });
  return {
    get: (table, key) => tables[table].get(key),
    put: (key, item) => plain.put(key, item),
    increment: (key) =>
      plain.transaction(async (tx) => {
        tx.put(key, incremented((await tx.get(key))!));
      }),
    load: (table, entries) =>
      tables[table].batch(
        entries.map(([key, value]) => ({ type: "put", key, value })),
        table === "expiring" ? { ttlMs: TTL_MS } : {},
      ),
    async scan(visit) {
      for await (const { value } of plain.scan()) visit(value);
    },
    async query(group, visit) {
      for await (const { value } of byGroup.range({ prefix: [group] })) visit(value);
    },
    close: () => db.close(),
  };
}

function openSqlite({ dir, isSynced }: StoreOptions): EmbeddedStore {
  const db = new DatabaseSync(join(dir, "data.db"));
  // Like Gramme, SQLite then locks its files once, and keeps all data in memory.
  db.exec(`PRAGMA locking_mode = EXCLUSIVE; PRAGMA cache_size = -${SQLITE_CACHE_KIB}`);
  db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = ${isSynced ? "FULL" : "OFF"}`);
  const prepare = (table: Table) => {
    db.exec(`CREATE TABLE ${table}_items (key TEXT PRIMARY KEY, value, expiry) WITHOUT ROWID`);
    const isLive = table === "expiring" ? " AND expiry > ?" : "";
    return {
      get: db.prepare(`SELECT value FROM ${table}_items WHERE key = ?${isLive}`),
      put: db.prepare(`INSERT OR REPLACE INTO ${table}_items VALUES (?, ?, ?)`),
    };
  };
  const [plain, expiring, indexed] = [prepare("plain"), prepare("expiring"), prepare("indexed")];
  const tables = { plain, expiring, indexed };
  db.exec("CREATE INDEX by_group ON indexed_items (value ->> 'group')");
  const scan = db.prepare("SELECT key, value FROM plain_items");
  const query = db.prepare("SELECT key, value FROM indexed_items WHERE value ->> 'group' = ?");
  const [begin, commit] = [db.prepare("BEGIN IMMEDIATE"), db.prepare("COMMIT")];
  const get = (table: Table, key: string): Item | undefined => {
    const row = table === "expiring" ? expiring.get.get(key, Date.now()) : plain.get.get(key);
    return row && (JSON.parse(row["value"] as string) as Item);
  };
  const put = (key: string, item: Item): void =>
    void plain.put.run(key, JSON.stringify(item), null);
  const load = (table: Table, entries: readonly Entry[]): void => {
    const expiry = table === "expiring" ? Date.now() + TTL_MS : null;
    begin.run();
    for (const [key, item] of entries) tables[table].put.run(key, JSON.stringify(item), expiry);
    commit.run();
  };
  const putEntry = batched<Entry>((entries) => load("plain", entries));
  return {
    get,
    put,
    putBatched: (key, item) => putEntry([key, item]),
    increment(key) {
      begin.run();
      put(key, incremented(get("plain", key)!));
      commit.run();
    },
    load,
    scan(visit) {
      for (const { value } of scan.iterate()) visit(JSON.parse(value as string) as Item);
    },
    query(group, visit) {
      for (const { value } of query.iterate(group)) visit(JSON.parse(value as string) as Item);
    },
    close: () => db.close(),
  };
}

/** LMDB has neither TTLs nor indexes, so this function keeps them as an application would. */
async function openLmdb({ dir, isSynced }: StoreOptions): Promise<EmbeddedStore> {
  const { open } = await import("lmdb");
  // With overlapping syncs, the promise of a write would resolve before the sync.
  const root = open({ path: dir, overlappingSync: false, noSync: !isSynced });
  const table = (name: Table) =>
    root.openDB<Item & { readonly expiry?: number }, string>(name, { encoding: "json" });
  const [plain, expiring, indexed] = [table("plain"), table("expiring"), table("indexed")];
  const byGroup = root.openDB<string, number>("by-group", {
    dupSort: true,
    encoding: "ordered-binary",
  });
  const tables = { plain, expiring, indexed };
  return {
    get(name, key) {
      const item = tables[name].get(key);
      return (item?.expiry ?? Infinity) > Date.now() ? item : undefined;
    },
    put: (key, item) => plain.put(key, item),
    increment: (key) => plain.transaction(() => plain.putSync(key, incremented(plain.get(key)!))),
    load: (name, entries) =>
      root.batch(() => {
        const expiry = Date.now() + TTL_MS;
        for (const [key, item] of entries) {
          void tables[name].put(key, name === "expiring" ? { ...item, expiry } : item);
          if (name === "indexed") void byGroup.put(item.group, key);
        }
      }),
    scan(visit) {
      for (const { value } of plain.getRange()) visit(value);
    },
    query(group, visit) {
      for (const key of byGroup.getValues(group)) visit(indexed.get(key)!);
    },
    close: () => root.close(),
  };
}

function incremented(item: Item): Item {
  return { ...item, count: item.count + 1 };
}
