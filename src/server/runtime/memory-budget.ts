/**
 * The memory budget of a node (`maxMemory`). docs/internals/memory.md explains the shares.
 *
 *     0 %              40 %     50 %        75 %              100 %
 *     │ rows and indexes │ replicas │ buffers │ runtime, garbage │
 *                        ▲          ▲
 *                        │          writes from other nodes are rejected, as on a full disk
 *                        the node is full: it no longer counts toward a write quorum
 *
 * The gap between the two limits lets a node store the writes that other coordinators have already
 * accepted. Writes that add no data are never rejected, so deletes and tombstone GC go on. On a
 * disk engine, only new keys add data.
 */
import { getHeapStatistics } from "node:v8";
import { isReserved } from "../../core/model/buckets/catalogue.ts";
import { PARTITION_COUNT_MAX } from "../../core/model/ring/slot.ts";
import { COPY_MEMORY_SHARE } from "../../core/node/reports/sharding-plan.ts";
import type { MemoryStatus } from "../../core/node/reports/status.ts";
import { isDeadRow } from "../../core/storage/row.ts";
import {
  DAMAGED,
  type Engine,
  INDEX_PARTITION,
  type RowWrite,
  LOG_PARTITION,
} from "../../core/storage/engine.ts";
import { BufferBudget } from "./buffer-budget.ts";

const CLIENT_WRITES_SHARE = 0.4;
const ROWS_SHARE = 0.5;
/** Memory is low from 80 % of full on. It stays low down to 70 %, so small changes do not count. */
const LOW = { from: COPY_MEMORY_SHARE, until: 0.7 };
const JOURNALS_KEPT = { share: 0.02, bytesMax: 8 * 1024 * 1024 };
/** Above this share, the indexes of collections that are not in use are dropped. */
const COLLECTIONS_SHARE = 0.1;
const REPLIES_SHARE = 0.03;
const BUFFERS_SHARE = 0.25;
/** The buffers always have space for this many values of the maximum size. */
const BUFFERED_VALUES_MIN = 4;
/** The partitions from here on hold the node's own state, such as layouts. */
const SYSTEM_PARTITIONS_FROM = 2 * PARTITION_COUNT_MAX;

/** Returns the most memory that stored rows and indexes may take. */
export function rowBytesMaxOf(limitBytes: number): number {
  return Math.floor(limitBytes * ROWS_SHARE);
}

export function replyBytesMaxOf(limitBytes: number): number {
  return Math.floor(limitBytes * REPLIES_SHARE);
}

export function collectionBytesMaxOf(limitBytes: number): number {
  return Math.floor(Math.min(limitBytes, getHeapStatistics().heap_size_limit) * COLLECTIONS_SHARE);
}

/** The memory of the indexes that are outside the engine, and the part of it on the V8 heap. */
interface IndexMemory {
  readonly indexBytes: number;
  readonly indexHeapBytes: number;
}

export class MemoryBudget {
  readonly buffers: BufferBudget = new BufferBudget(0);
  #limitBytes = 0;
  #isLow = false;
  readonly #valueBytesMax: number;
  readonly #heapLimitBytes: number = getHeapStatistics().heap_size_limit;
  readonly #engine: Engine;
  readonly #indexes: () => IndexMemory;

  constructor(
    limitBytes: number,
    valueBytesMax: number,
    engine: Engine,
    indexes: () => IndexMemory = () => ({ indexBytes: 0, indexHeapBytes: 0 }),
  ) {
    this.#indexes = indexes;
    this.#valueBytesMax = valueBytesMax;
    this.#engine = engine;
    this.setLimit(limitBytes);
  }

  setLimit(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    const bufferBytesMin = BUFFERED_VALUES_MIN * this.#valueBytesMax;
    this.buffers.limitBytes = Math.floor(Math.max(limitBytes * BUFFERS_SHARE, bufferBytesMin));
  }

  /** Whether the node no longer counts as a replica with space. */
  get isFull(): boolean {
    return this.#exceeds(CLIENT_WRITES_SHARE);
  }

  /** The size of the further rows that fit, if they are like the present ones. */
  get freeRowBytes(): number {
    if (this.isFull) return 0;
    if (this.#engine.memoryBytes === undefined) return Infinity;
    const usedBytes = Math.max(1, this.#rowBytes());
    const bytesPerUsedByte = Math.max(1, this.#engine.stats().bytes / usedBytes);
    return Math.max(0, this.#limitBytes * CLIENT_WRITES_SHARE - usedBytes) * bytesPerUsedByte;
  }

  /** The size of the recent journal entries that a node keeps even when it is short of space. */
  get journalBytesKept(): number {
    return Math.min(JOURNALS_KEPT.bytesMax, this.#limitBytes * JOURNALS_KEPT.share);
  }

  /** Whether memory is getting low, and removing large rows would help. */
  get isLowOnRowBytes(): boolean {
    const holdsRows = this.#engine.memoryBytes !== undefined && !this.#engine.keepsOnlyKeys;
    return holdsRows && this.#exceeds(CLIENT_WRITES_SHARE * LOW.until);
  }

  /** Returns whether the node is nearly full. The result depends on that of the previous call. */
  checkLow(): boolean {
    this.#isLow = this.#exceeds(CLIENT_WRITES_SHARE * (this.#isLow ? LOW.until : LOW.from));
    return this.#isLow;
  }

  /** Returns whether the engine may store the writes. `isCopy` marks those of a bucket move. */
  allows(writes: readonly RowWrite[], isCopy = false): boolean {
    // Only an index build writes index rows on their own. It must leave space for clients.
    const isIndexBuild = writes[0]?.partition === INDEX_PARTITION;
    const share = isIndexBuild || isCopy ? CLIENT_WRITES_SHARE * COPY_MEMORY_SHARE : ROWS_SHARE;
    return !this.#exceeds(share) || writes.every((write) => this.#isExempt(write));
  }

  status(): MemoryStatus {
    return {
      limitBytes: this.#limitBytes,
      rowBytes: this.#rowBytes(),
      rowBytesMax: Math.floor(this.#limitBytes * CLIENT_WRITES_SHARE),
      bufferBytes: this.buffers.usedBytes,
      bufferBytesMax: this.buffers.limitBytes,
      evictedConnections: this.buffers.evictedCount,
    };
  }

  #rowBytes(): number {
    return (this.#engine.memoryBytes ?? 0) + this.#indexes().indexBytes;
  }

  /** V8 ends the process when its heap is full, so the same share of the heap is a limit too. */
  #exceeds(share: number): boolean {
    const heapBytes = (this.#engine.heapBytes ?? 0) + this.#indexes().indexHeapBytes;
    return (
      (this.#engine.keyLimitShare ?? 0) * ROWS_SHARE >= share ||
      this.#rowBytes() >= this.#limitBytes * share ||
      heapBytes >= this.#heapLimitBytes * share
    );
  }

  #isExempt({ partition, key, row, canUseReserve }: RowWrite): boolean {
    if (row === undefined || canUseReserve === true) return true;
    if (this.#engine.keepsOnlyKeys && this.#engine.get(partition, key) !== undefined) return true;
    // A transaction that only overwrites keys needs its own rows too, whose number is bounded.
    if (this.#engine.keepsOnlyKeys && isReserved(key)) return true;
    // A log entry becomes rows later. Promises and the entries of deletes can use the reserve.
    if (partition === LOG_PARTITION) return false;
    if (partition >= SYSTEM_PARTITIONS_FROM) return partition !== INDEX_PARTITION;
    const before = this.#engine.get(partition, key);
    if (before === DAMAGED || (before !== undefined && row.length <= before.length)) return true;
    // At time 0 no value has expired, so this is true only for a tombstone.
    return partition < PARTITION_COUNT_MAX && isDeadRow(row, 0);
  }
}
