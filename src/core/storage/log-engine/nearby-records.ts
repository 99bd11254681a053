/**
 * Reads the records of a range with few system calls. Keys that were written together or in order
 * are close to each other in the log, and one call reads all of them. A call costs as much as
 * copying several kilobytes, so short gaps between the records are read too.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { type Disk, UNREADABLE } from "../disk.ts";
import type { KeyIndex } from "./key-index.ts";

const GAP_BYTES_MAX = 1024;
/** A row that the caller keeps retains the whole window. */
const WINDOW_BYTES_MAX = 32 * 1024;

export class NearbyRecords {
  readonly #disk: Disk;
  readonly #index: KeyIndex;
  readonly #keyIds: readonly number[];
  #window: Uint8Array = EMPTY_BYTES;
  #segment = -1;
  #start = 0;
  /** Every further window would read the bad sector again, which can take seconds. */
  #hasFailed = false;

  /** `keyIds` are in the order in which they will be read. */
  constructor(disk: Disk, index: KeyIndex, keyIds: readonly number[]) {
    this.#disk = disk;
    this.#index = index;
    this.#keyIds = keyIds;
  }

  /**
   * Returns the unverified record of a key. Returns undefined if the caller must read it alone,
   * because it has no neighbors, or because a part of the window is unreadable or missing.
   */
  read(keyId: number, file: string): Uint8Array | undefined {
    const record = this.#inWindow(keyId);
    if (record !== undefined || this.#hasFailed) return record;
    this.#moveWindow(keyId, file);
    return this.#inWindow(keyId);
  }

  #inWindow(keyId: number): Uint8Array | undefined {
    const index = this.#index;
    const at = index.offsetOf(keyId) - this.#start;
    const end = at + index.lengthOf(keyId);
    const isInside = index.segmentOf(keyId) === this.#segment && at >= 0;
    return isInside && end <= this.#window.length ? this.#window.subarray(at, end) : undefined;
  }

  #moveWindow(keyId: number, file: string): void {
    const index = this.#index;
    const segment = index.segmentOf(keyId);
    const length = index.lengthOf(keyId);
    let start = index.offsetOf(keyId);
    let end = start + length;
    for (let i = this.#keyIds.indexOf(keyId) + 1; i < this.#keyIds.length; i++) {
      const next = this.#keyIds[i]!;
      const nextStart = index.offsetOf(next);
      const nextEnd = nextStart + index.lengthOf(next);
      const isNear = nextStart <= end + GAP_BYTES_MAX && nextEnd >= start - GAP_BYTES_MAX;
      const fits = Math.max(end, nextEnd) - Math.min(start, nextStart) <= WINDOW_BYTES_MAX;
      if (index.segmentOf(next) !== segment || !isNear || !fits) break;
      start = Math.min(start, nextStart);
      end = Math.max(end, nextEnd);
    }
    if (end - start === length) return;
    const window = this.#disk.read(file, start, end - start);
    this.#hasFailed = window === UNREADABLE;
    this.#window = window === UNREADABLE ? EMPTY_BYTES : window;
    this.#segment = segment;
    this.#start = start;
  }
}
