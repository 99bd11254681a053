/**
 * Divides the prepare of a program's run into slices, one for each turn of the event loop. A run
 * can use any number of keys, and a turn that is too long makes its node count as failed.
 *
 * The key of an earlier slice needs no second look, because a change to it marks the run as
 * outdated (`RunWatch`). That does not hold for a large collection, whose index can be unloaded or
 * can lose writes, so those are in the last slice.
 */
import type { Key } from "../model/keys/key.ts";
import { COMMIT_ROWS_MAX } from "./draft.ts";
import type { Reads } from "./prepare.ts";
import type { DeclaredRange } from "./prepared-range.ts";

/** Each range is one page of rows. */
const RANGES_PER_SLICE = 4;

export interface UsedByRun {
  readonly keys: readonly Key[];
  /** Further keys, for the last slice. */
  readonly lastKeys: readonly Key[];
  readonly listed: readonly DeclaredRange[];
  /** See `Reads.runAtMs`. */
  readonly runAtMs: number;
}

export class ProgramReads {
  readonly #used: UsedByRun;
  readonly #keysPerSlice: number;
  #keysStart = 0;
  #rangesEnd = RANGES_PER_SLICE;

  constructor(used: UsedByRun, keysPerSlice: number) {
    this.#used = used;
    this.#keysPerSlice = keysPerSlice;
  }

  /** The ranges come first, because the read of a range can stand for the reads of its new keys. */
  slice(): Reads {
    const { keys, lastKeys, listed, runAtMs } = this.#used;
    const start = this.#keysStart;
    const some = this.#hasMoreRanges ? [] : keys.slice(start, start + this.#keysPerSlice);
    return {
      keys: this.#hasMoreRanges || this.#hasMoreKeys ? some : some.concat(lastKeys),
      listed: listed.slice(0, this.#rangesEnd),
      rangeRowsMax: COMMIT_ROWS_MAX,
      runAtMs,
      hasWrites: true,
      needsQuorum: true,
    };
  }

  /** Goes on to the next slice. Returns false, and stays at this one, if it is the last. */
  advance(): boolean {
    if (this.#hasMoreRanges) this.#rangesEnd += RANGES_PER_SLICE;
    else if (this.#hasMoreKeys) this.#keysStart += this.#keysPerSlice;
    else return false;
    return true;
  }

  get #hasMoreRanges(): boolean {
    return this.#rangesEnd < this.#used.listed.length;
  }

  get #hasMoreKeys(): boolean {
    return this.#keysStart + this.#keysPerSlice < this.#used.keys.length;
  }
}
