/**
 * A bounded search for a chunk with live parts, which does not load the collection.
 *
 * A deleted collection leaves its chunks as tombstones until they are collected, and its key may be
 * in use again meanwhile. A search therefore goes on where the previous one has stopped.
 */
import { isTombstoneRecord } from "../../model/causality/record-codec.ts";
import { boundAfter, type Key, chunkPrefix, prefixBounds } from "../../model/keys/key.ts";
import type { RowRead } from "../../storage/engine.ts";
import type { CollectionsEnv } from "./env.ts";

/** A search reads as many pages as this number of slices of a load. */
const SLICES_PER_SEARCH = 32;
const POSITIONS_MAX = 4_096;

export class LiveChunks {
  readonly #env: CollectionsEnv;
  /** For each key, a bound below which its chunks are tombstones. The oldest entry is first. */
  readonly #positions: Map<Key, string> = new Map();

  constructor(env: CollectionsEnv) {
    this.#env = env;
  }

  /** Returns "unknown" if more tombstones remain to be read. A damaged chunk counts as live. */
  find(partition: number, key: Key): "found" | "none" | "unknown" {
    const { store, config } = this.#env;
    const { from, to } = prefixBounds(chunkPrefix(key));
    let position = (this.#positions.size > 0 && this.#positions.get(key)) || from;
    for (let page = 0; page <= SLICES_PER_SEARCH * config.slicePages; page++) {
      const limit = page === 0 ? 1 : config.pageRows;
      const rows = store.range(partition, position, to, limit);
      if (rows.some(({ record }) => isLive(record))) return "found";
      if (rows.length > 0) this.#remember(key, (position = boundAfter(rows.at(-1)!.key)));
      if (rows.length < limit) return "none";
    }
    return "unknown";
  }

  onChunk(key: Key, record: RowRead): void {
    if (record !== undefined && isLive(record)) this.#positions.delete(key);
  }

  /** A full disk may have discarded tombstones. */
  reset(): void {
    this.#positions.clear();
  }

  #remember(key: Key, position: string): void {
    if (this.#positions.set(key, position).size <= POSITIONS_MAX) return;
    this.#positions.delete(this.#positions.keys().next().value!);
  }
}

function isLive(record: RowRead): boolean {
  return typeof record !== "object" || !isTombstoneRecord(record);
}
