/**
 * Manages a node's Merkle trees: which partitions have one, which one is being built, and when each
 * is rebuilt.
 *
 * A tree stays accurate once it is built, because every write is applied to it. It survives a clean
 * shutdown (`snapshot`, `restore`) and is rebuilt from the rows after a crash, so it is never ahead
 * of them. Each tree is also rebuilt periodically while the old one stays in use. A difference
 * between the two indicates corruption or a bug: a `tree-mismatch` event reports it, and the
 * rebuilt tree replaces the old one.
 *
 *     snapshot   version u8 │ fingerprint of the secret u32 │ count
 *                count × (partition │ tree bytes) │ CRC-32C u32
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { Heap } from "../../base/heap.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Key } from "../../model/ring/key.ts";
import type { AntiEntropyEvent } from "./events.ts";
import { type KeyHasher, leafOfHash } from "./key-hasher.ts";
import { MerkleTree } from "./merkle-tree.ts";
import { LEAVES } from "./messages.ts";
import { type DigestRead, type RowScan, isSameDigest } from "./store.ts";
import { CountedTree, type BuildLimits, TreeBuild } from "./tree-build.ts";

export interface PartitionTreesDeps {
  readonly hasher: KeyHasher;
  readonly rows: RowScan;
  readonly random: Random;
  readonly limits: BuildLimits;
  /** A tree is rebuilt after a random time between half of this interval and all of it. */
  readonly rebuildMs: number;
  /** A suspect tree (one that may be inaccurate, see `CountedTree`) is rebuilt after this delay. */
  readonly suspectRebuildMs: number;
  /** A write counts as recent for one to two times this duration. */
  readonly recentMs: number;
  readonly emit: (event: AntiEntropyEvent) => void;
}

interface DueEntry {
  readonly partition: number;
  readonly at: Instant;
}

interface Building {
  readonly build: TreeBuild;
  readonly job: Generator<void, void>;
}

const SNAPSHOT_VERSION = 1;
const CHECKSUM_BYTES = 4;
/** Enough for about 2,000 full trees. The limit keeps shutdown fast. */
const SNAPSHOT_BYTES_MAX: number = 64 * 1024 * 1024;

export class PartitionTrees {
  readonly #deps: PartitionTreesDeps;
  /** Indexed by the second word of the key hash, because the first selects the leaf. */
  readonly #recent: RecentWrites;
  readonly #recentLeaves: RecentWrites;
  readonly #known: Map<number, CountedTree> = new Map();
  /** The next build time of each owned partition. */
  readonly #dueAt: Map<number, Instant> = new Map();
  /** The builds by due time. Entries that no longer match `#dueAt` are skipped. */
  readonly #queue: Heap<DueEntry> = new Heap(isBefore);
  #building: Building | undefined = undefined;

  constructor(deps: PartitionTreesDeps) {
    this.#deps = deps;
    this.#recent = new RecentWrites(deps.recentMs);
    this.#recentLeaves = new RecentWrites(deps.recentMs);
  }

  /** Returns the partition's tree, or undefined if it is not built yet. */
  get(partition: number): MerkleTree | undefined {
    return this.#known.get(partition)?.tree;
  }

  /** Whether the tree is accurate and all of its rows were readable. */
  isFullyReadable(partition: number): boolean {
    const counted = this.#known.get(partition);
    return counted !== undefined && counted.damaged.size === 0 && !counted.isSuspect;
  }

  isRecent(now: Instant, key: Key): boolean {
    return this.#recent.has(now, this.#deps.hasher.of(key).second);
  }

  isLeafRecent(now: Instant, partition: number, leaf: number): boolean {
    return this.#recentLeaves.has(now, partition * LEAVES + leaf);
  }

  /**
   * Applies a write, given the row's digest before and after it. Call this for every write, even if
   * the digest is unchanged, because a scan may miss a written row. A removal is a write that
   * leaves the absent digest.
   */
  onWrite(now: Instant, partition: number, key: Key, before: DigestRead, after: DigestRead): void {
    const hash = this.#deps.hasher.of(key);
    const building = this.#building?.build;
    if (building?.partition === partition) building.onWrite(key, hash, before, after);
    if (isSameDigest(before, after)) return;
    this.#recent.onWrite(now, hash.second);
    this.#recentLeaves.onWrite(now, partition * LEAVES + leafOfHash(hash));
    const known = this.#known.get(partition);
    if (known === undefined) return;
    const wasSuspect = known.isSuspect;
    known.recount(key, hash, before, after);
    if (known.isSuspect && !wasSuspect) this.#setDue(partition, now + this.#deps.suspectRebuildMs);
  }

  /** Sets the partitions that need a tree: those that this node owns together with other nodes. */
  setPartitions(now: Instant, partitions: readonly number[]): void {
    const owned = new Set(partitions);
    for (const partition of [...this.#dueAt.keys()]) {
      if (owned.has(partition)) continue;
      this.#dueAt.delete(partition);
      this.#known.delete(partition);
    }
    const building = this.#building?.build.partition;
    if (building !== undefined && !owned.has(building)) this.#building = undefined;
    for (const partition of partitions) {
      if (this.#dueAt.has(partition)) continue;
      this.#setDue(partition, this.#known.has(partition) ? this.#randomRebuildAt(now) : now);
    }
    for (const partition of this.#known.keys()) {
      if (!owned.has(partition)) this.#known.delete(partition);
    }
  }

  /** Schedules an immediate rebuild, regardless of the tree's age. */
  rebuild(now: Instant, partition: number): void {
    if (this.#dueAt.has(partition)) this.#setDue(partition, now);
  }

  /** When `work` next has something to do. */
  get nextDue(): Instant {
    if (this.#building !== undefined) return Number.NEGATIVE_INFINITY;
    for (let due = this.#queue.peek(); due !== undefined; due = this.#queue.peek()) {
      if (this.#dueAt.get(due.partition) === due.at) return due.at;
      this.#queue.pop();
    }
    return Number.POSITIVE_INFINITY;
  }

  /** Runs one slice of a build, if one is due. Returns the partition if that completes its tree. */
  work(now: Instant): number | undefined {
    if (this.nextDue > now) return undefined;
    this.#building ??= this.#startBuild(this.#queue.pop()!.partition);
    const { build, job } = this.#building;
    if (job.next().done !== true) return undefined;
    this.#building = undefined;
    this.#onBuilt(now, build);
    return build.partition;
  }

  /**
   * Serializes the trees. Trees with unreadable rows or doubtful hashes, and those beyond the size
   * limit, are omitted and will be rebuilt.
   */
  snapshot(): Uint8Array | undefined {
    const trees: (readonly [partition: number, tree: Uint8Array])[] = [];
    let left = SNAPSHOT_BYTES_MAX;
    for (const [partition, { tree }] of this.#known) {
      if (!this.isFullyReadable(partition)) continue;
      const bytes = tree.encode();
      left -= bytes.length;
      if (left < 0) break;
      trees.push([partition, bytes]);
    }
    if (trees.length === 0) return undefined;
    const writer = new ByteWriter();
    writer.u8(SNAPSHOT_VERSION);
    writer.u32(this.#deps.hasher.fingerprint);
    writer.varint(trees.length);
    for (const [partition, tree] of trees) {
      writer.varint(partition);
      writer.blob(tree);
    }
    writer.u32(crc32c(writer.bytes, 0, writer.length, 0));
    return writer.finish();
  }

  /**
   * Loads the trees from a snapshot. The rows must be unchanged since it was taken, so call this
   * only after a clean shutdown, before the first write and before `setPartitions`. Returns false
   * and loads nothing if the snapshot is malformed or was made with another secret.
   */
  restore(bytes: Uint8Array): boolean {
    const trees = this.#decode(bytes);
    if (trees === undefined) return false;
    for (const [partition, tree] of trees) {
      this.#known.set(partition, new CountedTree(this.#deps.hasher, tree));
    }
    this.#deps.emit({ kind: "trees-restored", partitions: trees.size });
    return true;
  }

  #decode(bytes: Uint8Array): Map<number, MerkleTree> | undefined {
    const end = bytes.length - CHECKSUM_BYTES;
    if (end < 0) return undefined;
    if (new ByteReader(bytes, end).u32() !== crc32c(bytes, 0, end, 0)) return undefined;
    const { hasher } = this.#deps;
    const reader = new ByteReader(bytes, 0, end);
    if (reader.u8() !== SNAPSHOT_VERSION || reader.u32() !== hasher.fingerprint) return undefined;
    const trees = new Map<number, MerkleTree>();
    for (let left = reader.varint(); left > 0 && !reader.failed; left--) {
      const partition = reader.varint();
      const tree = MerkleTree.decode(hasher, reader.blob());
      if (tree === undefined) return undefined;
      trees.set(partition, tree);
    }
    return reader.finished ? trees : undefined;
  }

  #startBuild(partition: number): Building {
    const { hasher, rows, limits } = this.#deps;
    const build = new TreeBuild(partition, hasher, rows, limits);
    return { build, job: build.run() };
  }

  #onBuilt(now: Instant, build: TreeBuild): void {
    const { partition, counted, passes } = build;
    const known = this.#known.get(partition);
    const isTrusted = known !== undefined && !known.isSuspect;
    const differing = isTrusted ? known.tree.differingLeaves(counted.tree) : 0;
    this.#known.set(partition, counted);
    const { emit, suspectRebuildMs } = this.#deps;
    emit({ kind: "tree-built", partition, damaged: counted.damaged.size, passes });
    if (differing > 0) emit({ kind: "tree-mismatch", partition, leaves: differing });
    this.#setDue(partition, counted.isSuspect ? now + suspectRebuildMs : this.#nextRebuildAt(now));
  }

  #nextRebuildAt(now: Instant): Instant {
    const half = Math.floor(this.#deps.rebuildMs / 2);
    return now + half + this.#deps.random.integer(half + 1);
  }

  /** A restored tree has an unknown age, so its rebuild may be due at any point in the interval. */
  #randomRebuildAt(now: Instant): Instant {
    const { random, rebuildMs } = this.#deps;
    return now + random.integer(rebuildMs + 1);
  }

  #setDue(partition: number, at: Instant): void {
    this.#dueAt.set(partition, at);
    this.#queue.push({ partition, at });
  }
}

function isBefore(left: DueEntry, right: DueEntry): boolean {
  return left.at !== right.at ? left.at < right.at : left.partition < right.partition;
}

const BITS_LOG2 = 20;
const BIT_MASK: number = (1 << BITS_LOG2) - 1;
const WORDS: number = 1 << (BITS_LOG2 - 5);

/**
 * Tracks the keys or leaves written in the last few seconds. They are probably still
 * replicating, so anti-entropy should not repair them.
 *
 * There are two bitmaps indexed by an ID, one for the current window and one for the previous
 * one, and they rotate every `windowMs`. A key counts as recent for one to two windows. A false
 * positive only defers a key to a later round. Each bitmap takes 128 KiB, regardless of the load.
 */
class RecentWrites {
  readonly #windowMs: number;
  #filling: Uint32Array = new Uint32Array(WORDS);
  #before: Uint32Array = new Uint32Array(WORDS);
  #startedAt = Number.NEGATIVE_INFINITY;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  onWrite(now: Instant, id: number): void {
    this.#rotate(now);
    const bit = id & BIT_MASK;
    this.#filling[bit >>> 5]! |= 1 << (bit & 31);
  }

  has(now: Instant, id: number): boolean {
    this.#rotate(now);
    const bit = id & BIT_MASK;
    return (((this.#filling[bit >>> 5]! | this.#before[bit >>> 5]!) >>> (bit & 31)) & 1) === 1;
  }

  #rotate(now: Instant): void {
    const elapsedMs = now - this.#startedAt;
    if (elapsedMs < this.#windowMs) return;
    const filled = this.#filling;
    this.#filling = this.#before.fill(0);
    const isNextWindow = elapsedMs < this.#windowMs * 2;
    this.#before = isNextWindow ? filled : filled.fill(0);
    this.#startedAt = isNextWindow ? this.#startedAt + this.#windowMs : now;
  }
}
