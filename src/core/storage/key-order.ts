/**
 * The order of the keys in the memory and log engines, whose lookups use hash tables.
 *
 *     B-tree   lower bound of a block → block
 *     block    up to 256 handles, in the order of their keys
 *
 * A handle is the integer by which the engine finds a key, so the keys stay outside the
 * garbage-collected heap. A plain keyspace of a partition is sorted by its first range, or before
 * it gets so large that sorting it would pause the node. Until then, its writes do no work for the
 * order. An ordered keyspace is sorted as soon as it needs a block, because one tick may read
 * ranges of many. A sorted keyspace stays sorted.
 */
import { BTree } from "../base/b-tree.ts";
import type { HashSecret } from "../base/hashes/half-siphash.ts";
import { isOrdered } from "../model/keys/key.ts";
import { loadArray, saveArray, type SavedArrays } from "./saved-arrays.ts";
import { type KeyDigits, type WorkCount, sortKeys } from "./sort-keys.ts";

/** A block is split when it has this many, so its count fits into a byte. */
const BLOCK_HANDLES = 256;
/** The approximate size of a block, with its objects and its bound. */
const BLOCK_BYTES: number = 4 * BLOCK_HANDLES + 280;
/** A block with fewer handles is merged. A keyspace with fewer keys gets no first block. */
const BLOCK_HANDLES_MIN = 32;
const UNSORTED_KEYS_MAX = 4_096;

class Block {
  /** No key of the block is below this bound, which is empty for the first block. */
  readonly from: string;
  readonly handles: Int32Array;
  count: number;

  constructor(from: string, handles: Int32Array, count: number) {
    this.from = from;
    this.handles = handles;
    this.count = count;
  }
}

/** A keyspace of one partition. */
export interface SortableKeyspace {
  readonly name: string;
  readonly keys: number;
  blocks: BTree<Block> | undefined;
}

export interface StoredKeys<Keyspace> {
  /** It is called only for a keyspace that has never been large. */
  handlesOf(keyspace: Keyspace): readonly number[];
  /** See `digitOf`. The offset counts from the end of the name of the keyspace. */
  digitAt(keyspace: Keyspace, handle: number, offset: number): number;
  readonly touch: KeyDigits["touch"];
  keyOf(keyspace: Keyspace, handle: number): string;
  /** Whether the key of a handle is below a bound, which starts with the name of the keyspace. */
  isBelow(keyspace: Keyspace, handle: number, bound: string): boolean;
}

/** Whether a keyspace that has had this many keys must be sorted without waiting for a range. */
export function needsOrder(name: string, keys: number): boolean {
  return keys >= BLOCK_HANDLES_MIN && (keys > UNSORTED_KEYS_MAX || isOrdered(name));
}

export class KeyOrder<Keyspace extends SortableKeyspace> {
  readonly #stored: StoredKeys<Keyspace>;
  readonly #secret: HashSecret;
  bytes = 0;

  constructor(stored: StoredKeys<Keyspace>, secret: HashSecret) {
    this.#secret = secret;
    this.#stored = stored;
  }

  /** Call this after the keyspace has got a new key. */
  add(keyspace: Keyspace, key: string, handle: number): void {
    const { blocks } = keyspace;
    if (blocks === undefined) {
      if (needsOrder(keyspace.name, keyspace.keys)) this.#sortNow(keyspace);
      return;
    }
    const block = blocks.floor(key)!;
    const at = this.#countBelow(keyspace, block, key);
    block.handles.copyWithin(at + 1, at, block.count++);
    block.handles[at] = handle;
    if (block.count < BLOCK_HANDLES) return;
    block.count = BLOCK_HANDLES / 2;
    const upper = block.handles.subarray(block.count);
    this.#addBlock(blocks, blockOf(this.#stored.keyOf(keyspace, upper[0]!), upper));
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
    if (keyspace.keys === 0) {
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
    if (from >= to) return [];
    const isToEnd = !to.startsWith(keyspace.name);
    if (keyspace.blocks === undefined && keyspace.keys < BLOCK_HANDLES_MIN) {
      const within = this.#fewWithin(keyspace, from, isToEnd ? undefined : to);
      return (isReverse ? within.reverse() : within).slice(0, limit);
    }
    const blocks = keyspace.blocks ?? this.#sortNow(keyspace);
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

  /** Sorts a keyspace without blocks, which must not change meanwhile. See `sortKeys`. */
  *sort(keyspace: Keyspace, handles: Int32Array, progress?: WorkCount): Generator<number, void> {
    yield* this.#sortKeys(keyspace, handles, progress);
    const blocks = new BTree<Block>();
    const step = (BLOCK_HANDLES * 3) / 4;
    for (let at = 0; at < handles.length; at += step) {
      const from = at === 0 ? "" : this.#stored.keyOf(keyspace, handles[at]!);
      this.#addBlock(blocks, blockOf(from, handles.subarray(at, at + step)));
      yield step;
    }
    keyspace.blocks = blocks;
  }

  *save({ blocks }: Keyspace): SavedArrays {
    const counts = new Uint8Array(blocks?.size ?? 0);
    let at = 0;
    for (const [, { count }] of blocks?.range() ?? []) {
      counts[at++] = count;
      yield 1;
    }
    yield* saveArray(counts);
    for (const [, { handles, count }] of blocks?.range() ?? []) yield handles.subarray(0, count);
  }

  /** Only the first block can be empty, so each other one gets its first key as its bound. */
  *load(keyspace: Keyspace): SavedArrays {
    for (const count of yield* loadArray(Uint8Array)) {
      const handles = new Int32Array(BLOCK_HANDLES);
      yield handles.subarray(0, count);
      const from = keyspace.blocks === undefined ? "" : this.#stored.keyOf(keyspace, handles[0]!);
      this.#addBlock((keyspace.blocks ??= new BTree()), new Block(from, handles, count));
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

  /** Most ranges look for the chunks of a key that has none, so only the matches are sorted. */
  #fewWithin(keyspace: Keyspace, from: string, to: string | undefined): number[] {
    const stored = this.#stored;
    const within = stored.handlesOf(keyspace).filter((handle) => {
      if (stored.isBelow(keyspace, handle, from)) return false;
      return to === undefined || stored.isBelow(keyspace, handle, to);
    });
    if (within.length < 2) return within;
    const handles = new Int32Array(within);
    finish(this.#sortKeys(keyspace, handles));
    return within.map((_, at) => handles[at]!);
  }

  #sortNow(keyspace: Keyspace): BTree<Block> {
    finish(this.sort(keyspace, new Int32Array(this.#stored.handlesOf(keyspace))));
    return keyspace.blocks!;
  }

  #sortKeys(
    keyspace: Keyspace,
    handles: Int32Array,
    progress?: WorkCount,
  ): Generator<number, void> {
    const stored = this.#stored;
    const keys: KeyDigits = {
      digitAt: (handle, offset) => stored.digitAt(keyspace, handle, offset),
      touch: stored.touch,
    };
    return sortKeys(handles, keys, this.#secret, progress);
  }

  #addBlock(blocks: BTree<Block>, block: Block): void {
    blocks.set(block.from, block);
    this.bytes += BLOCK_BYTES;
  }
}

function blockOf(from: string, handles: Int32Array): Block {
  const block = new Block(from, new Int32Array(BLOCK_HANDLES), handles.length);
  block.handles.set(handles);
  return block;
}

function finish(task: Generator<number, void>): void {
  while (task.next().done !== true);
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
