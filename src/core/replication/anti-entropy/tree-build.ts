/**
 * A tree made of the rows, while they are written to. When it is done it is exactly the tree of
 * what is held then.
 *
 * All that a scan promises is: a row that was there before it began and is not written meanwhile
 * comes exactly once. Of a row that is written, or removed, it says nothing: it may come in any
 * version, twice, or not at all. So the first to speak of a key, the scan or a write, counts it,
 * and from then on only writes are believed:
 *
 *     first a row of the scan      + entry of the row          the key is seen
 *     first a write                + entry of what it left     the key is seen
 *     a row of a seen key          nothing
 *     a write to a seen key        − entry before, + entry after
 *
 * Seen keys take memory. When there are too many of them, the upper half of the leaves is given up,
 * with all keys that lie there, and is left to another scan; leaves that are done follow the writes
 * like those of any tree:
 *
 *     leaves   0 ········ from ············ to ·············· 4096
 *                 done         this scan        a later scan
 *
 * So every scan finishes at least one leaf, however much is written, and a partition of n keys
 * takes one to two times n / seenMax scans. Only a single leaf may have more than `seenMax` keys.
 */
import type { SipHash } from "../../base/siphash.ts";
import { ABSENT_DIGEST } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { type CursorSlice, PartitionCursor } from "../../storage/partition-cursor.ts";
import { type KeyHasher, leafOfHash } from "./key-hasher.ts";
import { MerkleTree } from "./merkle-tree.ts";
import { LEAVES } from "./messages.ts";
import type { DigestRead, RowScan } from "./store.ts";

export interface BuildLimits {
  /** Rows of a slice. */
  readonly sliceRows: number;
  /** Keys that are remembered. */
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

  /** How many scans it has begun. */
  get passes(): number {
    return this.#passes;
  }

  /** Yields after every slice. When it ends, the tree is to be used at once. */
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
      // Twice as many as last time: where leaves were full, the next ones may not be.
      this.#to = Math.min(LEAVES, this.#from + width * 2);
      this.#seen.clear();
      if (this.#from < LEAVES) yield;
    }
  }

  onWrite(key: Key, hash: SipHash, before: DigestRead, after: DigestRead): void {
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

  #see(key: Key, hash: SipHash, state: DigestRead): void {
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

/**
 * A tree, and which of its keys are counted as nothing because their rows could not be read.
 *
 * To subtract what a key has added, one must know what that was. The row that is replaced says it,
 * unless it cannot be read:
 *
 *     was unreadable when it was counted       added nothing; its key is remembered
 *     was read then, and has rotted since      added something that nobody knows any more
 *
 * After the second the tree is in doubt: at worst one leaf differs from the other owners' for no
 * reason, which makes them compare the keys of that leaf and find nothing. It is built again.
 */

const DAMAGED_KEYS_MAX = 4096;

export class CountedTree {
  readonly tree: MerkleTree;
  readonly damaged: Set<Key> = new Set();
  isSuspect = false;

  constructor(hasher: KeyHasher, tree: MerkleTree = new MerkleTree(hasher)) {
    this.tree = tree;
  }

  /** A key that was not counted before. */
  count(key: Key, hash: SipHash, state: DigestRead): void {
    if (state === DAMAGED) this.#remember(key);
    else this.tree.updateHashed(hash, ABSENT_DIGEST, state);
  }

  /** A key that was counted as `before`. */
  recount(key: Key, hash: SipHash, before: DigestRead, after: DigestRead): void {
    const wasDamaged = this.damaged.delete(key);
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
