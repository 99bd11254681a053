/**
 * The order of the plain keys in the memory and log engines, whose lookups use hash tables.
 *
 *     B-tree   lower bound of a block → block
 *     block    up to 256 handles, in the order of their keys
 *
 * A handle is the integer by which the engine finds a key, so the keys stay outside the
 * garbage-collected heap. A keyspace of a partition is sorted by its first range, or before it gets
 * so large that sorting it would pause the node. Until then, its writes do no work for the order.
 */
import { BTree } from "../base/b-tree.ts";
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";

const BLOCK_HANDLES = 256;
/** The approximate size of a block, with its objects and its bound. */
const BLOCK_BYTES: number = 4 * BLOCK_HANDLES + 280;
/** A block with fewer handles is merged. A keyspace with fewer keys is sorted by every range. */
const BLOCK_HANDLES_MIN = 32;
const UNSORTED_KEYS_MAX = 4_096;

class Block {
  /** No key of the block is below this bound, which is empty for the first block. */
  readonly from: string;
  readonly handles: Int32Array = new Int32Array(BLOCK_HANDLES);
  count: number;

  constructor(from: string, handles: ArrayLike<number>) {
    this.from = from;
    this.handles.set(handles);
    this.count = handles.length;
  }
}

/** A plain keyspace of one partition. */
export interface SortableKeyspace {
  readonly name: string;
  readonly keys: number;
  blocks: BTree<Block> | undefined;
}

export interface StoredKeys<Keyspace> {
  handlesOf(keyspace: Keyspace): readonly number[];
  keyOf(keyspace: Keyspace, handle: number): string;
  /** Whether the key of a handle is below a bound, which starts with the name of the keyspace. */
  isBelow(keyspace: Keyspace, handle: number, bound: string): boolean;
}

export class PlainKeyOrder<Keyspace extends SortableKeyspace> {
  readonly #stored: StoredKeys<Keyspace>;
  bytes = 0;

  constructor(stored: StoredKeys<Keyspace>) {
    this.#stored = stored;
  }

  /** Call this after the keyspace has got a new key. */
  add(keyspace: Keyspace, key: string, handle: number): void {
    const { blocks } = keyspace;
    if (blocks === undefined) {
      if (keyspace.keys > UNSORTED_KEYS_MAX) this.#sort(keyspace);
      return;
    }
    const block = blocks.floor(key)!;
    const at = this.#countBelow(keyspace, block, key);
    block.handles.copyWithin(at + 1, at, block.count++);
    block.handles[at] = handle;
    if (block.count < BLOCK_HANDLES) return;
    block.count = BLOCK_HANDLES / 2;
    const upper = block.handles.subarray(block.count);
    this.#addBlock(blocks, this.#stored.keyOf(keyspace, upper[0]!), upper);
  }

  /** Gives a key another handle. */
  move({ blocks }: Keyspace, key: string, from: number, to: number): void {
    const handles = blocks?.floor(key)!.handles;
    if (handles !== undefined) handles[handles.indexOf(from)] = to;
  }

  /** Call this after the keyspace has lost a key. */
  remove(keyspace: Keyspace, key: string, handle: number): void {
    const { blocks } = keyspace;
    if (blocks === undefined) return;
    if (keyspace.keys < BLOCK_HANDLES_MIN) {
      this.bytes -= blocks.size * BLOCK_BYTES;
      keyspace.blocks = undefined;
      return;
    }
    const block = blocks.floor(key)!;
    const at = block.handles.indexOf(handle);
    block.handles.copyWithin(at, at + 1, block.count--);
    if (block.count >= BLOCK_HANDLES_MIN || block.from === "") return;
    const [, previous] = blocks.at(blocks.rank(block.from) - 1)!;
    if (previous.count + block.count >= BLOCK_HANDLES) return;
    previous.handles.set(block.handles.subarray(0, block.count), previous.count);
    previous.count += block.count;
    blocks.delete(block.from);
    this.bytes -= BLOCK_BYTES;
  }

  /** Returns the handles for `RangeReader.range`. */
  range(keyspace: Keyspace, from: string, to: string, isReverse: boolean, limit: number): number[] {
    if (keyspace.keys < BLOCK_HANDLES_MIN) {
      const within = this.#entriesOf(keyspace).filter(({ key }) => key >= from && key < to);
      return (isReverse ? within.reverse() : within).slice(0, limit).map(({ handle }) => handle);
    }
    const blocks = keyspace.blocks ?? this.#sort(keyspace);
    const isToEnd = !to.startsWith(keyspace.name);
    const found: number[] = [];
    for (const [, block] of blocks.range(blocks.floor(from)!.from, to, isReverse)) {
      let start = this.#countBelow(keyspace, block, from);
      let end = isToEnd ? block.count : this.#countBelow(keyspace, block, to);
      while (start < end && found.length < limit) {
        found.push(block.handles[isReverse ? --end : start++]!);
      }
      if (found.length >= limit) break;
    }
    return found;
  }

  *save({ blocks }: Keyspace): SavedArrays {
    yield saveNumbers(blocks?.size ?? 0);
    for (const [, { handles, count }] of blocks?.range() ?? []) {
      yield* saveArray(handles.subarray(0, count));
    }
  }

  /** Only the first block can be empty, so each other one gets its first key as its bound. */
  *load(keyspace: Keyspace): SavedArrays {
    const { count } = yield* loadNumbers("count");
    for (let at = 0; at < count; at++) {
      const handles = yield* loadArray(Int32Array);
      const from = at === 0 ? "" : this.#stored.keyOf(keyspace, handles[0]!);
      this.#addBlock((keyspace.blocks ??= new BTree()), from, handles);
    }
  }

  #countBelow(keyspace: Keyspace, { handles, count }: Block, bound: string): number {
    let low = 0;
    let high = count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#stored.isBelow(keyspace, handles[middle]!, bound)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #entriesOf(keyspace: Keyspace): { readonly key: string; readonly handle: number }[] {
    return this.#stored
      .handlesOf(keyspace)
      .map((handle) => ({ key: this.#stored.keyOf(keyspace, handle), handle }))
      .sort((one, other) => (one.key < other.key ? -1 : 1));
  }

  #sort(keyspace: Keyspace): BTree<Block> {
    const entries = this.#entriesOf(keyspace);
    const blocks = new BTree<Block>();
    const step = (BLOCK_HANDLES * 3) / 4;
    for (let at = 0; at < entries.length; at += step) {
      const handles = entries.slice(at, at + step).map(({ handle }) => handle);
      this.#addBlock(blocks, at === 0 ? "" : entries[at]!.key, handles);
    }
    return (keyspace.blocks = blocks);
  }

  #addBlock(blocks: BTree<Block>, from: string, handles: ArrayLike<number>): void {
    blocks.set(from, new Block(from, handles));
    this.bytes += BLOCK_BYTES;
  }
}

/** Whether `length` bytes from `start` on sort before the part of a bound from `boundStart` on. */
export function areBytesBelow(
  bytes: Uint8Array,
  start: number,
  length: number,
  bound: string,
  boundStart: number,
): boolean {
  const boundLength = bound.length - boundStart;
  const shared = Math.min(length, boundLength);
  for (let i = 0; i < shared; i++) {
    const difference = bytes[start + i]! - bound.charCodeAt(boundStart + i);
    if (difference !== 0) return difference < 0;
  }
  return length < boundLength;
}
