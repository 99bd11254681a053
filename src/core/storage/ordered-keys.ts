/**
 * The ordered keys of an engine, in one B-tree per partition. Plain keys never enter it.
 *
 * A tree grows without rehashing, so a partition key with millions of rows causes no pause. The
 * keys are strings on the JavaScript heap.
 */
import { BTree } from "../base/b-tree.ts";
import { type Key, boundAfter, isOrdered, prefixBounds } from "../model/keys/key.ts";
import type { RangeReader, RowEntry, ScanPosition, ScanSlice } from "./engine.ts";
import { DAMAGED } from "./engine.ts";

/** The approximate heap size of a key's string header and its share of a leaf. */
const ENTRY_BYTES = 48;
/** Sorts after every key, because no bucket name starts with this byte. */
export const KEYS_END = "\xff";

export class OrderedKeys<Value> {
  readonly #trees: (BTree<Value> | undefined)[] = [];
  heapBytes = 0;

  /** An exclusive upper bound of the partitions that have keys. */
  get partitions(): number {
    return this.#trees.length;
  }

  /** Accepts a key of any kind, and rejects a plain key without a search. */
  get(partition: number, key: Key): Value | undefined {
    const tree = this.#trees[partition];
    return tree === undefined || !isOrdered(key) ? undefined : tree.get(key);
  }

  /** Returns true if the key is new. */
  add(partition: number, key: Key, value: Value): boolean {
    const isNew = (this.#trees[partition] ??= new BTree()).set(key, value);
    if (isNew) this.heapBytes += key.length + ENTRY_BYTES;
    return isNew;
  }

  /** Returns true if the key existed. */
  remove(partition: number, key: Key): boolean {
    const tree = this.#trees[partition];
    if (tree?.delete(key) !== true) return false;
    if (tree.size === 0) this.#trees[partition] = undefined;
    this.heapBytes -= key.length + ENTRY_BYTES;
    return true;
  }

  /** Takes the arguments of `RangeReader.range`. */
  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): (readonly [Key, Value])[] {
    const entries: (readonly [Key, Value])[] = [];
    const tree = this.#trees[partition];
    // Most ranges look for the chunks of a key that has none.
    if (tree === undefined || (tree.ceilingKey(from) ?? to) >= to) return entries;
    for (const entry of tree.range(from, to, isReverse)) {
      if (entries.length >= limit) break;
      entries.push(entry as [Key, Value]);
    }
    return entries;
  }
}

/**
 * Implements a scan of one ordered keyspace, or of all of them if `keyspace` is undefined. The
 * position is the lower bound of the remaining keys.
 */
export function scanOrdered(
  rows: RangeReader,
  partition: number,
  position: ScanPosition | undefined,
  limit: number,
  keyspace: string | undefined,
): ScanSlice {
  const { from, to } = keyspace === undefined ? { from: "", to: KEYS_END } : prefixBounds(keyspace);
  const found = rows.range(partition, String(position ?? from), to, false, limit);
  const entries = found.filter((entry): entry is RowEntry => entry.row !== DAMAGED);
  const next = found.length < limit ? undefined : boundAfter(found.at(-1)!.key);
  if (entries.length === found.length) return { entries, next };
  return {
    entries,
    next,
    damaged: found.filter(({ row }) => row === DAMAGED).map(({ key }) => key),
  };
}
