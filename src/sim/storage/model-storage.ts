/** Fast model storage for a simulated node. It keeps the rows and the identity in memory. */
import { assert } from "../../core/base/assert.ts";
import type { Random } from "../../core/base/random.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import type { MerkleTree } from "../../core/storage/merkle-tree.ts";
import { NOT_CACHED, RowCache } from "../../core/storage/row-cache.ts";
import type {
  DueRow,
  LeafSlice,
  EngineStats,
  RangeRow,
  RowEntry,
  RowRead,
  RowWrite,
  ScanPosition,
  ScanSlice,
} from "../../core/storage/engine.ts";
import { ModelIdentity, type RestartKind } from "./model-identity.ts";
import type {
  BootMode,
  SimulatedStorage,
  StorageEvents,
  StorageFaults,
} from "./simulated-storage.ts";
import {
  type DiskOptions,
  type DiskQueue,
  type RowsCopy,
  FAST_DISK,
  SIMULATED_CACHE_BYTES,
  SimulatedEngine,
} from "./simulated-engine.ts";

/** A disk queue that can also schedule arbitrary callbacks. */
export interface ModelQueue extends DiskQueue {
  later(delayMs: number, action: () => void): void;
}

export interface ModelStorageDeps {
  readonly random: Random;
  readonly disk: DiskOptions;
  readonly leaseBlock: number;
  readonly deadEntriesMin: number;
  readonly queue: ModelQueue;
  readonly events: StorageEvents;
}

export class ModelStorage implements SimulatedStorage, StorageFaults {
  readonly #engine: SimulatedEngine;
  readonly #identity: ModelIdentity;
  readonly #queue: ModelQueue;
  readonly #events: StorageEvents;
  readonly #readRandom: Random;
  #cache: RowCache = this.#newCache();
  #stoppedCleanly = false;
  /** Incremented when the process ends, which cancels its pending lease extension. */
  #bootId = 0;
  #isLeasing = false;
  #isVerified = true;
  /** The disk options from before `slow` was called. */
  #baseDisk: DiskOptions | undefined = undefined;
  /** Empty until the first backup. */
  #backup: RowsCopy = new Map();

  constructor({ random, disk, leaseBlock, deadEntriesMin, queue, events }: ModelStorageDeps) {
    this.#readRandom = random.fork("reads");
    this.#identity = new ModelIdentity(random.fork("identity"), leaseBlock);
    this.#engine = new SimulatedEngine(random.fork("disk"), disk, queue, deadEntriesMin);
    this.#queue = queue;
    this.#events = events;
  }

  get faults(): StorageFaults {
    return this;
  }

  get generation(): number {
    return this.#identity.generation;
  }

  get storedIdentity(): undefined {
    return undefined;
  }

  get isStarting(): boolean {
    return false;
  }

  open(boot: BootMode): void {
    const identity = this.#identity;
    const restart = this.#restartOf(boot);
    if (restart !== undefined) identity.onRestart(restart);
    if (restart === "lost" || restart === "new-identity") {
      this.#engine.wipe();
      this.#isVerified = true;
    }
    if (restart === "restored" || restart === "copied") {
      this.#engine.restore(this.#backup);
      this.#isVerified = false;
    }
    this.#engine.scrub();
    const generation = ++identity.generation;
    this.#stoppedCleanly = false;
    const { actor, lease: epochs } = identity;
    this.#events.opened({ actor, generation, epochs, isVerified: this.#isVerified, restart });
  }

  get isFull(): boolean {
    return this.#engine.isFull;
  }

  get(partition: number, key: Key): RowRead {
    const cached = this.#cache.get(partition, key);
    if (cached !== NOT_CACHED) return cached;
    const row = this.#engine.get(partition, key);
    if (row === DAMAGED) this.#engine.notice(partition, key);
    return row;
  }

  get isSlow(): boolean {
    return this.#engine.disk.readMsMean > 0;
  }

  /** The disk returns the row as it is at the start of the load. */
  loadRow(partition: number, key: Key, token: number | undefined): boolean {
    if (!this.isSlow) return false;
    const cache = this.#cache;
    return cache.load(partition, key, token, (load) => {
      const row = this.#engine.get(partition, key);
      this.#queue.later(this.#readRandom.exponential(this.#engine.disk.readMsMean), () => {
        if (cache === this.#cache) cache.finishLoad(load, row);
      });
    });
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    for (const { key } of writes) this.#cache.onWrite(key);
    this.#engine.write(writes, token);
    return this.#engine.hasSpaceFor(writes);
  }

  beginCombined(): boolean {
    return this.#engine.beginCombined();
  }

  endCombined(last: readonly RowWrite[], token: number): void {
    for (const { key } of last) this.#cache.onWrite(key);
    this.#engine.endCombined(last, token);
  }

  onDue(write: number): void {
    const { token, answer } = this.#engine.completeWrite(write);
    this.#events.completed(token, answer);
  }

  endInput(): void {
    if (!this.#identity.isLeaseLow || this.#isLeasing) return;
    this.#isLeasing = true;
    const bootId = this.#bootId;
    this.#queue.later(this.#engine.syncMs(), () => {
      if (bootId !== this.#bootId) return;
      this.#isLeasing = false;
      this.#identity.extendLease();
    });
  }

  onEvent(): void {
    // The lease tracks its own position.
  }

  onSuperseded(): void {
    // Model generations never decrease, so there is nothing to correct.
  }

  markVerified(callback: (isDurable: boolean) => void): void {
    this.#isVerified = true;
    callback(true);
  }

  crash(): void {
    this.#engine.crash();
    this.#end(false);
  }

  close(isClean: boolean): void {
    this.#engine.completeAll();
    this.#end(isClean);
  }

  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    return this.#engine.scan(partition, from, limit, keyspace);
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    return this.#engine.range(partition, from, to, isReverse, limit);
  }

  tree(partition: number): MerkleTree {
    return this.#engine.tree(partition);
  }

  hasDamagedRows(partition: number, bucket?: string): boolean {
    return this.#engine.hasDamagedRows(partition, bucket);
  }

  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    return this.#engine.scanLeaves(partition, leaves, from, limit);
  }

  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[] {
    return this.#engine.scanDue(after, limit);
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#engine.keyspaces(partition);
  }

  visible(partition: number, key: Key): RowRead {
    return this.#engine.get(partition, key);
  }

  durable(partition: number, key: Key): RowRead {
    return this.#engine.durable(partition, key);
  }

  rows(): Iterable<RowEntry> {
    return this.#engine.rows();
  }

  slow(syncMs: number): void {
    this.#baseDisk ??= this.#engine.disk;
    this.#engine.disk = { ...this.#baseDisk, syncMs };
  }

  resetSpeed(): void {
    if (this.#baseDisk === undefined) return;
    this.#engine.disk = this.#baseDisk;
    this.#baseDisk = undefined;
  }

  fill(): void {
    this.#engine.isFull = true;
  }

  free(): void {
    this.#engine.isFull = false;
  }

  damage(partition: number, key: Key): boolean {
    this.#cache.onWrite(key);
    return this.#engine.damage(partition, key);
  }

  injectCorruption(): boolean {
    return false;
  }

  backUp(): void {
    this.#backup = this.#engine.copy();
  }

  disableFaults(): void {
    this.#engine.disk = FAST_DISK;
  }

  #restartOf(boot: BootMode): RestartKind | undefined {
    assert(
      boot !== "clean" || this.#stoppedCleanly,
      "cannot restart as clean: the node did not stop cleanly",
    );
    if (boot === "default") return this.#stoppedCleanly ? "clean" : "unclean";
    return boot === "first" ? undefined : boot;
  }

  #newCache(): RowCache {
    return new RowCache(SIMULATED_CACHE_BYTES, (token) => this.#events.loaded(token));
  }

  #end(isClean: boolean): void {
    this.#cache = this.#newCache();
    this.#stoppedCleanly = isClean;
    this.#bootId++;
    this.#isLeasing = false;
  }
}
