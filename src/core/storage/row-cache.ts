/**
 * The rows that an engine has recently read from its disk, and the loads that are reading more.
 *
 *     load ──▶ the disk reads in the background ──▶ cached ──▶ get
 *                ▲                                    ▲
 *     write ─────┴─ discards the result ──────────────┴─ removes the row
 *
 * A load may return the row from before a write that was made meanwhile. Caching that row would
 * undo the write, so its result is discarded.
 *
 * There are two generations. A row that is used moves to the newer one, and when that is full, the
 * older one is dropped. Small rows are copied into their generation's own slabs, because a view
 * would retain the buffer of a whole batch of reads.
 */
import { retainable } from "../base/bytes.ts";
import type { Key } from "../model/keys/key.ts";
import { DAMAGED, type RowRead } from "./engine.ts";

export const NOT_CACHED = "not-cached";

/** The loads that a background job waits for. The job checks them every `LOAD_POLL_MS`. */
export interface Loading {
  readonly isDone: boolean;
}

export const LOAD_POLL_MS = 1;

export interface KeyLoader {
  /** Starts to load the local rows of these keys, if the disk is slow. */
  readonly load: (keys: readonly Key[]) => Loading;
}

interface Entry {
  readonly partition: number;
  readonly row: Uint8Array | undefined;
}

/** A read that is in progress. The engine passes it to `RowCache.finishLoad` exactly once. */
export interface RowLoad {
  readonly partition: number;
  readonly key: Key;
  readonly tokens: number[];
  isStale: boolean;
}

/** The approximate heap size of an entry, its view and its share of the map. */
const ENTRY_BYTES = 240;
const SLAB_BYTES = 32 * 1024;
const COPIED_BYTES_MAX = 4 * 1024;

export class RowCache {
  readonly #generationBytes: number;
  readonly #onLoaded: (token: number) => void;
  readonly #loads: Map<Key, RowLoad> = new Map();
  #newer: Map<Key, Entry> = new Map();
  #older: Map<Key, Entry> = new Map();
  #newerBytes = 0;
  #slab: Uint8Array = new Uint8Array(0);
  #slabUsed = 0;

  constructor(bytesMax: number, onLoaded: (token: number) => void) {
    this.#generationBytes = bytesMax / 2;
    this.#onLoaded = onLoaded;
  }

  get(partition: number, key: Key): Uint8Array | undefined | typeof NOT_CACHED {
    if (this.#newerBytes === 0) return NOT_CACHED;
    const newer = this.#newer.get(key);
    const entry = newer ?? this.#older.get(key);
    if (entry?.partition !== partition) return NOT_CACHED;
    if (newer === undefined) this.set(partition, key, entry.row);
    return entry.row;
  }

  /** `row` must be the key's current row. */
  set(partition: number, key: Key, row: Uint8Array | undefined): void {
    if (this.#newerBytes >= this.#generationBytes) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#newerBytes = 0;
    }
    this.#newerBytes += ENTRY_BYTES + key.length + (row?.length ?? 0);
    this.#newer.set(key, { partition, row: row && this.#own(row) });
  }

  /** Call this for every write of a key. Returns whether the key was cached. */
  onWrite(key: Key): boolean {
    if (this.#loads.size > 0) this.discardLoad(key);
    if (this.#newerBytes === 0) return false;
    const wasNewer = this.#newer.delete(key);
    return this.#older.delete(key) || wasNewer;
  }

  discardLoad(key: Key): void {
    const load = this.#loads.get(key);
    if (load !== undefined) load.isStale = true;
  }

  /** Implements `RowLoads.loadRow`. `start` is called unless the row is cached or being loaded. */
  load(
    partition: number,
    key: Key,
    token: number | undefined,
    start: (load: RowLoad) => void,
  ): boolean {
    if (this.get(partition, key) !== NOT_CACHED) return false;
    if (token === undefined) return true;
    const running = this.#loads.get(key);
    if (running !== undefined) running.tokens.push(token);
    else {
      const load = { partition, key, tokens: [token], isStale: false };
      this.#loads.set(key, load);
      start(load);
    }
    return true;
  }

  /** A damaged row is not cached, so that `get` reads it again and handles the damage. */
  finishLoad({ partition, key, tokens, isStale }: RowLoad, row: RowRead): void {
    this.#loads.delete(key);
    if (!isStale && row !== DAMAGED) this.set(partition, key, row);
    for (const token of tokens) this.#onLoaded(token);
  }

  #own(row: Uint8Array): Uint8Array {
    const { length } = row;
    if (length > COPIED_BYTES_MAX) return retainable(row);
    if (this.#slabUsed + length > this.#slab.length) {
      this.#slab = new Uint8Array(SLAB_BYTES);
      this.#slabUsed = 0;
    }
    this.#slab.set(row, this.#slabUsed);
    return this.#slab.subarray(this.#slabUsed, (this.#slabUsed += length));
  }
}
