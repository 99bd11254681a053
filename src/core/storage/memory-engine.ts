/**
 * A storage engine without a disk, for caches and tests. A restart loses all rows, so a node on
 * this engine takes a new identity at every boot.
 *
 * Rows are copied into slabs. A map assigns an ID to each key, and an array holds the location of
 * each ID's row. The garbage collector sees only one small integer per row; allocating an object
 * per write would cost more than the rest of the write. Overwriting a row does not modify the map.
 *
 *     keyIds      plain key → ID                        ordered keys are in `KeyspaceIndex`
 *     scanKeys    position in the partition → key       a scan iterates over positions
 *     locations   ID → (slab number · 2^15 + offset / 8)
 *     slab        [row length u32 | ID u32 | row] …     entries start at multiples of 8
 *
 * The IDs and positions of removed keys are reused, and those of other keys never change. A scan
 * therefore visits each key that exists throughout it exactly once.
 *
 * A slab is append-only, so a row returned to a caller never changes. Most slabs empty by
 * themselves as their rows are overwritten. When the slabs take more than three times the live
 * bytes, the live rows of slabs that are less than a quarter full are copied to the current slab.
 * This is checked when a slab fills up or a row is removed, and limits memory to about four times
 * the size of the rows. Above `slabBytesMax`, fuller slabs are copied too.
 */
import { assert } from "../base/assert.ts";
import { isOrdered, type Key } from "../model/ring/key.ts";
import type {
  Engine,
  EngineEvents,
  EngineStats,
  RangeRow,
  RowEntry,
  RowRead,
  RowWrite,
  ScanPosition,
  ScanSlice,
} from "./engine.ts";
import { KeyspaceIndex } from "./keyspace-index.ts";
import { scanOrdered } from "./ordered-keys.ts";

const SLAB_BYTES = 256 * 1024;
const SLAB_UNITS = 2 ** 15;
const UNIT_LOG2 = 3;
const HEADER_BYTES = 8;
/** An entry of at least this size gets its own slab of exactly that size. */
const LARGE_ENTRY_BYTES = 16 * 1024;
/** Compaction starts when the slabs take more than this multiple of the live bytes. */
const SPACE_AMPLIFICATION_MAX = 3;
/** A slab is a candidate for compaction when less than this share of it is live. */
const SPARSE_SHARE = 1 / 4;
/** Above `slabBytesMax`, a slab is compacted when less than this share of it is live. */
const TIGHT_SHARE = 0.8;
/** The approximate heap size of a key's string header, map entry and array elements. */
const KEY_OVERHEAD_BYTES = 96;
const NONE = -1;

interface Partition {
  readonly keyIds: Map<Key, number>;
  readonly scanKeys: (Key | undefined)[];
  readonly freePositions: number[];
}

interface Slab {
  readonly number: number;
  readonly bytes: Uint8Array;
  /** A 32-bit view of `bytes`, for the entry headers. */
  readonly words: Uint32Array;
  used: number;
  live: number;
  isSparse: boolean;
}

export class MemoryEngine implements Engine {
  readonly #partitions: (Partition | undefined)[] = [];
  /** Row locations by key ID, or `NONE` for a free ID. */
  readonly #locations: number[] = [];
  /** Scan positions by key ID. */
  readonly #positions: number[] = [];
  readonly #freeKeyIds: number[] = [];
  readonly #slabs: (Slab | undefined)[] = [];
  readonly #freeSlabs: number[] = [];
  /** Candidates for compaction, in the order in which they became sparse. */
  readonly #sparse: Set<Slab> = new Set();
  readonly #events: EngineEvents;
  readonly #slabBytesMax: number;
  #keyspaces: KeyspaceIndex = new KeyspaceIndex();
  #current: Slab;
  /** The slab that `#compactToLimit` examined last. */
  #cursor = 0;
  #heapBytes = 0;
  #isCompacting = false;
  #slabBytes = 0;
  #liveBytes = 0;
  #bytes = 0;
  /** Caches the last lookup, because a write of a key usually follows a read of it. */
  #lastKey: Key | undefined = undefined;
  #lastPartition = NONE;
  #lastKeyId = NONE;

  /** Completions are reported from inside `write`, so the listener must not reenter the node. */
  constructor(events: EngineEvents, slabBytesMax: number = Infinity) {
    this.#slabBytesMax = slabBytesMax;
    this.#events = events;
    this.#current = this.#newSlab(SLAB_BYTES);
  }

  get(partition: number, key: Key): RowRead {
    const number = this.#keyIdOf(partition, key);
    return number === NONE ? undefined : this.#rowAt(this.#locations[number]!);
  }

  write(writes: readonly RowWrite[], token: number): void {
    for (const write of writes) this.#put(write);
    this.#events.completed(token, "durable");
  }

  flush(): void {
    // Writes complete immediately, so there is nothing to flush.
  }

  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    assert(limit > 0, "scan limit must be positive (got {})", limit);
    if (keyspace !== undefined) return this.#scanKeyspace(partition, from, limit, keyspace);
    const entries: RowEntry[] = [];
    const scanKeys = this.#partitions[partition]?.scanKeys ?? [];
    let position = Number(from ?? 0);
    for (; position < scanKeys.length && entries.length < limit; position++) {
      const key = scanKeys[position];
      if (key === undefined) continue;
      const number = this.#keyIdOf(partition, key);
      entries.push({ key, row: this.#rowAt(this.#locations[number]!) });
    }
    return { entries, next: position < scanKeys.length ? position : undefined };
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    return this.#keyspaces.ordered
      .range(partition, from, to, isReverse, limit)
      .map(([key, number]) => ({ key, row: this.#rowAt(this.#locations[number]!) }));
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#keyspaces.stats(partition);
  }

  stats(): EngineStats {
    return { keys: this.#locations.length - this.#freeKeyIds.length, bytes: this.#bytes };
  }

  /** Counts only live rows, so that a delete frees its bytes at once. */
  get memoryBytes(): number {
    return this.#liveBytes + this.heapBytes;
  }

  get heapBytes(): number {
    return this.#heapBytes + this.#keyspaces.heapBytes;
  }

  rowLength(partition: number, key: Key): number {
    const number = this.#keyIdOf(partition, key);
    return number === NONE ? 0 : this.#rowLengthAt(this.#locations[number]!);
  }

  close(onClosed: () => void): void {
    this.#partitions.length = 0;
    this.#locations.length = 0;
    this.#positions.length = 0;
    this.#freeKeyIds.length = 0;
    this.#slabs.length = 0;
    this.#freeSlabs.length = 0;
    this.#sparse.clear();
    this.#keyspaces = new KeyspaceIndex();
    this.#lastKey = undefined;
    this.#slabBytes = 0;
    this.#liveBytes = 0;
    this.#bytes = 0;
    this.#heapBytes = 0;
    this.#current = this.#newSlab(SLAB_BYTES);
    onClosed();
  }

  #scanKeyspace(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace: string,
  ): ScanSlice {
    if (isOrdered(keyspace)) return scanOrdered(this, partition, from, limit, keyspace);
    const numbers: number[] = [];
    const next = this.#keyspaces.walk(partition, keyspace, Number(from ?? 0), limit, numbers);
    const entries = numbers.map((number) => ({
      key: this.#partitions[partition]!.scanKeys[this.#positions[number]!]!,
      row: this.#rowAt(this.#locations[number]!),
    }));
    return { entries, next };
  }

  #keyIdOf(partition: number, key: Key): number {
    if (key !== this.#lastKey || partition !== this.#lastPartition) {
      this.#lastKey = key;
      this.#lastPartition = partition;
      this.#lastKeyId =
        this.#partitions[partition]?.keyIds.get(key) ??
        this.#keyspaces.ordered.get(partition, key) ??
        NONE;
    }
    return this.#lastKeyId;
  }

  #put({ partition, key, row }: RowWrite): void {
    const number = this.#keyIdOf(partition, key);
    if (row === undefined) {
      if (number !== NONE) this.#remove(partition, key, number);
      return;
    }
    if (number === NONE) return this.#insert(partition, key, row);
    const location = this.#append(number, row);
    // Read the old location only now, because the append may have moved the old row.
    const before = this.#locations[number]!;
    this.#locations[number] = location;
    this.#addBytes(partition, key, row.length - this.#rowLengthAt(before));
    this.#release(before);
  }

  #insert(partition: number, key: Key, row: Uint8Array): void {
    const { keyIds, scanKeys, freePositions } = (this.#partitions[partition] ??= emptyPartition());
    const isNewNumber = this.#freeKeyIds.length === 0;
    const number = isNewNumber ? this.#locations.length : this.#freeKeyIds.pop()!;
    // The append may trigger compaction, so every ID needs an entry in `#locations` first.
    if (isNewNumber) this.#locations.push(NONE);
    this.#locations[number] = this.#append(number, row);
    const position = freePositions.length === 0 ? scanKeys.push(key) - 1 : freePositions.pop()!;
    scanKeys[position] = key;
    this.#positions[number] = position;
    if (!isOrdered(key)) keyIds.set(key, number);
    this.#keyspaces.add(partition, key, number);
    this.#lastKeyId = number;
    this.#addBytes(partition, key, key.length + row.length);
    this.#heapBytes += key.length + KEY_OVERHEAD_BYTES;
  }

  #remove(partition: number, key: Key, number: number): void {
    const { keyIds, scanKeys, freePositions } = this.#partitions[partition]!;
    const position = this.#positions[number]!;
    const location = this.#locations[number]!;
    keyIds.delete(key);
    scanKeys[position] = undefined;
    freePositions.push(position);
    if (freePositions.length === scanKeys.length) this.#partitions[partition] = undefined;
    this.#locations[number] = NONE;
    this.#freeKeyIds.push(number);
    this.#lastKeyId = NONE;
    this.#heapBytes -= key.length + KEY_OVERHEAD_BYTES;
    this.#addBytes(partition, key, -key.length - this.#rowLengthAt(location));
    this.#keyspaces.remove(partition, key, number);
    this.#release(location);
    this.#compactSparseSlabs();
  }

  #addBytes(partition: number, key: Key, bytes: number): void {
    this.#bytes += bytes;
    this.#keyspaces.resize(partition, key, bytes);
  }

  /** Copies a row into a slab and returns its location. */
  #append(number: number, row: Uint8Array): number {
    const size = entryBytes(row.length);
    const slab = size >= LARGE_ENTRY_BYTES ? this.#newSlab(size) : this.#slabFor(size);
    const start = slab.used;
    slab.words[start >> 2] = row.length;
    slab.words[(start >> 2) + 1] = number;
    slab.bytes.set(row, start + HEADER_BYTES);
    slab.used += size;
    slab.live += size;
    this.#liveBytes += size;
    return locationOf(slab.number, start);
  }

  #slabFor(size: number): Slab {
    if (this.#current.used + size <= SLAB_BYTES) return this.#current;
    const filled = this.#current;
    this.#current = this.#newSlab(SLAB_BYTES);
    this.#onShrunk(filled);
    this.#compactSparseSlabs();
    // Compaction may have filled the new slab.
    return this.#slabFor(size);
  }

  #newSlab(size: number): Slab {
    const number = this.#freeSlabs.pop() ?? this.#slabs.length;
    const bytes = new Uint8Array(size);
    const words = new Uint32Array(bytes.buffer);
    const slab: Slab = { number, bytes, words, used: 0, live: 0, isSparse: false };
    this.#slabs[number] = slab;
    this.#slabBytes += size;
    return slab;
  }

  #release(location: number): void {
    const slab = this.#slabs[slabOf(location)]!;
    const size = entryBytes(slab.words[startOf(location) >> 2]!);
    slab.live -= size;
    this.#liveBytes -= size;
    if (slab !== this.#current) this.#onShrunk(slab);
  }

  #onShrunk(slab: Slab): void {
    if (slab.live === 0) {
      this.#slabs[slab.number] = undefined;
      this.#sparse.delete(slab);
      this.#freeSlabs.push(slab.number);
      this.#slabBytes -= slab.bytes.length;
    } else if (!slab.isSparse && slab.live < slab.bytes.length * SPARSE_SHARE) {
      slab.isSparse = true;
      this.#sparse.add(slab);
    }
  }

  /** Starts with the slab that has been sparse longest, which has had the most time to empty. */
  #compactSparseSlabs(): void {
    // Copying rows may fill a slab, which calls this method again.
    if (this.#isCompacting) return;
    this.#isCompacting = true;
    for (const slab of this.#sparse) {
      if (this.#slabBytes <= this.#liveBytes * SPACE_AMPLIFICATION_MAX) break;
      this.#compactSlab(slab);
    }
    this.#compactToLimit();
    this.#isCompacting = false;
  }

  /** A third of unused space is tolerated, so a slab below `TIGHT_SHARE` is never far away. */
  #compactToLimit(): void {
    for (let left = this.#slabs.length; left > 0; left--) {
      if (this.#slabBytes <= Math.max(this.#slabBytesMax, (this.#liveBytes * 4) / 3)) return;
      this.#cursor = (this.#cursor + 1) % this.#slabs.length;
      const slab = this.#slabs[this.#cursor];
      if (slab === undefined || slab === this.#current) continue;
      if (slab.live < slab.bytes.length * TIGHT_SHARE) this.#compactSlab(slab);
    }
  }

  #compactSlab(slab: Slab): void {
    for (let start = 0; start < slab.used && slab.live > 0;) {
      const rowLength = slab.words[start >> 2]!;
      const number = slab.words[(start >> 2) + 1]!;
      const location = locationOf(slab.number, start);
      if (this.#locations[number] === location) {
        const rowStart = start + HEADER_BYTES;
        const row = slab.bytes.subarray(rowStart, rowStart + rowLength);
        this.#locations[number] = this.#append(number, row);
        this.#release(location);
      }
      start += entryBytes(rowLength);
    }
  }

  #rowAt(location: number): Uint8Array {
    const slab = this.#slabs[slabOf(location)]!;
    const start = startOf(location);
    const rowStart = start + HEADER_BYTES;
    return slab.bytes.subarray(rowStart, rowStart + slab.words[start >> 2]!);
  }

  #rowLengthAt(location: number): number {
    return this.#slabs[slabOf(location)]!.words[startOf(location) >> 2]!;
  }
}

function emptyPartition(): Partition {
  return { keyIds: new Map(), scanKeys: [], freePositions: [] };
}

/**
 * Uses arithmetic instead of bit operations, because a location exceeds 31 bits at 65,536 slabs.
 */
function locationOf(slab: number, start: number): number {
  return slab * SLAB_UNITS + (start >> UNIT_LOG2);
}

function slabOf(location: number): number {
  return Math.floor(location / SLAB_UNITS);
}

/** Returns the offset of an entry in its slab. */
function startOf(location: number): number {
  return (location % SLAB_UNITS) << UNIT_LOG2;
}

/** Returns the size of an entry, including its header and alignment padding. */
function entryBytes(rowLength: number): number {
  return ((HEADER_BYTES + rowLength + 7) >> UNIT_LOG2) << UNIT_LOG2;
}
