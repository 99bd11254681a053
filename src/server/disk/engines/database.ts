/**
 * An `EngineDatabase` with binary strings of any length as its keys.
 *
 * LMDB and the RocksDB binding limit the size of keys, and a key of Gramme can have over 4 KiB. A
 * long key is therefore split. Its head gets a marker, and its rest is stored under the hash of the
 * head, where it may be split again. A range descends into each marker, so the order is kept:
 *
 *     head │ 0                          the marker, while the head has any rest
 *     255 │ SHA-256 of head │ rest      the value
 *
 * No other key may start with byte 255.
 */
import { hash } from "node:crypto";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { KeyBounds } from "../../../core/model/keys/key.ts";
import { DiskReads } from "../disk-reads.ts";
import type { EngineDirectory } from "./engine-directory.ts";
import { asBuffer } from "./library-ranges.ts";
import type { EngineChange, EngineDatabase, EngineKeyRange } from "./storage-engine.ts";

/** Marks a removed key in a batch. Stored values are never empty. */
export const REMOVED: Uint8Array = EMPTY_BYTES;

/** Values, or `REMOVED`, by key. */
export type CommitBatch = ReadonlyMap<string, Uint8Array>;
export type DatabaseEntry = readonly [key: string, value: Uint8Array];

const HEAD_BYTES = 1_800;
const MARKER = Uint8Array.of(0);
/** Sorts after the rest of every key. */
const REST_END = "\xff".repeat(HEAD_BYTES + 1);
const PAGE_ENTRIES = 256;
/** The weight of a range for `DiskReads`. */
const RANGE_WEIGHT = { seek: 2, entry: 1 / 8 };

export class Database {
  readonly reads: DiskReads = new DiskReads();
  readonly #library: EngineDatabase;
  /** The directory to sync after each commit, if commits are synced. */
  readonly #directory: EngineDirectory | undefined;
  readonly #onClosed: () => void;
  readonly #running: Set<Promise<unknown>> = new Set();
  #closing: Promise<void> | undefined = undefined;

  constructor(
    library: EngineDatabase,
    directory: EngineDirectory | undefined,
    onClosed: () => void,
  ) {
    this.#onClosed = onClosed;
    this.#library = library;
    this.#directory = directory;
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  get canReadLater(): boolean {
    return this.#library.getLater !== undefined;
  }

  get canCompact(): boolean {
    return this.#library.compact !== undefined;
  }

  get hasChecksums(): boolean {
    return this.#library.hasChecksums === true;
  }

  get indexBytes(): number {
    return this.#library.indexBytes ?? 0;
  }

  get unflushedBytes(): number {
    return this.isClosed ? 0 : (this.#library.unflushedBytes ?? 0);
  }

  /** Throws if a custom database has a mistake that would otherwise look like a disk failure. */
  checkMethods(): void {
    for (const method of ["get", "entries", "write", "close"] as const) {
      if (typeof this.#library[method] === "function") continue;
      throw new TypeError(`the database has no ${method} method`);
    }
    try {
      this.read("\0");
    } catch (error) {
      // A read error affects only some rows, so the database can still be used.
      if (error instanceof TypeError) throw error;
    }
  }

  /** Throws on a read error. */
  read(key: string): Uint8Array | undefined {
    const bytes = bytesOf(storedKey(key));
    const startedAt = performance.now();
    const value = this.#open().get(bytes);
    this.reads.record(startedAt);
    if (value === undefined || value instanceof Uint8Array) return value;
    throw new TypeError("get must synchronously return a Uint8Array or undefined");
  }

  readLater(key: string): Promise<Uint8Array | undefined> {
    return this.#track((library) => library.getLater!(bytesOf(storedKey(key))));
  }

  /** Returns undefined if the library cannot prefetch. The promise never rejects. */
  prefetch(bounds: KeyBounds, isReverse: boolean, limit: number): Promise<void> | undefined {
    const range = rangeOf("", bounds, isReverse, limit);
    if (range === undefined || this.#library.prefetch === undefined) return undefined;
    return this.#track((library) => library.prefetch!(range)).catch(() => {});
  }

  /** Never rejects. If a failure affects the database, the next commit reports it. */
  compact({ from, to }: KeyBounds): Promise<void> {
    return this.#track((library) => library.compact!(bytesOf(from), bytesOf(to))).catch(() => {});
  }

  /** Returns the first `limit` entries. Throws on a read error. */
  entries(bounds: KeyBounds, isReverse: boolean, limit: number): DatabaseEntry[] {
    const startedAt = performance.now();
    const entries = this.#entriesUnder("", bounds, isReverse, limit);
    this.reads.record(startedAt, RANGE_WEIGHT.seek + entries.length * RANGE_WEIGHT.entry);
    return entries;
  }

  /** Yields all entries in ascending order. The database must not change meanwhile. */
  *all({ from, to }: KeyBounds): Generator<DatabaseEntry, void> {
    for (let start = from; ;) {
      const page = this.entries({ from: start, to }, false, PAGE_ENTRIES);
      yield* page;
      if (page.length < PAGE_ENTRIES) return;
      start = `${page.at(-1)![0]}\0`;
    }
  }

  /** Commits atomically, and resolves when the batch is durable under the sync policy. */
  commit(batch: CommitBatch): Promise<void> {
    return this.#track(async (library) => {
      const changes: EngineChange[] = [];
      this.#addChanges("", batch, changes);
      await library.write(changes);
      await this.#directory?.sync();
    });
  }

  /** Closes the database after the running calls. Only the first call has an effect. */
  close(): Promise<void> {
    this.#closing ??= Promise.allSettled(this.#running).then(async () => {
      this.#onClosed();
      await this.#library.close();
      await this.#directory?.sync();
    });
    return this.#closing;
  }

  #open(): EngineDatabase {
    if (this.isClosed) throw new Error("the database is closed");
    return this.#library;
  }

  async #track<Result>(call: (library: EngineDatabase) => Promise<Result>): Promise<Result> {
    const running = call(this.#open());
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
    }
  }

  /** `path` is the concatenation of the heads above these keys. The keys do not include it. */
  #entriesUnder(
    path: string,
    bounds: KeyBounds,
    isReverse: boolean,
    limit: number,
  ): DatabaseEntry[] {
    const prefix = prefixOf(path);
    const entries: DatabaseEntry[] = [];
    // The markers at both ends may have no key within the bounds.
    const isCut = Math.max(bounds.from.length, bounds.to.length) > HEAD_BYTES;
    const range = rangeOf(prefix, bounds, isReverse, isCut ? limit + 2 : limit);
    for (const { key: bytes, value } of range === undefined ? [] : this.#open().entries(range)) {
      if (entries.length >= limit) break;
      const key = asBuffer(bytes).toString("latin1", prefix.length);
      if (key.length > HEAD_BYTES) {
        const head = key.slice(0, HEAD_BYTES);
        const rest = restOf(head, bounds);
        const found = this.#entriesUnder(path + head, rest, isReverse, limit - entries.length);
        for (const [tail, each] of found) entries.push([head + tail, each]);
      } else if (key >= bounds.from && key < bounds.to) entries.push([key, value]);
      // A caller that pages through the range would otherwise loop forever.
      else throw new RangeError("entries returned a key outside the range");
    }
    return entries;
  }

  #addChanges(path: string, batch: CommitBatch, changes: EngineChange[]): void {
    const prefix = prefixOf(path);
    const rests = new Map<string, Map<string, Uint8Array>>();
    for (const [key, value] of batch) {
      if (key.length <= HEAD_BYTES) changes.push(changeOf(prefix + key, value));
      else {
        const head = key.slice(0, HEAD_BYTES);
        rests.set(head, (rests.get(head) ?? new Map()).set(key.slice(HEAD_BYTES), value));
      }
    }
    for (const [head, rest] of rests) {
      this.#addChanges(path + head, rest, changes);
      const isUsed = this.#hasKeysAfter(path + head, rest);
      changes.push(changeOf(`${prefix}${head}\0`, isUsed ? MARKER : REMOVED));
    }
  }

  #hasKeysAfter(path: string, batch: CommitBatch): boolean {
    for (const value of batch.values()) if (value !== REMOVED) return true;
    const stored = this.#entriesUnder(path, { from: "", to: REST_END }, false, batch.size + 1);
    return stored.some(([key]) => !batch.has(key));
  }
}

function prefixOf(path: string): string {
  return path === "" ? "" : `\xff${hash("sha256", bytesOf(path), "buffer").toString("latin1")}`;
}

function storedKey(key: string): string {
  if (key.length <= HEAD_BYTES) return key;
  const pathBytes = Math.floor((key.length - 1) / HEAD_BYTES) * HEAD_BYTES;
  return prefixOf(key.slice(0, pathBytes)) + key.slice(pathBytes);
}

/** A long bound is cut so that the range includes its marker. Returns undefined if it is empty. */
function rangeOf(
  prefix: string,
  { from, to }: KeyBounds,
  reverse: boolean,
  limit: number,
): EngineKeyRange | undefined {
  if (from >= to) return undefined;
  const gte = from.length > HEAD_BYTES ? `${from.slice(0, HEAD_BYTES)}\0` : from;
  const lt = to.length > HEAD_BYTES ? `${to.slice(0, HEAD_BYTES)}\x01` : to;
  return { gte: bytesOf(prefix + gte), lt: bytesOf(prefix + lt), reverse, limit };
}

/** Returns the bounds of the rests of the keys that start with `head`. */
function restOf(head: string, { from, to }: KeyBounds): KeyBounds {
  const isLast = to.startsWith(head) && to !== REST_END;
  return {
    from: from.startsWith(head) ? from.slice(HEAD_BYTES) : "",
    to: isLast ? to.slice(HEAD_BYTES) : REST_END,
  };
}

function changeOf(key: string, value: Uint8Array): EngineChange {
  return value === REMOVED
    ? { type: "del", key: bytesOf(key) }
    : { type: "put", key: bytesOf(key), value };
}

function bytesOf(key: string): Uint8Array {
  return Buffer.from(key, "latin1");
}
