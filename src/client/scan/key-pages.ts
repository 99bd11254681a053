/**
 * Lists and counts the keys of a bucket page by page, for the client API and the gateways.
 *
 *     0 ─▶ 100 keys, 7301444403 ─▶ 100 keys, 18253611019 ─▶ 41 keys, 0
 *
 * A cursor is a self-contained number: a partition, a hash, and a nonce that identifies the keys
 * read ahead of the page. Without those cached keys, the partition is read again. A cursor
 * therefore never expires, works at any gateway of the cluster, and survives restarts and
 * membership changes. Cursor 0 marks both the start and the end.
 *
 *     position = partition · 2^24 + hash          cursor = position · 2^15 + nonce
 *
 * The tuple keys of a partition share one position, so a listing that includes them also needs the
 * key after which it continues.
 */
import type { KeyType } from "../../core/model/crdt/data-type.ts";
import { isOrdered, type Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { KeyUnion, HASH_END, hashOf, type ListingStart } from "./key-union.ts";
import { type KeyLister, type KeyRange, PartitionKeys } from "./partition-keys.ts";
import { RetryingCalls } from "./retrying-calls.ts";
import { isLocalLevel } from "../../core/model/ring/level.ts";
import type { RowBackend } from "./row-backend.ts";

export interface KeyQuery {
  readonly bucket: string;
  /** Selects keys of the bucket, as for `isSelected`. The default selects all of them. */
  readonly prefix?: string;
  /** The number of replicas that suffices. The default is as many as needed to miss no key. */
  readonly r?: Level;
  /** Restricts the query to one node's partitions, for clients that query each node separately. */
  readonly isCoordinator?: CoordinatorFilter;
  /** Without this, only plain keys are listed. */
  readonly withTuples?: boolean;
  /** Stops further requests. The listing then fails with `ABORTED`. */
  readonly signal?: AbortSignal | undefined;
}

export interface KeyPageQuery extends KeyQuery {
  /** 0, or the `next` of the previous page. */
  readonly cursor: number;
  /** Omits the keys at the cursor's position up to this one. */
  readonly after?: Key | undefined;
  /** The page size. A page has a few more keys if plain keys have equal hashes. */
  readonly count: number;
  /** Also returns the types of the keys, which requires decoding their metadata. */
  readonly withTypes?: boolean;
}

export interface KeyPage {
  readonly keys: readonly Key[];
  /** If requested, the type of each key. It is unknown for damaged keys. */
  readonly types?: readonly (KeyType | undefined)[];
  /** The cursor of the next page, or 0 after the last page. */
  readonly next: number;
  /** The `after` of the next page. If it is set, this page is not the last. */
  readonly after?: Key | undefined;
}

export interface KeyCount {
  readonly count: number;
  /** If false, the count is extrapolated from a sample of partitions. */
  readonly isExact: boolean;
}

type ListKeys = (partition: number, start: ListingStart) => Promise<KeyUnion>;

const CURSOR_NONCES = 2 ** 15;
/** A node that serves many listings at once can be slow to respond to each. */
const NODE_TIMEOUT_MS = 3_000;
const TRIES_MAX = 2;
/** Matches the number of concurrent listings that a node accepts from one requester. */
const PARTITION_CONCURRENCY_MAX = 8;
/** A sample of this size estimates the count to about 1%. */
const SAMPLE_KEYS_MIN = 20_000;
const SAMPLE_MS_MAX = 5_000;
/** Odd, and so coprime with the partition count. It spreads the sample over the whole ring. */
const COUNT_STRIDE = 0x9e37;

export class KeyPages {
  readonly #backend: RowBackend;
  readonly #calls: RetryingCalls;
  readonly #partitions: PartitionKeys;
  readonly #readAhead: ReadAheadCache = new ReadAheadCache();

  constructor(backend: RowBackend) {
    this.#backend = backend;
    const retryOptions = { timeoutMs: NODE_TIMEOUT_MS, triesMax: TRIES_MAX, failFast: true };
    this.#calls = new RetryingCalls(backend, retryOptions);
    this.#partitions = new PartitionKeys(this.#calls);
  }

  /** Rejects with a ScanFailure if too few nodes are reachable. */
  async page(query: KeyPageQuery): Promise<KeyPage> {
    const { cursor, after, count, withTypes = false, withTuples = false } = query;
    const listing = `${withTypes} ${withTuples} ${keyPrefixOf(query)}`;
    const list = this.#listing(query);
    const only = this.#onlyPartitionOf(query);
    const position = Math.max(Math.floor(cursor / CURSOR_NONCES), (only ?? 0) * HASH_END);
    const end = only === undefined ? this.#end : (only + 1) * HASH_END;
    let buffer =
      this.#readAhead.take(nameOf(listing, cursor, after)) ??
      emptyBufferAt(position, after, withTypes);
    let concurrency = 1;
    while (buffer.keys.length - buffer.returned < count && buffer.next < end) {
      buffer = await this.#readMore(
        buffer,
        list,
        only === undefined ? Math.min(concurrency, PARTITION_CONCURRENCY_MAX) : 1,
        withTuples,
      );
      // While a partition is unfinished, the keys of later ones would be discarded.
      concurrency = buffer.after === undefined ? 2 * concurrency : 1;
    }
    return this.#takePage(
      buffer.next < end ? buffer : { ...buffer, next: this.#end },
      listing,
      count,
    );
  }

  /** Counts keys, exactly for small buckets or if `mustBeExact` is set. Rejects like `page`. */
  async count(query: KeyQuery, mustBeExact = false): Promise<KeyCount> {
    let count = 0;
    const endsAt = performance.now() + SAMPLE_MS_MAX;
    const isEnough = (): boolean =>
      !mustBeExact && (count >= SAMPLE_KEYS_MIN || performance.now() > endsAt);
    const visit = (union: KeyUnion): number =>
      (count += union.present(query.withTuples === true).length);
    const [list, only] = [this.#listing(query), this.#onlyPartitionOf(query)];
    const share = await (only === undefined
      ? this.#sample(list, isEnough, visit)
      : samplePartition(list, only, isEnough, visit));
    return { count: Math.round(count / share), isExact: share === 1 };
  }

  /** Returns the cursor that resumes at this key and the other keys with its hash. */
  cursorAt(key: Key): number {
    return (this.#backend.layout().partitioner.of(key) * HASH_END + hashOf(key)) * CURSOR_NONCES;
  }

  get #end(): number {
    return this.#backend.layout().partitionCount * HASH_END;
  }

  /** Visits partitions until `isEnough`, and returns the fraction of them that it read. */
  async #sample(
    list: ListKeys,
    isEnough: () => boolean,
    visit: (union: KeyUnion) => void,
  ): Promise<number> {
    const { partitionCount } = this.#backend.layout();
    let read = 0;
    const readPartition = async (partition: number): Promise<void> => {
      for (let start: ListingStart = { from: 0 }; start.from < HASH_END;) {
        const union = await list(partition, start);
        visit(union);
        start = union.next;
      }
    };
    while (read < partitionCount && !isEnough()) {
      const length = Math.min(PARTITION_CONCURRENCY_MAX, partitionCount - read);
      await Promise.all(
        Array.from({ length }, () => readPartition((read++ * COUNT_STRIDE) % partitionCount)),
      );
    }
    return read / partitionCount;
  }

  /** Returns the partition of an unsharded bucket, or of the first part of a tuple prefix. */
  #onlyPartitionOf(query: KeyQuery): number | undefined {
    const [{ partitioner }, prefix] = [this.#backend.layout(), keyPrefixOf(query)];
    return isOrdered(prefix)
      ? partitioner.of(prefix as Key)
      : partitioner.unshardedPartitionOf(prefix);
  }

  #listing(query: KeyQuery): ListKeys {
    const { isCoordinator, withTuples = false, signal } = query;
    const keyPrefix = keyPrefixOf(query);
    const layout = this.#backend.layout();
    const declared = layout.catalogue.get(query.bucket)?.r;
    const isLocalBucket = layout.regions.length > 1 && isLocalLevel(declared);
    const isDefault = (query.r ?? "default") === "default";
    const r = isDefault ? (isLocalBucket ? "local-quorum" : "default") : query.r!;
    const all = this.#partitions;
    const lister =
      isCoordinator === undefined ? all : new CoordinatorLister(this.#backend, isCoordinator, all);
    return (partition, start) =>
      lister.list({ ...start, partition, keyPrefix, withTuples, r, signal });
  }

  async #readMore(
    { next, after, ...buffer }: ReadAhead,
    list: ListKeys,
    concurrency: number,
    withTuples: boolean,
  ): Promise<ReadAhead> {
    const first = Math.floor(next / HASH_END);
    const last = Math.min(first + concurrency, this.#end / HASH_END);
    const reading = Array.from({ length: last - first }, (_, index) => {
      return list(first + index, index === 0 ? { from: next % HASH_END, after } : { from: 0 });
    });
    const keys = buffer.keys.slice(buffer.returned);
    const positions = buffer.positions.slice(buffer.returned);
    const types = buffer.types?.slice(buffer.returned);
    let rest = { next, after };
    for (const [index, union] of (await Promise.all(reading)).entries()) {
      const start = (first + index) * HASH_END;
      for (const { key, hash } of union.present(withTuples)) {
        keys.push(key);
        positions.push(start + hash);
        types?.push(union.typeOf(key));
      }
      rest = { next: start + union.next.from, after: union.next.after };
      // The partition was truncated, and its remaining keys must precede those of later partitions.
      if (union.next.from !== HASH_END) break;
    }
    return { keys, positions, types, returned: 0, ...rest };
  }

  #takePage(buffer: ReadAhead, listing: string, count: number): KeyPage {
    const { keys, positions, types, returned, next } = buffer;
    let end = Math.min(returned + count, keys.length);
    const isTied = (): boolean =>
      end > returned && end < keys.length && positions[end] === positions[end - 1];
    // Plain keys with equal hashes stay on one page, because a Redis cursor is only a number.
    while (isTied() && !isOrdered(keys[end - 1]!)) end++;
    const page = {
      keys: keys.slice(returned, end),
      ...(types && { types: types.slice(returned, end) }),
    };
    if (end === keys.length) {
      return { ...page, next: next < this.#end ? next * CURSOR_NONCES : 0, after: buffer.after };
    }
    const cursor = positions[end]! * CURSOR_NONCES + Math.floor(Math.random() * CURSOR_NONCES);
    const after = isTied() ? keys[end - 1] : undefined;
    this.#readAhead.put(nameOf(listing, cursor, after), { ...buffer, returned: end });
    return { ...page, next: cursor, after };
  }
}

/** Reads a partition in the order of its hashes, and returns the share that it has read. */
async function samplePartition(
  list: ListKeys,
  partition: number,
  isEnough: () => boolean,
  visit: (union: KeyUnion) => void,
): Promise<number> {
  let start: ListingStart = { from: 0 };
  while (start.from < HASH_END && (start.from === 0 || !isEnough())) {
    const union = await list(partition, start);
    visit(union);
    start = union.next;
  }
  return start.from / HASH_END;
}

function keyPrefixOf({ bucket, prefix }: KeyQuery): string {
  return prefix ?? `${bucket}/`;
}

function emptyBufferAt(next: number, after: Key | undefined, withTypes: boolean): ReadAhead {
  return { keys: [], positions: [], types: withTypes ? [] : undefined, returned: 0, next, after };
}

/**
 * Keys that were read beyond a page, cached for the next page request.
 *
 * The cache key includes the cursor's random nonce, so a later scan that reaches the same position
 * does not receive keys that were read before it started.
 */

interface ReadAhead {
  readonly keys: readonly Key[];
  /** The position of each key. */
  readonly positions: readonly number[];
  readonly types: KeyPage["types"];
  /** The number of keys already returned. */
  readonly returned: number;
  /** The position at which reading continues, and the key after which it does. */
  readonly next: number;
  readonly after: Key | undefined;
}

const ENTRIES_MAX = 64;
/** The limit for all entries together. A single entry may exceed it. */
const KEYS_MAX = 1_000_000;

class ReadAheadCache {
  /** Ordered from oldest to newest. */
  readonly #readAhead: Map<string, ReadAhead> = new Map();
  #keys = 0;

  put(name: string, buffer: ReadAhead): void {
    this.#readAhead.set(name, buffer);
    this.#keys += buffer.keys.length;
    for (const oldest of this.#readAhead.keys()) {
      const isFull = this.#readAhead.size > ENTRIES_MAX || this.#keys > KEYS_MAX;
      if (!isFull || this.#readAhead.size === 1) break;
      this.take(oldest);
    }
  }

  take(name: string): ReadAhead | undefined {
    const buffer = this.#readAhead.get(name);
    if (buffer === undefined) return undefined;
    this.#readAhead.delete(name);
    this.#keys -= buffer.keys.length;
    return buffer;
  }
}

function nameOf(listing: string, cursor: number, after: Key | undefined): string {
  return JSON.stringify([listing, cursor, after]);
}

/** Returns whether the queried node is the first owner of a partition that is not down. */
export type CoordinatorFilter = (layout: Layout, partition: number) => boolean;

/**
 * Lists only the partitions that one node coordinates. Redis Cluster clients scan every node and
 * combine the results. They can miss a partition whose coordinator changes in between.
 */
class CoordinatorLister implements KeyLister {
  readonly #backend: RowBackend;
  readonly #isCoordinator: CoordinatorFilter;
  readonly #lister: KeyLister;

  constructor(backend: RowBackend, isCoordinator: CoordinatorFilter, lister: KeyLister) {
    this.#backend = backend;
    this.#isCoordinator = isCoordinator;
    this.#lister = lister;
  }

  async list(range: KeyRange): Promise<KeyUnion> {
    const isCoordinator = this.#isCoordinator(this.#backend.layout(), range.partition);
    return isCoordinator ? this.#lister.list(range) : new KeyUnion(range);
  }
}
