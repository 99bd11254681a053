/**
 * Scans several keyspaces as if the partition held no others. The cost of reading a bucket
 * therefore does not depend on other buckets.
 */
import { keyspaceOf } from "../model/keys/key.ts";
import type { RowScanner, ScanPosition, ScanSlice } from "./engine.ts";

export class KeyspaceScanner implements RowScanner {
  readonly #rows: RowScanner;
  readonly #keyspaces: readonly string[];

  constructor(rows: RowScanner, keyspaces: readonly string[]) {
    this.#rows = rows;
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
    const slice = this.#rows.scan(partition, inner, limit, name);
    if (slice.next === undefined) return { ...slice, next: this.#firstFrom(`${name}\0`) };
    return { ...slice, next: name + formatPosition(slice.next) };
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
