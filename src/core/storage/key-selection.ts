/**
 * Selects the keys of a listing or a backup, and scans only the keyspaces that can hold them. The
 * cost of reading a bucket therefore does not depend on other buckets.
 */
import type { Key, KeyBounds } from "../model/ring/key.ts";
import { bucketOf, keyspace, keyspaceOf, kindOf, plainKeyOf } from "../model/ring/key.ts";
import type { RowScanner, ScanPosition, ScanSlice } from "./engine.ts";

/**
 * Returns true if a listing with this prefix includes the key. A tuple key is matched by its first
 * part, like a plain key with those bytes. Chunks are never listed.
 */
export function isListed(key: Key, prefix: string): boolean {
  return kindOf(key) !== "chunk" && (key.startsWith(prefix) || plainKeyOf(key).startsWith(prefix));
}

/** Returns the keyspaces with the keys of the bucket that a prefix names. */
export function listedKeyspaces(prefix: string): readonly string[] {
  return [keyspace(bucketOf(prefix), "tuple"), keyspace(bucketOf(prefix), "plain")];
}

/** Scans several keyspaces as if the partition held no others. */
export class KeyspaceScanner implements RowScanner {
  readonly #rows: RowScanner;
  readonly #keyspaces: readonly string[];
  readonly #bounds: KeyBounds | undefined;

  /** `bounds` shorten the scan of one ordered keyspace. The last slice may go beyond them. */
  constructor(rows: RowScanner, keyspaces: readonly string[], bounds?: KeyBounds) {
    this.#rows = rows;
    this.#bounds = bounds;
    this.#keyspaces = keyspaces.toSorted();
  }

  /**
   * A position is a keyspace, followed by the type and value of the position in it. It stays valid
   * for a scanner with other keyspaces.
   */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    const position = String(from ?? "");
    const name = this.#firstFrom(keyspaceOf(position));
    if (name === undefined) return { entries: [], next: undefined };
    const inner = position.startsWith(name)
      ? parsePosition(position.slice(name.length))
      : undefined;
    const bounds = this.#bounds?.from.startsWith(name) === true ? this.#bounds : undefined;
    const slice = this.#rows.scan(partition, inner ?? bounds?.from, limit, name);
    if (slice.next === undefined || (bounds && String(slice.next) >= bounds.to)) {
      return { ...slice, next: this.after(name) };
    }
    return { ...slice, next: `${name}${typeof slice.next === "number" ? "n" : "s"}${slice.next}` };
  }

  /** Returns the position that skips the rest of a keyspace, or undefined if it is the last. */
  after(name: string): ScanPosition | undefined {
    return this.#firstFrom(`${name}\0`);
  }

  #firstFrom(name: string): string | undefined {
    let [low, high] = [0, this.#keyspaces.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#keyspaces[middle]! < name) low = middle + 1;
      else high = middle;
    }
    return this.#keyspaces[low];
  }
}

function parsePosition(text: string): ScanPosition | undefined {
  if (text === "") return undefined;
  return text.startsWith("n") ? Number(text.slice(1)) : text.slice(1);
}
