/**
 * An ordered map from strings to values that also finds keys by rank: a B+ tree whose branches
 * count their entries.
 *
 * Every operation is O(log n) and copies only arrays of at most `width` items. Unlike a `Map`, the
 * tree never rehashes, so it can hold millions of entries without a pause. An entry costs two array
 * elements besides its key. Keys are compared by code unit, which is byte order for binary strings.
 */

class TreeNode<V> {
  /**
   * A leaf has one key for each value. In a branch, `keys[i]` is above all keys of child i − 1 and
   * not above any key of child i. A branch never compares with `keys[0]`.
   */
  keys: string[];
  items: V[] | TreeNode<V>[];
  readonly isLeaf: boolean;
  /** The number of entries in this subtree. */
  size = 0;

  constructor(isLeaf: boolean, keys: string[], items: V[] | TreeNode<V>[]) {
    this.isLeaf = isLeaf;
    this.keys = keys;
    this.items = items;
    this.recount();
  }

  get children(): TreeNode<V>[] {
    return this.items as TreeNode<V>[];
  }

  get values(): V[] {
    return this.items as V[];
  }

  recount(): void {
    this.size = this.isLeaf
      ? this.keys.length
      : this.children.reduce((sum, child) => sum + child.size, 0);
  }

  /** Returns the index of the child whose subtree would hold the key. */
  childIndex(key: string): number {
    const { keys } = this;
    let from = 1;
    let to = keys.length;
    while (from < to) {
      const middle = (from + to) >>> 1;
      if (keys[middle]! <= key) from = middle + 1;
      else to = middle;
    }
    return from - 1;
  }

  /** Returns the number of keys in this leaf that are below the key. */
  keyIndex(key: string): number {
    const { keys } = this;
    let from = 0;
    let to = keys.length;
    while (from < to) {
      const middle = (from + to) >>> 1;
      if (keys[middle]! < key) from = middle + 1;
      else to = middle;
    }
    return from;
  }

  /** Moves the upper half of a child into a new child after it. */
  splitChild(at: number): void {
    const left = this.children[at]!;
    const half = left.keys.length >>> 1;
    const right = new TreeNode<V>(left.isLeaf, left.keys.slice(half), left.items.slice(half));
    // Copies have no spare capacity, unlike truncated arrays.
    left.keys = left.keys.slice(0, half);
    left.items = left.items.slice(0, half);
    left.size -= right.size;
    this.keys.splice(at + 1, 0, right.keys[0]!);
    this.children.splice(at + 1, 0, right);
  }

  /** Moves the contents of the next child into this child. */
  mergeChildren(at: number): void {
    const left = this.children[at]!;
    const right = this.children.splice(at + 1, 1)[0]!;
    const separator = this.keys.splice(at + 1, 1)[0]!;
    if (!right.isLeaf) right.keys[0] = separator;
    left.keys = left.keys.concat(right.keys);
    left.items = left.values.concat(right.values);
    left.size += right.size;
  }
}

const WIDTH = 64;

export class BTree<V> {
  readonly #width: number;
  #root: TreeNode<V> = new TreeNode<V>(true, [], []);

  /** `width` is the most items in one node, and is at least 8. */
  constructor(width: number = WIDTH) {
    this.#width = width;
  }

  get size(): number {
    return this.#root.size;
  }

  get(key: string): V | undefined {
    const leaf = this.#leafOf(key);
    const at = leaf.keyIndex(key);
    return leaf.keys[at] === key ? leaf.values[at] : undefined;
  }

  has(key: string): boolean {
    const leaf = this.#leafOf(key);
    return leaf.keys[leaf.keyIndex(key)] === key;
  }

  /** Returns the value of the highest key that is not above `key`. */
  floor(key: string): V | undefined {
    const leaf = this.#leafOf(key);
    const at = leaf.childIndex(key);
    return at > 0 || leaf.keys[0]! <= key ? leaf.values[at] : this.at(this.rank(key) - 1)?.[1];
  }

  /** Returns true if the key is new. Otherwise replaces its value, unless `keepsOld` is set. */
  set(key: string, value: V, keepsOld = false): boolean {
    const isNew = this.#insert(this.#root, key, value, keepsOld);
    if (this.#root.keys.length > this.#width) {
      this.#root = new TreeNode<V>(false, [""], [this.#root]);
      this.#root.splitChild(0);
    }
    return isNew;
  }

  /** Removes an entry, and returns true if it existed. */
  delete(key: string): boolean {
    const existed = this.#remove(this.#root, key);
    if (!this.#root.isLeaf && this.#root.keys.length === 1) this.#root = this.#root.children[0]!;
    return existed;
  }

  /** Returns the number of keys below `key`, which need not exist. */
  rank(key: string): number {
    let node = this.#root;
    let rank = 0;
    while (!node.isLeaf) {
      const { children } = node;
      const at = node.childIndex(key);
      if (2 * at < children.length) for (let i = 0; i < at; i++) rank += children[i]!.size;
      else {
        rank += node.size;
        for (let i = at; i < children.length; i++) rank -= children[i]!.size;
      }
      node = children[at]!;
    }
    return rank + node.keyIndex(key);
  }

  /** Returns the entry that has `rank` keys below it, or undefined if there is none. */
  at(rank: number): [key: string, value: V] | undefined {
    if (rank < 0 || rank >= this.size) return undefined;
    const { leaf, at } = this.#locate(rank);
    return [leaf.keys[at]!, leaf.values[at]!];
  }

  /**
   * Yields the entries with `from <= key < to`. An undefined bound is open. The tree must not
   * change during the iteration.
   */
  range(from?: string, to?: string, isReverse = false): Generator<[key: string, value: V]> {
    const start = from === undefined ? 0 : this.rank(from);
    return this.slice(start, to === undefined ? this.size : this.rank(to), isReverse);
  }

  /** Like `range`, for the entries with `start <= rank < end`. */
  *slice(start: number, end: number, isReverse = false): Generator<[key: string, value: V]> {
    let from = Math.max(start, 0);
    let to = Math.min(end, this.size);
    while (from < to) {
      const { leaf, at } = this.#locate(isReverse ? to - 1 : from);
      const { keys, values } = leaf;
      if (isReverse) for (let i = at; i >= 0 && from < to; i--, to--) yield [keys[i]!, values[i]!];
      else for (let i = at; i < keys.length && from < to; i++, from++) yield [keys[i]!, values[i]!];
    }
  }

  #leafOf(key: string): TreeNode<V> {
    let node = this.#root;
    while (!node.isLeaf) node = node.children[node.childIndex(key)]!;
    return node;
  }

  #locate(rank: number): { readonly leaf: TreeNode<V>; readonly at: number } {
    let node = this.#root;
    let rest = rank;
    while (!node.isLeaf) {
      const { children } = node;
      let at = 0;
      while (rest >= children[at]!.size) rest -= children[at++]!.size;
      node = children[at]!;
    }
    return { leaf: node, at: rest };
  }

  #insert(node: TreeNode<V>, key: string, value: V, keepsOld: boolean): boolean {
    if (node.isLeaf) {
      const at = node.keyIndex(key);
      if (node.keys[at] === key) {
        if (!keepsOld) node.values[at] = value;
        return false;
      }
      insertAt(node.keys, at, key);
      insertAt(node.values, at, value);
    } else {
      const at = node.childIndex(key);
      const child = node.children[at]!;
      if (!this.#insert(child, key, value, keepsOld)) return false;
      if (child.keys.length > this.#width) node.splitChild(at);
    }
    node.size++;
    return true;
  }

  #remove(node: TreeNode<V>, key: string): boolean {
    if (node.isLeaf) {
      const at = node.keyIndex(key);
      if (node.keys[at] !== key) return false;
      node.keys.splice(at, 1);
      node.values.splice(at, 1);
    } else {
      const at = node.childIndex(key);
      const child = node.children[at]!;
      if (!this.#remove(child, key)) return false;
      if (child.keys.length < this.#width / 4) {
        const left = Math.max(at - 1, 0);
        node.mergeChildren(left);
        if (node.children[left]!.keys.length > this.#width) node.splitChild(left);
      }
    }
    node.size--;
    return true;
  }
}

/** For an array as short as a node, this is faster than `splice`. */
function insertAt<T>(items: T[], at: number, item: T): void {
  for (let i = items.push(item) - 1; i > at; i--) items[i] = items[i - 1]!;
  items[at] = item;
}
