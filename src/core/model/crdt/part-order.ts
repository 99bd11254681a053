/** The parts of one data type in name or score order, addressed by rank. */
import type { BTree } from "../../base/b-tree.ts";

export class PartOrder {
  readonly size: number;
  readonly #tree: BTree<unknown>;
  /** The number of bytes that precede the path in a key of the tree. */
  readonly #pathAt: number;
  /** The tree's rank of the first key of this order. */
  readonly #start: number;
  readonly #end: number;
  /** The tree's ranks of the keys that this order skips, ascending. */
  readonly #skipped: readonly number[];

  constructor(
    tree: BTree<unknown>,
    [start, end]: readonly [start: number, end: number],
    pathAt = 0,
    skipped: readonly number[] = [],
  ) {
    this.#tree = tree;
    this.#start = start;
    this.#end = end;
    this.#pathAt = pathAt;
    this.#skipped = skipped;
    this.size = end - start - skipped.length;
  }

  /** Returns the number of parts whose key is below `key`. */
  rank(key: string): number {
    const rank = Math.min(Math.max(this.#tree.rank(key), this.#start), this.#end);
    return rank - this.#start - this.#skipped.filter((each) => each < rank).length;
  }

  pathAt(rank: number): string {
    return this.#tree.at(this.#treeRank(rank))![0].slice(this.#pathAt);
  }

  /** Yields the paths with `from <= rank < to`. */
  *paths(from: number, to: number, isReverse = false): Generator<string> {
    if (from >= to) return;
    const [start, end] = [this.#treeRank(from), this.#treeRank(to - 1) + 1];
    let rank = isReverse ? end - 1 : start;
    const skipped = this.#skipped.length === 0 ? undefined : new Set(this.#skipped);
    for (const [key] of this.#tree.slice(start, end, isReverse)) {
      if (skipped?.has(rank) !== true) yield key.slice(this.#pathAt);
      rank += isReverse ? -1 : 1;
    }
  }

  #treeRank(rank: number): number {
    let at = this.#start + rank;
    for (const each of this.#skipped) if (each <= at) at++;
    return at;
  }
}
