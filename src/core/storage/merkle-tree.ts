/**
 * The Merkle tree of one partition on one replica. Two replicas compare a few hashes instead of all
 * their keys.
 *
 *     root          the sum of the branches
 *     64 branches   each the sum of 64 leaves
 *     4096 leaves   each the sum, modulo 2^64, of its keys' entry hashes
 *
 *     key hash      Chaskey(key)                   the top 12 bits select the leaf
 *     entry hash    Chaskey(key hash ‖ digest)     64 bits
 *
 * The digest covers the version vector and the sibling dots. The key is part of the entry hash, so
 * swapping two records changes the tree. The hashes use no secret, because they are stored with the
 * rows, and a new cluster secret must not invalidate them.
 *
 * Hashes are combined by addition, not XOR, because with XOR a key counted twice would cancel out,
 * and so would two equal changes. Addition is commutative and an old entry can be subtracted, so a
 * write costs the same with ten keys as with ten million. The leaves and the root are stored, and
 * branches are computed on demand.
 *
 * An absent key and a record with an empty context add zero. A tombstone counts like any other
 * record.
 */
import { BRANCHES, LEAVES, LEAVES_PER_BRANCH } from "./merkle-shape.ts";
import { assert } from "../base/assert.ts";
import { Chaskey, type ChaskeyHash } from "../base/hashes/chaskey.ts";
import type { SipHash } from "../base/hashes/siphash.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { Key } from "../model/keys/key.ts";
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";

const LEAF_BITS = 12;

/** The constants are the first digits of pi. They are part of the disk and wire formats. */
const KEYS = new Chaskey([0x243f6a88, 0x85a308d3, 0x13198a2e, 0x03707344]);
const ENTRIES = new Chaskey([0xa4093822, 0x299f31d0, 0x082efa98, 0xec4e6c89]);

export function keyHash(key: Key): ChaskeyHash {
  return KEYS.ofText(key);
}

function entryHash(key: ChaskeyHash, { high, low }: RecordDigest): ChaskeyHash {
  return ENTRIES.ofWords(key.first, key.second, high | 0, low | 0);
}

export function leafOf(hash: ChaskeyHash): number {
  return hash.first >>> (32 - LEAF_BITS);
}

export class MerkleTree {
  readonly leaves: LeafHashes = new LeafHashes();

  /** Replaces the entry of the key with this hash. */
  update(key: ChaskeyHash, before: RecordDigest, after: RecordDigest): void {
    const leaf = leafOf(key);
    if (!isAbsentDigest(before)) {
      const entry = entryHash(key, before);
      this.leaves.subtract(leaf, entry.first, entry.second);
    }
    if (!isAbsentDigest(after)) {
      const entry = entryHash(key, after);
      this.leaves.add(leaf, entry.first, entry.second);
    }
  }

  get root(): SipHash {
    return this.leaves.total;
  }

  /** Returns the high and low half of each branch hash, interleaved. */
  branchHashes(): Uint32Array {
    const hashes = new Uint32Array(BRANCHES * 2);
    for (let branch = 0; branch < BRANCHES; branch++) {
      const sum = { hi: 0, lo: 0 };
      const first = branch * LEAVES_PER_BRANCH;
      for (let leaf = first; leaf < first + LEAVES_PER_BRANCH; leaf++) this.#addLeaf(sum, leaf);
      hashes[branch * 2] = sum.hi;
      hashes[branch * 2 + 1] = sum.lo;
    }
    return hashes;
  }

  /** Returns the high and low half of each leaf hash of these branches, interleaved. */
  leafHashes(branches: readonly number[]): Uint32Array {
    const hashes = new Uint32Array(branches.length * LEAVES_PER_BRANCH * 2);
    let at = 0;
    for (const branch of branches) {
      const first = branch * LEAVES_PER_BRANCH;
      for (let leaf = first; leaf < first + LEAVES_PER_BRANCH; leaf++) {
        hashes[at++] = this.leaves.high(leaf);
        hashes[at++] = this.leaves.low(leaf);
      }
    }
    return hashes;
  }

  copy(): MerkleTree {
    const copy = new MerkleTree();
    for (const leaf of this.leaves.used()) {
      copy.leaves.add(leaf, this.leaves.high(leaf), this.leaves.low(leaf));
    }
    return copy;
  }

  #addLeaf(sum: { hi: number; lo: number }, leaf: number): void {
    const low = this.leaves.low(leaf);
    sum.lo = (sum.lo + low) >>> 0;
    sum.hi = (sum.hi + this.leaves.high(leaf) + (sum.lo < low ? 1 : 0)) >>> 0;
  }
}

export function isAbsentDigest({ high, low }: RecordDigest): boolean {
  return high === 0 && low === 0;
}

/** Returns the carry of a 32-bit addition. A branch would be mispredicted half of the time. */
function carryOf(left: number, right: number): number {
  return ((left & right) | ((left | right) & ~(left + right))) >>> 31;
}

const CELL_WORDS = 3;
const CELLS_MIN = 8;
const CELLS_MAX = 1024;
const NO_WORDS: Uint32Array = new Uint32Array(0);
const NO_CELL = -1;

/**
 * The leaf hashes of one tree, modulo 2^64, each stored as two 32-bit halves.
 *
 * A node has one tree per owned partition, up to about 16,000, and on a large ring most of them are
 * nearly empty. A tree therefore starts without storage, then uses a small open-addressing table,
 * and switches to a dense array of all 4,096 leaves once more than 768 are in use:
 *
 *     sparse   [leaf + 1 | high | low] × 8, 16, … 1024    the cell is leaf mod size, because
 *                                                         leaf numbers are already hashes
 *     dense    [high | low] × 4096
 *
 * A leaf keeps its cell even if its hash returns to zero.
 */
export class LeafHashes {
  #words: Uint32Array = NO_WORDS;
  /** The size of the sparse table, or zero if the tree is empty or dense. */
  #cells = 0;
  #used = 0;
  #isFull = false;
  /** The halves of the total are signed, so that V8 does not box them. */
  #totalHigh = 0;
  #totalLow = 0;

  /** The sum of all leaves. It is updated incrementally, so comparing two equal trees is O(1). */
  get total(): SipHash {
    return { hi: this.#totalHigh >>> 0, lo: this.#totalLow >>> 0 };
  }

  get bytes(): number {
    return this.#words.byteLength;
  }

  high(leaf: number): number {
    const at = this.#find(leaf);
    return at === NO_CELL ? 0 : this.#words[at]!;
  }

  low(leaf: number): number {
    const at = this.#find(leaf);
    return at === NO_CELL ? 0 : this.#words[at + 1]!;
  }

  /** The halves may be signed or unsigned. */
  add(leaf: number, high: number, low: number): void {
    const at = this.#index(leaf);
    const words = this.#words;
    words[at] = words[at]! + high + carryOf(words[at + 1]!, low);
    words[at + 1] = words[at + 1]! + low;
    this.#totalHigh = (this.#totalHigh + high + carryOf(this.#totalLow, low)) | 0;
    this.#totalLow = (this.#totalLow + low) | 0;
  }

  subtract(leaf: number, high: number, low: number): void {
    this.add(leaf, (~high + (low === 0 ? 1 : 0)) | 0, -low | 0);
  }

  set(leaf: number, high: number, low: number): void {
    this.subtract(leaf, this.high(leaf), this.low(leaf));
    this.add(leaf, high, low);
  }

  /** Returns the leaves whose hash is not zero. */
  used(): number[] {
    const words = this.#words;
    const leaves: number[] = [];
    const width = this.#isFull ? 2 : CELL_WORDS;
    for (let end = width; end <= words.length; end += width) {
      if (words[end - 2] === 0 && words[end - 1] === 0) continue;
      leaves.push(this.#isFull ? end / 2 - 1 : words[end - width]! - 1);
    }
    return leaves;
  }

  *save(): SavedArrays {
    yield saveNumbers(this.#cells, this.#used, this.#totalHigh, this.#totalLow);
    yield* saveArray(this.#words);
  }

  *load(): SavedArrays {
    const { cells, used, high, low } = yield* loadNumbers("cells", "used", "high", "low");
    [this.#cells, this.#used, this.#totalHigh, this.#totalLow] = [cells, used, high, low];
    this.#words = yield* loadArray(Uint32Array);
    this.#isFull = cells === 0 && used > 0;
  }

  /** Returns the offset of a leaf's hash in `#words`, or `NO_CELL`. */
  #find(leaf: number): number {
    if (this.#isFull) return leaf * 2;
    if (this.#cells === 0) return NO_CELL;
    const cell = this.#probe(leaf);
    return this.#words[cell] === 0 ? NO_CELL : cell + 1;
  }

  #index(leaf: number): number {
    assert(leaf >= 0 && leaf < LEAVES, "leaf {} is out of range for {} leaves", leaf, LEAVES);
    const found = this.#find(leaf);
    if (found !== NO_CELL) return found;
    if (this.#used >= this.#cells * (3 / 4)) this.#grow();
    if (this.#isFull) return leaf * 2;
    const cell = this.#probe(leaf);
    this.#words[cell] = leaf + 1;
    this.#used++;
    return cell + 1;
  }

  /** Returns the offset of the leaf's cell, or of the free cell in which to insert it. */
  #probe(leaf: number): number {
    const mask = this.#cells - 1;
    for (let cell = leaf & mask; ; cell = (cell + 1) & mask) {
      const name = this.#words[cell * CELL_WORDS]!;
      if (name === leaf + 1 || name === 0) return cell * CELL_WORDS;
    }
  }

  #grow(): void {
    const before = this.#words;
    this.#isFull = this.#cells === CELLS_MAX;
    this.#cells = this.#isFull ? 0 : Math.max(CELLS_MIN, this.#cells * 2);
    this.#words = new Uint32Array(this.#isFull ? LEAVES * 2 : this.#cells * CELL_WORDS);
    for (let old = 0; old < before.length; old += CELL_WORDS) {
      const name = before[old]!;
      if (name === 0) continue;
      const cell = this.#isFull ? (name - 1) * 2 : this.#probe(name - 1);
      if (!this.#isFull) this.#words[cell] = name;
      const at = this.#isFull ? cell : cell + 1;
      this.#words[at] = before[old + 1]!;
      this.#words[at + 1] = before[old + 2]!;
    }
  }
}
