/**
 * Lists the keys and digests of a few Merkle leaves from the engine's index. The listing runs in
 * slices while writes continue. It can miss only rows that are being written, and a round skips
 * those anyway.
 *
 * If there are too many keys, the listing drops the second half of its leaves, repeatedly if
 * needed, and then halves the last leaf. Each key is in one of its leaf's `SHARES_PER_LEAF` shares,
 * and `covered` is the number of shares, counted from the first, that are listed completely. A
 * key's share depends on the round, so that later rounds reach the other keys of a large leaf.
 */
import { Chaskey } from "../../base/hashes/chaskey.ts";
import type { Key } from "../../model/keys/key.ts";
import { DAMAGED, type DigestRead, type ScanPosition } from "../../storage/engine.ts";
import { isAbsentDigest, keyHash, leafOf } from "../../storage/merkle-tree.ts";
import { SHARES_PER_LEAF } from "./messages.ts";
import type { AntiEntropyStore } from "./store.ts";

export class LeafListing {
  readonly partition: number;
  readonly leaves: readonly number[];
  readonly states: Map<Key, DigestRead> = new Map();
  isComplete = false;
  /** Hashes the whole key again, because a client can construct keys with equal key hashes. */
  readonly #shares: Chaskey;
  readonly #rows: Pick<AntiEntropyStore, "scanLeaves">;
  readonly #keysMax: number;
  /** The index of each leaf in `leaves`. */
  readonly #indexes: Map<number, number>;
  #position: ScanPosition | undefined = undefined;
  #covered: number;

  constructor(
    partition: number,
    leaves: readonly number[],
    round: number,
    rows: Pick<AntiEntropyStore, "scanLeaves">,
    keysMax: number,
  ) {
    this.partition = partition;
    this.leaves = leaves;
    this.#shares = new Chaskey([round | 0, 0, 0, 0]);
    this.#rows = rows;
    this.#keysMax = keysMax;
    this.#indexes = new Map(leaves.map((leaf, index) => [leaf, index]));
    this.#covered = leaves.length * SHARES_PER_LEAF;
  }

  get covered(): number {
    return this.#covered;
  }

  hasLeaves(leaves: readonly number[]): boolean {
    if (leaves.length !== this.leaves.length) return false;
    return this.leaves.every((leaf, index) => leaf === leaves[index]);
  }

  /** Lists the next slice, unless the listing is complete. Returns the number of its keys. */
  work(sliceRows: number): number {
    if (this.isComplete) return 0;
    const leaves = this.leaves.slice(0, Math.ceil(this.#covered / SHARES_PER_LEAF));
    const slice = this.#rows.scanLeaves(this.partition, leaves, this.#position, sliceRows);
    this.#position = slice.next;
    this.isComplete = slice.next === undefined;
    for (const { key, digest } of slice.entries) {
      const isAbsent = digest !== DAMAGED && isAbsentDigest(digest);
      if (!isAbsent && this.covers(key, this.#covered)) this.states.set(key, digest);
    }
    while (this.states.size > this.#keysMax && this.#covered > 1) this.#dropUpperHalf();
    return slice.entries.length;
  }

  /** Whether the key belongs to one of the first `covered` shares. */
  covers(key: Key, covered: number): boolean {
    const index = this.#indexes.get(leafOf(keyHash(key)));
    if (index === undefined) return false;
    const share = (this.#shares.ofText(key).first >>> 0) % SHARES_PER_LEAF;
    return index * SHARES_PER_LEAF + share < covered;
  }

  #dropUpperHalf(): void {
    const unit = this.#covered > SHARES_PER_LEAF ? SHARES_PER_LEAF : 1;
    this.#covered = Math.ceil(this.#covered / unit / 2) * unit;
    for (const key of this.states.keys()) {
      if (!this.covers(key, this.#covered)) this.states.delete(key);
    }
  }
}
