/**
 * The keys of a bucket page by page: what every door of a database wants that lists keys.
 *
 *     0 ─▶ 100 keys, 7301444403 ─▶ 100 keys, 18253611019 ─▶ 41 keys, 0
 *
 * A cursor is a number that says it all: a partition, a hash, and by which lot the keys are kept
 * that were read beyond the page. Whoever does not have those reads the partition again. So a
 * cursor is good for ever, at every door into this cluster, whoever has joined or restarted since.
 * 0 begins, and 0 is the end.
 *
 *     place = partition · 2^24 + hash          cursor = place · 2^15 + lot
 */
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { KeyUnion, HASH_END, hashOf } from "./key-union.ts";
import { type KeyLister, type KeyRange, PartitionKeys } from "./partition-keys.ts";
import { RegisterKeys } from "./register-keys.ts";
import { RetryingCalls } from "./retrying-calls.ts";
import type { RowBackend } from "./row-backend.ts";
import { ScanFailure } from "./scan-failure.ts";

export interface KeyQuery {
  readonly bucket: string;
  /** How the keys begin, as a binary string. */
  readonly prefix?: string;
  /** So many owners are enough. By default there must be so many that no key is missing. */
  readonly r?: Level;
  /** Only of the partitions whose home this node is: for who asks each of them for its part. */
  readonly isCoordinator?: CoordinatorFilter;
  /** Of a `cas` bucket: its keys are told also when they were deleted, so each must be read. */
  readonly isCas?: boolean;
}

export interface KeyPageQuery extends KeyQuery {
  /** 0, or the `next` of the page before. */
  readonly cursor: number;
  /** About so many keys: a few more when their hashes are equal. */
  readonly count: number;
}

export interface KeyPage {
  readonly keys: readonly Key[];
  /** The cursor of the next page; 0 when there is none. */
  readonly next: number;
}

export interface KeyCount {
  readonly count: number;
  /** Else it is what the partitions that were read have, as if the others were like them. */
  readonly isExact: boolean;
}

/** Of a partition, from a hash on. */
type ListKeys = (partition: number, from: number) => Promise<KeyUnion>;

const CURSOR_NONCES = 2 ** 15;
/** A node to which many come with such questions takes a while for each. */
const NODE_TIMEOUT_MS = 3_000;
const TRIES_MAX = 2;
/** No more questions than a node takes of one asker. */
const PARTITION_CONCURRENCY_MAX = 8;
/** So many keys say how many there are, to a percent or so. */
const SAMPLE_KEYS_MIN = 20_000;
/** A small bucket may lie among many rows of others, and who counts wants to know it now. */
const SAMPLE_MS_MAX = 5_000;
/** Odd, and so without a common divisor: partitions that are counted lie all over the ring. */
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

  /** Rejects with a ScanFailure when too few nodes can be asked. */
  async page(query: KeyPageQuery): Promise<KeyPage> {
    const { cursor, count } = query;
    const keyPrefix = keyPrefixOf(query);
    const list = this.#listing(query);
    let buffer =
      this.#readAhead.take(keyPrefix, cursor) ?? emptyBufferAt(Math.floor(cursor / CURSOR_NONCES));
    let concurrency = 1;
    while (buffer.keys.length - buffer.returned < count && buffer.next < this.#end) {
      buffer = await this.#readMore(buffer, list, Math.min(concurrency, PARTITION_CONCURRENCY_MAX));
      concurrency *= 2;
    }
    return this.#takePage(buffer, keyPrefix, count);
  }

  /** Exact for small buckets, and whenever it must be. Rejects as `page` does. */
  async count(query: KeyQuery, mustBeExact = false): Promise<KeyCount> {
    const list = this.#listing(query);
    const { partitionCount } = this.#backend.layout();
    let count = 0;
    let read = 0;
    const endsAt = performance.now() + SAMPLE_MS_MAX;
    const isEnough = (): boolean => count >= SAMPLE_KEYS_MIN || performance.now() > endsAt;
    while (read < partitionCount && (mustBeExact || !isEnough())) {
      const concurrency = Math.min(PARTITION_CONCURRENCY_MAX, partitionCount - read);
      const counting = Array.from({ length: concurrency }, () => {
        return countIn(list, (read++ * COUNT_STRIDE) % partitionCount);
      });
      for (const some of await Promise.all(counting)) count += some;
    }
    const isExact = read >= partitionCount;
    return { count: isExact ? count : Math.round((count / read) * partitionCount), isExact };
  }

  /** To go on with this key, and whatever has its hash. */
  cursorAt(key: Key): number {
    return (this.#backend.layout().partitioner.of(key) * HASH_END + hashOf(key)) * CURSOR_NONCES;
  }

  get #end(): number {
    return this.#backend.layout().partitionCount * HASH_END;
  }

  #listing(query: KeyQuery): ListKeys {
    const { isCoordinator, r = "default", isCas = false } = query;
    const keyPrefix = keyPrefixOf(query);
    // Who has told that it has no registers has said so in this scan, not before it.
    const all = isCas ? new RegisterLister(this.#calls) : this.#partitions;
    const lister =
      isCoordinator === undefined ? all : new CoordinatorLister(this.#backend, isCoordinator, all);
    return (partition, from) => lister.list({ partition, keyPrefix, from, r });
  }

  async #readMore(
    { next, ...buffer }: ReadAhead,
    list: ListKeys,
    concurrency: number,
  ): Promise<ReadAhead> {
    const first = Math.floor(next / HASH_END);
    const last = Math.min(first + concurrency, this.#end / HASH_END);
    const reading = Array.from({ length: last - first }, (_, index) => {
      return list(first + index, index === 0 ? next % HASH_END : 0);
    });
    const keys = buffer.keys.slice(buffer.returned);
    const positions = buffer.positions.slice(buffer.returned);
    let nextPosition = next;
    for (const [index, union] of (await Promise.all(reading)).entries()) {
      const start = (first + index) * HASH_END;
      for (const { key, hash } of union.present()) {
        keys.push(key);
        positions.push(start + hash);
      }
      nextPosition = start + union.until;
      // The rest of this partition comes before all that lies behind it.
      if (union.until !== HASH_END) break;
    }
    return { keys, positions, returned: 0, next: nextPosition };
  }

  #takePage(buffer: ReadAhead, keyPrefix: string, count: number): KeyPage {
    const { keys, positions, returned, next } = buffer;
    let end = Math.min(returned + count, keys.length);
    // Of equal hashes none is left for the next page: a cursor could not tell them apart.
    while (end > returned && end < keys.length && positions[end] === positions[end - 1]) end++;
    const page = keys.slice(returned, end);
    if (end === keys.length) {
      return { keys: page, next: next < this.#end ? next * CURSOR_NONCES : 0 };
    }
    const cursor = positions[end]! * CURSOR_NONCES + Math.floor(Math.random() * CURSOR_NONCES);
    this.#readAhead.put(keyPrefix, cursor, { ...buffer, returned: end });
    return { keys: page, next: cursor };
  }
}

function keyPrefixOf({ bucket, prefix = "" }: KeyQuery): string {
  return `${bucket}/${prefix}`;
}

async function countIn(list: ListKeys, partition: number, from = 0): Promise<number> {
  const union = await list(partition, from);
  const count = union.present().length;
  return union.until === HASH_END ? count : count + (await countIn(list, partition, union.until));
}

function emptyBufferAt(next: number): ReadAhead {
  return { keys: [], positions: [], returned: 0, next };
}

/**
 * Keys that were read beyond a page and not told yet, kept for whoever comes for the next one.
 *
 * They are found by a cursor that was drawn for them: a scan that began later is never given what
 * was read before it began, also when it comes to the same place.
 */

interface ReadAhead {
  readonly keys: readonly Key[];
  /** The place of each. */
  readonly positions: readonly number[];
  /** So many of them are told. */
  readonly returned: number;
  /** Where reading goes on. */
  readonly next: number;
}

const ENTRIES_MAX = 64;
/** In all of them together, but for one that is longer by itself. */
const KEYS_MAX = 1_000_000;

class ReadAheadCache {
  /** The oldest first. */
  readonly #readAhead: Map<string, ReadAhead> = new Map();
  #keys = 0;

  put(keyPrefix: string, cursor: number, buffer: ReadAhead): void {
    this.#readAhead.set(nameOf(keyPrefix, cursor), buffer);
    this.#keys += buffer.keys.length;
    for (const name of this.#readAhead.keys()) {
      const isFull = this.#readAhead.size > ENTRIES_MAX || this.#keys > KEYS_MAX;
      if (!isFull || this.#readAhead.size === 1) break;
      this.#drop(name);
    }
  }

  take(keyPrefix: string, cursor: number): ReadAhead | undefined {
    return this.#drop(nameOf(keyPrefix, cursor));
  }

  #drop(name: string): ReadAhead | undefined {
    const buffer = this.#readAhead.get(name);
    if (buffer === undefined) return undefined;
    this.#readAhead.delete(name);
    this.#keys -= buffer.keys.length;
    return buffer;
  }
}

function nameOf(keyPrefix: string, cursor: number): string {
  return `${cursor} ${keyPrefix}`;
}

/**
 * Only the partitions whose home is one node: for clients that ask every node for its part and add
 * up, as those of a Redis Cluster do. What changes its home between two of those is their loss.
 */

/**
 * Whether the asked node is the home of a partition with these owners, of whom some may be away.
 */
export type CoordinatorFilter = (owners: readonly NodeId[]) => boolean;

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
    const isCoordinator = this.#isCoordinator(this.#backend.layout().owners(range.partition));
    return isCoordinator ? this.#lister.list(range) : new KeyUnion(range.from);
  }
}

/**
 * The keys of `cas` buckets in a partition, as its owners name them: also those that were deleted,
 * which only a read can tell.
 */

class RegisterLister implements KeyLister {
  readonly #registers: RegisterKeys;

  constructor(calls: RetryingCalls) {
    this.#registers = new RegisterKeys(calls);
  }

  async list({ partition, keyPrefix, from }: KeyRange): Promise<KeyUnion> {
    const { keys, problem } = await this.#registers.list(partition);
    if (problem !== undefined) {
      throw new ScanFailure(failed("QUORUM_NOT_MET", `keys may be missing: ${problem}`));
    }
    const union = new KeyUnion(from);
    const named = [...keys].filter((key) => key.startsWith(keyPrefix));
    union.add({ records: [], damaged: named });
    return union;
  }
}
