/**
 * The parts of one data type in name or score order, addressed by rank. The order reads a range of
 * an index's tree, and keeps its own additions and deletions apart, so that the tree never changes.
 */
import { BTree } from "../../base/b-tree.ts";

/** The keys of a tree that are deleted, and those that it lacks, with their stored ranks. */
interface Edits {
  readonly deleted: BTree<number>;
  readonly added: BTree<number>;
}

export class PartOrder {
  readonly #tree: BTree<unknown>;
  /** The tree's rank of the first key of this order, and of the first key beyond it. */
  readonly #start: number;
  readonly #end: number;
  /** The number of bytes that precede the path in a key of the tree. */
  readonly #pathAt: number;
  #sorted: Edits | undefined = undefined;
  /** The edits since the last read. Those of a series of appends are never sorted. */
  #unsorted: { readonly key: string; readonly isAdded: boolean }[] = [];
  #growth = 0;

  constructor(tree: BTree<unknown>, start: number, end: number, pathAt = 0) {
    this.#tree = tree;
    this.#start = start;
    this.#end = end;
    this.#pathAt = pathAt;
  }

  get size(): number {
    return this.#end - this.#start + this.#growth;
  }

  /** Adds a key that the order does not have. */
  add(key: string): void {
    this.#growth++;
    this.#unsorted.push({ key, isAdded: true });
  }

  /** Deletes a key that the order has. */
  delete(key: string): void {
    this.#growth--;
    this.#unsorted.push({ key, isAdded: false });
  }

  /** Returns the number of parts whose key is below `key`. */
  rank(key: string): number {
    const edits = this.#edits;
    return this.#storedRank(key) + (edits ? edits.added.rank(key) - edits.deleted.rank(key) : 0);
  }

  pathAt(rank: number): string {
    return this.#keyAt(rank).slice(this.#pathAt);
  }

  /** Yields the paths with `from <= rank < to`. The order must not change meanwhile. */
  *paths(from: number, to: number, isReverse = false): Generator<string> {
    if (this.#edits !== undefined) {
      for (let i = 0; i < to - from; i++) yield this.pathAt(isReverse ? to - 1 - i : from + i);
      return;
    }
    for (const [key] of this.#tree.slice(this.#start + from, this.#start + to, isReverse)) {
      yield key.slice(this.#pathAt);
    }
  }

  get #edits(): Edits | undefined {
    if (this.#unsorted.length === 0) return this.#sorted;
    const { deleted, added } = (this.#sorted ??= { deleted: new BTree(), added: new BTree() });
    for (const { key, isAdded } of this.#unsorted) {
      const isUndone = (isAdded ? deleted : added).delete(key);
      if (!isUndone) (isAdded ? added : deleted).set(key, this.#storedRank(key));
    }
    this.#unsorted = [];
    return this.#sorted;
  }

  #storedRank(key: string): number {
    return Math.min(Math.max(this.#tree.rank(key), this.#start), this.#end) - this.#start;
  }

  #keyAt(rank: number): string {
    if (this.#edits === undefined) return this.#tree.at(this.#start + rank)![0];
    const { deleted, added } = this.#edits;
    const rankOfAdded = (at: number): number => {
      const entry = added.at(at)!;
      return entry[1] + at - deleted.rank(entry[0]);
    };
    const addedBefore = countWhile(added.size, (at) => rankOfAdded(at) < rank);
    if (addedBefore < added.size && rankOfAdded(addedBefore) === rank) {
      return added.at(addedBefore)![0];
    }
    const keptBefore = rank - addedBefore;
    const skipped = countWhile(deleted.size, (at) => deleted.at(at)![1] - at <= keptBefore);
    return this.#tree.at(this.#start + keptBefore + skipped)![0];
  }
}

/** Returns the number of leading indexes that meet a condition, which no later one may meet. */
function countWhile(size: number, isMet: (at: number) => boolean): number {
  let from = 0;
  let to = size;
  while (from < to) {
    const middle = (from + to) >>> 1;
    if (isMet(middle)) from = middle + 1;
    else to = middle;
  }
  return from;
}
