/**
 * Checks that the disk has space for an LMDB or LevelDB write before the write becomes visible. If
 * a commit ran out of space, rows that were already read would be lost and the node would have to
 * stop. Writes are therefore rejected well before the disk is full. Writes that only remove rows
 * eventually free space, so they may use the reserved bytes.
 *
 *     free bytes  -  reserved bytes  -  needs of uncommitted writes   >=   need of this write
 *
 * A row needs more than its own size: LMDB rewrites the pages on the path to it, and LevelDB writes
 * it twice, to its log and later to a table.
 */
const RESERVED_BYTES = 64 * 1024 * 1024;
const ROW_PAGES_BYTES = 16 * 1024;
const ROW_COPIES = 2;
const FULL_BELOW_BYTES = 4 * ROW_PAGES_BYTES;

export class DiskSpaceGuard {
  readonly #freeBytes: () => number;
  /** The free bytes minus the reserved bytes, as of the last check. */
  #available = 0;
  /** The estimated needs of pending writes; `#inFlight` covers the running commit. */
  #pending = 0;
  #inFlight = 0;

  constructor(freeBytes: () => number) {
    this.#freeBytes = freeBytes;
  }

  /** Whether there is no space for a few small rows. */
  get isFull(): boolean {
    if (this.#available < FULL_BELOW_BYTES) this.#refresh();
    return this.#available < FULL_BELOW_BYTES;
  }

  /** Reserves space for a write. Returns false and reserves nothing if it does not fit. */
  tryReserve(rows: number, bytes: number, isRemoval: boolean): boolean {
    const need = rows * ROW_PAGES_BYTES + bytes * ROW_COPIES;
    const allowance = isRemoval ? RESERVED_BYTES : 0;
    if (!this.#has(need - allowance)) this.#refresh();
    if (!this.#has(need - allowance)) return false;
    this.#pending += need;
    return true;
  }

  /** The pending writes are now in flight, and the previous commit is on disk. */
  onCommitStarted(): void {
    this.#inFlight = this.#pending;
    this.#pending = 0;
    this.#refresh();
  }

  #has(need: number): boolean {
    return this.#available - this.#inFlight - this.#pending >= need;
  }

  #refresh(): void {
    this.#available = this.#freeBytes() - RESERVED_BYTES;
  }
}
