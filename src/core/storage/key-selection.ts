/**
 * Selects the keys of a listing or a backup, and scans only the keyspaces that can hold them. The
 * cost of reading a bucket therefore does not depend on other buckets.
 */
import type { Key, KeyBounds } from "../model/ring/key.ts";
import { bucketOf, keyspace, keyspaceOf, kindOf } from "../model/ring/key.ts";
import { isSelected } from "../model/ring/tuple.ts";
import type { RowScanner, ScanPosition, ScanSlice } from "./engine.ts";

/** Returns true if a listing with this prefix includes the key. Chunks are never listed. */
export function isListed(key: Key, prefix: string): boolean {
  return kindOf(key) !== "chunk" && isSelected(key, prefix);
}

/** Returns the keyspaces with the keys that a prefix selects. The prefix must name a bucket. */
export function listedKeyspaces(prefix: string): readonly string[] {
  const bucket = bucketOf(prefix);
  return prefix === `${bucket}/` ? [keyspace(bucket, "tuple"), prefix] : [keyspaceOf(prefix)];
}

/**
 * Returns the least bound, from this one on, at which a sorted keyspace may have a wanted key. It
 * returns undefined if there is none.
 */
export type KeySeeker = (bound: string) => string | undefined;

export function seekWithin({ from, to }: KeyBounds): KeySeeker {
  return (bound) => (bound >= to ? undefined : bound < from ? from : bound);
}

/** Scans several keyspaces as if the partition held no others. */
export class KeyspaceScanner implements RowScanner {
  readonly #rows: RowScanner;
  readonly #keyspaces: readonly string[];
  readonly #seekers: ReadonlyMap<string, KeySeeker> | undefined;
  /** The most rows that the next slice with a seeker reads. It grows while no keys are skipped. */
  #stride = 1;

  /** `seekers` let the scan skip parts of sorted keyspaces. It may still return unwanted keys. */
  constructor(
    rows: RowScanner,
    keyspaces: readonly string[],
    seekers?: ReadonlyMap<string, KeySeeker>,
  ) {
    this.#rows = rows;
    this.#seekers = seekers;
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
    const seek = this.#seekers?.get(name);
    const slice =
      seek === undefined
        ? this.#rows.scan(partition, inner, limit, name)
        : this.#seekAndScan(partition, seek(String(inner ?? name)), limit, name, seek);
    if (slice.next === undefined) return { ...slice, next: this.after(name) };
    return { ...slice, next: name + formatPosition(slice.next) };
  }

  /** Returns the position that skips the rest of a keyspace, or undefined if it is the last. */
  after(name: string): ScanPosition | undefined {
    return this.#firstFrom(`${name}\0`);
  }

  #seekAndScan(
    partition: number,
    from: string | undefined,
    limit: number,
    name: string,
    seek: KeySeeker,
  ): ScanSlice {
    if (from === undefined) return { entries: [], next: undefined };
    const slice = this.#rows.scan(partition, from, Math.min(limit, this.#stride), name);
    const next = slice.next === undefined ? undefined : seek(String(slice.next));
    this.#stride =
      next !== undefined && next === slice.next ? 2 * Math.min(limit, this.#stride) : 1;
    return { ...slice, next };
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

export function formatPosition(position: ScanPosition): string {
  return `${typeof position === "number" ? "n" : "s"}${position}`;
}

/** Reverses `formatPosition`. The empty text stands for the start of a scan. */
export function parsePosition(text: string): ScanPosition | undefined {
  if (text === "") return undefined;
  return text.startsWith("n") ? Number(text.slice(1)) : text.slice(1);
}
