/**
 * Builds a Merkle tree from a partition's rows while writes continue. The finished tree matches the
 * rows at that moment exactly.
 *
 * A scan guarantees only that a row that existed before the scan and is not written during it is
 * returned exactly once. A row that is written or removed may be returned in any version, twice, or
 * not at all. Each key is therefore counted by the scan or a write, whichever reaches it first, and
 * only writes affect it after that:
 *
 *     the scan comes first      + the row's entry                the key is now seen
 *     a write comes first       + the entry after the write      the key is now seen
 *     a scan of a seen key      ignored
 *     a write to a seen key     − entry before, + entry after
 *
 * Seen keys take memory. If there are too many, the build drops the upper half of its leaves, with
 * their keys, and leaves them to a later scan. Completed leaves follow the writes as in any tree:
 *
 *     leaves   0 ········ from ············ to ·············· 4096
 *                 done         this scan        a later scan
 *
 * Every scan thus completes at least one leaf at any write rate, and a partition of n keys takes
 * one to two times n / seenMax scans. `seenMax` is exceeded only if a single leaf has more keys.
 */
import type { ChaskeyHash } from "../../base/chaskey.ts";
import { ABSENT_DIGEST } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { type CursorSlice, PartitionCursor } from "../../storage/partition-cursor.ts";
import { type KeyHasher, leafOfHash } from "./key-hasher.ts";
import { MerkleTree } from "./merkle-tree.ts";
import { LEAVES } from "./messages.ts";
import type { DigestRead, RowScan } from "./store.ts";

export interface BuildLimits {
  /** The number of rows per scan slice. */
  readonly sliceRows: number;
  /** The maximum number of seen keys in memory. */
  readonly seenMax: number;
}

export class TreeBuild {
  readonly partition: number;
  readonly counted: CountedTree;
  readonly #hasher: KeyHasher;
  readonly #rows: RowScan;
  readonly #limits: BuildLimits;
  readonly #seen: Set<Key> = new Set();
  #from = 0;
  #to = LEAVES;
  #passes = 0;

  constructor(partition: number, hasher: KeyHasher, rows: RowScan, limits: BuildLimits) {
    this.partition = partition;
    this.counted = new CountedTree(hasher);
    this.#hasher = hasher;
    this.#rows = rows;
    this.#limits = limits;
  }

  /** The number of scans started so far. */
  get passes(): number {
    return this.#passes;
  }

  /**
   * Yields after each slice. When it returns, the tree must be put to use before the next write.
   */
  *run(): Generator<void, void> {
    while (this.#from < LEAVES) {
      this.#passes++;
      const cursor = new PartitionCursor(this.#rows, this.partition);
      while (!cursor.isDone) {
        this.#onSlice(cursor.read(this.#limits.sliceRows));
        if (!cursor.isDone) yield;
      }
      const width = this.#to - this.#from;
      this.#from = this.#to;
      // Try twice as many leaves next, because they may hold fewer keys than the last ones.
      this.#to = Math.min(LEAVES, this.#from + width * 2);
      this.#seen.clear();
      if (this.#from < LEAVES) yield;
    }
  }

  onWrite(key: Key, hash: ChaskeyHash, before: DigestRead, after: DigestRead): void {
    const leaf = leafOfHash(hash);
    if (leaf >= this.#to) return;
    if (leaf < this.#from || this.#seen.has(key)) {
      this.counted.recount(key, hash, before, after);
    } else {
      this.#see(key, hash, after);
    }
  }

  #onSlice({ entries, damaged }: CursorSlice): void {
    for (const { key, row } of entries) this.#onScanned(key, this.#rows.rowDigest(row));
    for (const key of damaged) this.#onScanned(key, DAMAGED);
  }

  #onScanned(key: Key, state: DigestRead): void {
    const hash = this.#hasher.of(key);
    const leaf = leafOfHash(hash);
    if (leaf < this.#from || leaf >= this.#to || this.#seen.has(key)) return;
    this.#see(key, hash, state);
  }

  #see(key: Key, hash: ChaskeyHash, state: DigestRead): void {
    this.#seen.add(key);
    this.counted.count(key, hash, state);
    while (this.#seen.size > this.#limits.seenMax && this.#to - this.#from > 1) {
      this.#dropUpperHalf();
    }
  }

  #dropUpperHalf(): void {
    const width = Math.ceil((this.#to - this.#from) / 2);
    const { tree, damaged } = this.counted;
    for (let leaf = this.#from + width; leaf < this.#to; leaf++) tree.clear(leaf);
    this.#to = this.#from + width;
    for (const key of this.#seen) if (this.#hasher.leafOf(key) >= this.#to) this.#seen.delete(key);
    for (const key of damaged) if (this.#hasher.leafOf(key) >= this.#to) damaged.delete(key);
  }
}

const DAMAGED_KEYS_MAX = 4096;

/**
 * A tree, together with the keys that contribute nothing to it because their rows are unreadable.
 *
 * Subtracting a key's entry requires its old digest. That comes from the row being replaced, unless
 * the row is unreadable:
 *
 *     already unreadable when counted    it added nothing, and its key is in `damaged`
 *     corrupted after it was counted     it added an entry that is now unknown
 *
 * The second case makes the tree suspect, and it is rebuilt. Until then, one leaf may differ from
 * the other replicas for no reason, which at worst makes them compare that leaf's keys in vain.
 */
export class CountedTree {
  readonly tree: MerkleTree;
  readonly damaged: Set<Key> = new Set();
  isSuspect = false;

  constructor(hasher: KeyHasher, tree: MerkleTree = new MerkleTree(hasher)) {
    this.tree = tree;
  }

  /** Adds a key that was not counted before. */
  count(key: Key, hash: ChaskeyHash, state: DigestRead): void {
    if (state === DAMAGED) this.#remember(key);
    else this.tree.updateHashed(hash, ABSENT_DIGEST, state);
  }

  /** Updates a key that was counted as `before`. */
  recount(key: Key, hash: ChaskeyHash, before: DigestRead, after: DigestRead): void {
    const wasDamaged = this.damaged.size > 0 && this.damaged.delete(key);
    if (before === DAMAGED && !wasDamaged) this.isSuspect = true;
    const counted = before === DAMAGED || wasDamaged ? ABSENT_DIGEST : before;
    if (after === DAMAGED) this.#remember(key);
    this.tree.updateHashed(hash, counted, after === DAMAGED ? ABSENT_DIGEST : after);
  }

  #remember(key: Key): void {
    if (this.damaged.size < DAMAGED_KEYS_MAX) this.damaged.add(key);
    else this.isSuspect = true;
  }
}
