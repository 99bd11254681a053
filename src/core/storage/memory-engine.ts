/**
 * A storage engine without a disk, for caches and tests. A restart loses all rows, so a node on
 * this engine takes a new identity at every boot.
 *
 * Each key is stored next to its row in `RowSlabs`, without the name of its keyspace. Each keyspace
 * of a partition has its own index, so scanning one bucket does not visit the others:
 *
 *     hash of the key → location      `HashTable`
 *     locations in key order          `KeyOrder`
 *
 * A lookup reads one cell and one entry, and the garbage collector sees no object
 * per key. Clients choose the keys, so the hash is keyed to prevent collision attacks.
 *
 * Each keyspace has its own secret. With a shared one, keys inserted in the scan order of another
 * keyspace, as in the restore of a backup, would form a single probe run.
 */
import { assert } from "../base/assert.ts";
import { halfSipHash, type HashSecret } from "../base/hashes/half-siphash.ts";
import { isOrdered, type Key } from "../model/keys/key.ts";
import {
  type DueRow,
  type Engine,
  type EngineEvents,
  type EngineStats,
  type LeafSlice,
  type RangeRow,
  type RowAddress,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
  SMALL_ROW_BYTES,
} from "./engine.ts";
import { HashTable, NO_POSITION, NO_CELL } from "./hash-table.ts";
import { KeyspaceScanner } from "./keyspace-scanner.ts";
import { type KeyspaceTotal, KeyspaceTotals } from "./keyspace-totals.ts";
import { scanOrdered } from "./scan-ordered.ts";
import { PartitionTable } from "./partition-table.ts";
import { KeyOrder, type SortableKeyspace, type StoredKeys } from "./key-order.ts";
import type { MerkleTree } from "./merkle-tree.ts";
import {
  DEAD_ENTRIES_MIN,
  isIndexed,
  NO_SUMMARY,
  RowIndex,
  type RowSummary,
  scanLeavesInMemory,
  summaryOf,
} from "./row-index.ts";
import { NO_LOCATION, RowSlabs } from "./row-slabs.ts";

/** The average size of a key's share of a hash table. */
const CELL_BYTES = 16;
/** The approximate heap size of the objects of one keyspace in one partition. */
const KEYSPACE_BYTES = 480;
/** More rows would leave the CPU's cache before they are used. */
const PREFETCH_MAX = 128;
const LOCATIONS = new Int32Array(PREFETCH_MAX);
const [BEFORE, AFTER] = [{ ...NO_SUMMARY }, { ...NO_SUMMARY }];

class Keyspace extends HashTable implements KeyspaceTotal, HashSecret, SortableKeyspace {
  /** The owner of this keyspace's entries in the slabs. */
  readonly id: number;
  readonly partition: number;
  readonly name: string;
  readonly high: number;
  readonly low: number;
  keys = 0;
  bytes = 0;
  blocks: SortableKeyspace["blocks"] = undefined;

  constructor(id: number, partition: number, name: string, secret: HashSecret) {
    super();
    this.id = id;
    this.partition = partition;
    this.name = name;
    this.high = secret.high | 0;
    this.low = secret.low | 0;
  }
}

export class MemoryEngine implements Engine {
  readonly #events: EngineEvents;
  readonly #secret: HashSecret;
  readonly #keyspacesById: (Keyspace | undefined)[] = [];
  readonly #freeIds: number[] = [];
  /** The scanner of each partition, which is valid until its set of keyspaces changes. */
  readonly #scanners: Map<number, KeyspaceScanner> = new Map();
  #keyspaces: KeyspaceTotals<Keyspace> = this.#newKeyspaces();
  #order: KeyOrder<Keyspace>;
  /** The ID of a key is the sequence of its entry, so that no key moves behind a running scan. */
  #index: RowIndex<number> = new RowIndex();
  #slabs: RowSlabs;
  #keyspacesCreated = 0;
  #keys = 0;
  #bytes = 0;
  /** Caches the last lookup, because a write of a key usually follows a read of it. */
  #lastKey: Key | undefined = undefined;
  #lastPartition = 0;
  #lastKeyspace: Keyspace | undefined = undefined;
  #lastTable: HashTable | undefined = undefined;
  #lastCell = NO_CELL;
  #lastLocation = NO_LOCATION;
  #lastRow: Uint8Array | undefined = undefined;
  /** The rows of the last `prefetch`, their keyspaces and hashes, and the next one in use. */
  #expected: readonly RowAddress[] = [];
  readonly #expectedKeyspaces: (Keyspace | undefined)[] = [];
  readonly #expectedHashes: Int32Array = new Int32Array(PREFETCH_MAX);
  #expectedCount = 0;
  #expectedAt = 0;
  /** The length of the longest row that each partition has had. */
  readonly #longest: PartitionTable<number> = new PartitionTable();

  /** Completions are reported from inside `write`, so the listener must not reenter the node. */
  constructor(events: EngineEvents, secret: HashSecret, slabBytesMax: number = Infinity) {
    this.#events = events;
    this.#secret = secret;
    this.#order = this.#newOrder();
    this.#slabs = this.#newSlabs(slabBytesMax);
  }

  get(partition: number, key: Key): RowRead {
    const location = this.#locate(partition, key);
    return location === NO_LOCATION ? undefined : (this.#lastRow = this.#slabs.rowAt(location));
  }

  /**
   * Each loop is short and its iterations are independent, so the CPU overlaps their cache misses.
   */
  prefetch(rows: readonly RowAddress[]): void {
    const keyspaces = this.#expectedKeyspaces;
    const hashes = this.#expectedHashes;
    const count = Math.min(rows.length, PREFETCH_MAX);
    for (let i = 0; i < count; i++) {
      const { partition, key } = rows[i]!;
      const keyspace = (keyspaces[i] = this.#keyspaces.find(partition, key));
      if (keyspace !== undefined) hashes[i] = halfSipHash(keyspace, key, keyspace.name.length);
    }
    for (let i = 0; i < count; i++) {
      LOCATIONS[i] = keyspaces[i]?.partOf(hashes[i]!).touch(hashes[i]!) ?? 0;
    }
    for (let i = 0; i < count; i++) {
      const table = keyspaces[i]?.partOf(hashes[i]!);
      const cell = table?.first(hashes[i]!) ?? NO_CELL;
      LOCATIONS[i] = cell === NO_CELL ? NO_LOCATION : table!.valueAt(cell);
    }
    for (let i = 0; i < count; i++) {
      if (LOCATIONS[i] !== NO_LOCATION) LOCATIONS[i] = this.#slabs.touch(LOCATIONS[i]!);
    }
    this.#expected = rows;
    this.#expectedCount = count;
    this.#expectedAt = 0;
  }

  rowLength(partition: number, key: Key): number {
    const longest = this.#longest.get(partition) ?? 0;
    return longest < SMALL_ROW_BYTES ? longest : this.#exactLength(partition, key);
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    const hasSpace = !this.#slabs.isFull || !this.#needsSpace(writes);
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#events.completed(token, hasSpace ? "durable" : "full");
    return hasSpace;
  }

  beginCombined(): boolean {
    return !this.#slabs.isFull;
  }

  endCombined(last: readonly RowWrite[], token: number): void {
    for (const write of last) this.#put(write);
    this.#events.completed(token, "durable");
  }

  flush(): void {
    // Writes complete immediately, so there is nothing to flush.
  }

  scan(partition: number, from: ScanPosition | undefined, limit: number, name?: string): ScanSlice {
    assert(limit > 0, "scan limit must be positive (got {})", limit);
    if (name === undefined) return this.#scanPartition(partition, from, limit);
    if (isOrdered(name)) return scanOrdered(this, partition, from, limit, name);
    const locations: number[] = [];
    const keyspace = this.#keyspaces.get(partition, name);
    const next = keyspace?.walk(Number(from ?? 0), limit, locations) ?? NO_POSITION;
    const entries = locations.map((location) => this.#entryAt(name, location));
    return { entries, next: next === NO_POSITION ? undefined : next };
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    const keyspace = this.#keyspaces.find(partition, from);
    if (keyspace === undefined) return [];
    return this.#order
      .range(keyspace, from, to, isReverse, limit)
      .map((location) => this.#entryAt(keyspace.name, location));
  }

  tree(partition: number): MerkleTree {
    return this.#index.tree(partition);
  }

  hasDamagedRows(): boolean {
    return false;
  }

  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    return scanLeavesInMemory(this, partition, leaves, from, limit);
  }

  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[] {
    return this.#index.scanDue(after, limit, (sequence) => {
      const location = this.#slabs.locationOfSequence(sequence);
      const { name } = this.#keyspacesById[this.#slabs.ownerAt(location)]!;
      return (name + this.#slabs.keyAt(location)) as Key;
    });
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#keyspaces.of(partition);
  }

  stats(): EngineStats {
    return { keys: this.#keys, bytes: this.#bytes };
  }

  /** Counts only live rows, so that a delete frees its bytes at once. */
  get memoryBytes(): number {
    const indexBytes = this.#keys * CELL_BYTES + this.#order.bytes + this.#index.bytes;
    return this.#slabs.bytes + indexBytes + this.heapBytes;
  }

  get heapBytes(): number {
    return this.#keyspaces.size * KEYSPACE_BYTES;
  }

  close(onClosed: () => void): void {
    this.#keyspacesById.length = 0;
    this.#freeIds.length = 0;
    this.#scanners.clear();
    this.#keyspaces = this.#newKeyspaces();
    this.#order = this.#newOrder();
    this.#index = new RowIndex();
    this.#slabs = this.#newSlabs(Infinity);
    this.#keys = 0;
    this.#bytes = 0;
    this.#lastKey = undefined;
    this.#expectedCount = 0;
    onClosed();
  }

  #entryAt(name: string, location: number): RowEntry {
    return { key: (name + this.#slabs.keyAt(location)) as Key, row: this.#slabs.rowAt(location) };
  }

  #scanPartition(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    const keyspaces = this.#keyspaces.of(partition);
    if (keyspaces.size === 0) return { entries: [], next: undefined };
    const scanner =
      this.#scanners.get(partition) ?? new KeyspaceScanner(this, [...keyspaces.keys()]);
    this.#scanners.set(partition, scanner);
    const entries: RowEntry[] = [];
    let next = from;
    do {
      const slice = scanner.scan(partition, next, limit - entries.length);
      for (const entry of slice.entries) entries.push(entry);
      next = slice.next;
    } while (next !== undefined && entries.length < limit);
    return { entries, next };
  }

  /** Returns the location of a key, and leaves the details of the lookup in the cache. */
  #locate(partition: number, key: Key): number {
    if (partition === this.#lastPartition && key === this.#lastKey) return this.#lastLocation;
    const expected = this.#takeExpected(partition, key);
    const keyspace = expected ?? this.#keyspaces.find(partition, key);
    let location = NO_LOCATION;
    if (expected !== undefined) {
      location = this.#probe(expected, key, this.#expectedHashes[this.#expectedAt - 1]!);
    } else if (keyspace !== undefined) {
      location = this.#probe(keyspace, key, halfSipHash(keyspace, key, keyspace.name.length));
    }
    this.#lastKey = key;
    this.#lastRow = undefined;
    this.#lastPartition = partition;
    this.#lastKeyspace = keyspace;
    return (this.#lastLocation = location);
  }

  /** Returns the keyspace of the next prefetched row, if that is this row and has a valid hash. */
  #takeExpected(partition: number, key: Key): Keyspace | undefined {
    const at = this.#expectedAt;
    if (at >= this.#expectedCount) return undefined;
    const row = this.#expected[at]!;
    if (row.partition !== partition || row.key !== key) return undefined;
    this.#expectedAt++;
    const keyspace = this.#expectedKeyspaces[at];
    // A keyspace that has lost its last key is replaced, with another secret.
    return keyspace !== undefined && keyspace.keys > 0 ? keyspace : undefined;
  }

  #exactLength(partition: number, key: Key): number {
    const location = this.#locate(partition, key);
    return location === NO_LOCATION ? 0 : this.#slabs.rowLengthAt(location);
  }

  #probe(keyspace: Keyspace, key: Key, hash: number): number {
    const keyStart = keyspace.name.length;
    const table = keyspace.partOf(hash);
    for (let cell = table.first(hash); cell !== NO_CELL; cell = table.next(hash, cell)) {
      const location = table.valueAt(cell);
      if (!this.#slabs.hasKey(location, key, keyStart)) continue;
      this.#lastTable = table;
      this.#lastCell = cell;
      return location;
    }
    return NO_LOCATION;
  }

  #needsSpace(writes: readonly RowWrite[]): boolean {
    return writes.some(({ partition, key, row, canUseReserve }) => {
      return canUseReserve !== true && (row?.length ?? 0) > this.#exactLength(partition, key);
    });
  }

  #put({ partition, key, row }: RowWrite): void {
    const length = row?.length ?? 0;
    if (length > (this.#longest.get(partition) ?? 0)) this.#longest.set(partition, length);
    const location = this.#locate(partition, key);
    if (location === NO_LOCATION) {
      if (row !== undefined) this.#insert(partition, key, row);
    } else if (row === undefined) this.#remove(this.#lastKeyspace!, key, location);
    else this.#replace(this.#lastKeyspace!, key, location, row);
  }

  #insert(partition: number, key: Key, row: Uint8Array): void {
    const keyspace = this.#keyspaces.add(partition, key, 1, key.length + row.length);
    const keyStart = keyspace.name.length;
    const location = this.#slabs.add(keyspace.id, key, keyStart, row);
    keyspace.add(halfSipHash(keyspace, key, keyStart), location);
    this.#order.add(keyspace, key, location);
    this.#reindex(partition, key, NO_SUMMARY, summaryOf(partition, row), location);
    this.#keys++;
    this.#bytes += key.length + row.length;
    this.#lastKey = undefined;
  }

  #replace(keyspace: Keyspace, key: Key, location: number, row: Uint8Array): void {
    const slabs = this.#slabs;
    const growth = row.length - slabs.rowLengthAt(location);
    keyspace.bytes += growth;
    this.#bytes += growth;
    const { partition } = keyspace;
    const stored = this.#lastRow ?? slabs.rowAt(location);
    const before = summaryOf(partition, stored, DEAD_ENTRIES_MIN, BEFORE);
    const after = summaryOf(partition, row, DEAD_ENTRIES_MIN, AFTER);
    this.#lastRow = undefined;
    if (slabs.overwrite(location, row)) {
      return this.#reindex(partition, key, before, after, location);
    }
    this.#lastLocation = slabs.add(keyspace.id, key, keyspace.name.length, row);
    this.#reindex(partition, key, before, after, location, this.#lastLocation);
    this.#lastTable!.setAt(this.#lastCell, this.#lastLocation);
    this.#order.move(keyspace, key, location, this.#lastLocation);
    slabs.remove(location);
    slabs.compact();
  }

  #remove(keyspace: Keyspace, key: Key, location: number): void {
    const { partition } = keyspace;
    const bytes = key.length + this.#slabs.rowLengthAt(location);
    this.#reindex(partition, key, this.#summaryAt(partition, location), NO_SUMMARY, location);
    this.#lastTable!.removeAt(this.#lastCell);
    if (this.#keyspaces.add(partition, key, -1, -bytes).keys === 0) {
      this.#keyspacesById[keyspace.id] = undefined;
      this.#freeIds.push(keyspace.id);
      this.#scanners.delete(partition);
    }
    this.#order.remove(keyspace, key, location);
    this.#keys--;
    this.#bytes -= bytes;
    this.#lastLocation = NO_LOCATION;
    this.#lastRow = undefined;
    this.#slabs.remove(location);
    this.#slabs.compact();
  }

  #reindex(
    partition: number,
    key: Key,
    before: RowSummary,
    after: RowSummary,
    from: number,
    to: number = from,
  ): void {
    const slabs = this.#slabs;
    this.#index.update(partition, key, before, after, slabs.sequenceAt(from), slabs.sequenceAt(to));
  }

  #summaryAt(partition: number, location: number): RowSummary {
    return isIndexed(partition) ? summaryOf(partition, this.#slabs.rowAt(location)) : NO_SUMMARY;
  }

  #onMoved(keyspace: Keyspace, from: number, to: number): void {
    if (this.#lastLocation === from) this.#lastLocation = to;
    const userKey = this.#slabs.keyAt(to);
    const key = (keyspace.name + userKey) as Key;
    const summary = this.#summaryAt(keyspace.partition, to);
    this.#reindex(keyspace.partition, key, summary, summary, from, to);
    const hash = halfSipHash(keyspace, userKey);
    const table = keyspace.partOf(hash);
    let cell = table.first(hash);
    while (cell !== NO_CELL && table.valueAt(cell) !== from) cell = table.next(hash, cell);
    assert(cell !== NO_CELL, "the entry at location {} is not in the index", from);
    table.setAt(cell, to);
    this.#order.move(keyspace, key, from, to);
  }

  #newOrder(): KeyOrder<Keyspace> {
    const stored: StoredKeys<Keyspace> = {
      handlesOf: (keyspace) => {
        const locations: number[] = [];
        keyspace.walk(0, Infinity, locations);
        return locations;
      },
      // Unlike `+`, a join returns a flat string, which is faster to compare.
      keyOf: ({ name }, location) => [name, this.#slabs.keyAt(location)].join(""),
      isBelow: ({ name }, location, bound) => this.#slabs.isKeyBelow(location, bound, name.length),
      touch: (location) => this.#slabs.touch(location),
      digitAt: (_, location, offset) => this.#slabs.digitAt(location, offset),
    };
    return new KeyOrder(stored, this.#secret);
  }

  #newSlabs(slabBytesMax: number): RowSlabs {
    return new RowSlabs(slabBytesMax, (id, from, to) =>
      this.#onMoved(this.#keyspacesById[id]!, from, to),
    );
  }

  #newKeyspaces(): KeyspaceTotals<Keyspace> {
    return new KeyspaceTotals((partition, name) => {
      const id = this.#freeIds.pop() ?? this.#keyspacesById.length;
      this.#scanners.delete(partition);
      const { high, low } = this.#secret;
      const secret = { high, low: low ^ this.#keyspacesCreated++ };
      return (this.#keyspacesById[id] = new Keyspace(id, partition, name, secret));
    });
  }
}
