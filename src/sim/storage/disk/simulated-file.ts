/**
 * One file on the simulated disk. `cached` is the process's view, and `stored` is the data on the
 * device.
 *
 *     cached    ├── clean ──┤──── dirty ────┤     appended and readable, but only in memory
 *     stored    ├───────────┤                     a sync copies the dirty bytes here
 *
 *     after truncating at c                       after a failed sync
 *     cached    ├── c ──┤ new ┤                   cached  ├── clean ──┤── dropped ──┤ dirty ┤
 *     stored    ├── c ──┤──── old ────┤           stored  ├───────────┤
 *
 * Only dirty bytes are ever written. Dropped bytes stay readable until the machine stops, and then
 * only `stored` remains. This class uses no randomness; `power-loss.ts` draws the result of a
 * crash.
 */
import { GrowableBuffer } from "./growable-buffer.ts";

/** The unit in which the disk writes data and in which reads fail. */
export const SECTOR_BYTES = 512;

export class SimulatedFile {
  readonly cached: GrowableBuffer = new GrowableBuffer();
  readonly stored: GrowableBuffer = new GrowableBuffer();
  /** True if the file's directory entry survives a crash. */
  isEntryDurable = false;
  #dirtyFrom = 0;
  /** Sectors that cannot be read. */
  readonly #broken = new Set<number>();

  /** Creates a file whose bytes are all durable. */
  static fromDurableBytes(bytes: Uint8Array): SimulatedFile {
    const file = new SimulatedFile();
    file.append(bytes);
    file.sync();
    file.isEntryDurable = true;
    return file;
  }

  /** The offset at which the next sync starts writing. */
  get dirtyFrom(): number {
    return this.#dirtyFrom;
  }

  /** The length of the visible prefix that is also stored. */
  get cleanBytes(): number {
    return Math.min(this.#dirtyFrom, this.stored.length);
  }

  append(bytes: Uint8Array): void {
    this.cached.write(this.cached.length, bytes);
  }

  cut(from: number): void {
    if (from >= this.cached.length) return;
    this.cached.cut(from);
    this.#dirtyFrom = Math.min(this.#dirtyFrom, from);
    this.#remapSectorsFrom(from);
  }

  /** Stores the dirty bytes. Dropped bytes are not written. */
  sync(): void {
    const { cached, stored } = this;
    if (this.#dirtyFrom < cached.length) {
      stored.write(this.#dirtyFrom, cached.view(this.#dirtyFrom, cached.length));
    }
    stored.cut(cached.length);
    this.#dirtyFrom = cached.length;
  }

  /**
   * Drops the dirty bytes after a failed sync, so that they are never written. Returns their
   * number.
   */
  dropDirty(): number {
    const dropped = this.cached.length - this.#dirtyFrom;
    this.#dirtyFrom = this.cached.length;
    return dropped;
  }

  /** Resets the cache to the stored bytes after the machine has stopped. */
  remount(): void {
    const { cached, stored } = this;
    cached.cut(0);
    cached.write(0, stored.view(0, stored.length));
    this.#dirtyFrom = cached.length;
    this.isEntryDurable = true;
    this.#remapSectorsFrom(cached.length);
  }

  /** Truncates both the cached and the stored bytes. */
  truncate(length: number): void {
    this.cut(length);
    this.stored.cut(length);
  }

  /** Overwrites clean bytes. Any part of `bytes` beyond them is ignored. */
  overwrite(at: number, bytes: Uint8Array): void {
    const changed = bytes.subarray(0, Math.max(0, this.cleanBytes - at));
    if (changed.length === 0) return;
    this.cached.write(at, changed);
    this.stored.write(at, changed);
  }

  /** Flips one bit of a clean byte. */
  flipBit(at: number, bit: number): void {
    this.cached.flipBit(at, bit);
    this.stored.flipBit(at, bit);
  }

  breakSector(sector: number): void {
    this.#broken.add(sector);
  }

  isReadable(from: number, to: number): boolean {
    if (this.#broken.size === 0) return true;
    for (let sector = sectorOf(from); sector < sectorsOf(to); sector++) {
      if (this.#broken.has(sector)) return false;
    }
    return true;
  }

  /** Returns a copy of the visible bytes, with zeros for unreadable sectors. */
  copy(): Uint8Array {
    const bytes = this.cached.copy(0, this.cached.length);
    for (const sector of this.#broken) {
      bytes.fill(0, sector * SECTOR_BYTES, (sector + 1) * SECTOR_BYTES);
    }
    return bytes;
  }

  /**
   * A broken sector becomes readable when it is rewritten, because the disk remaps it to a spare.
   */
  #remapSectorsFrom(length: number): void {
    for (const sector of this.#broken) {
      if (sector * SECTOR_BYTES >= length) this.#broken.delete(sector);
    }
  }
}

/** Returns the sector that contains this offset. */
export function sectorOf(offset: number): number {
  return Math.floor(offset / SECTOR_BYTES);
}

/** Returns the number of sectors that this many bytes occupy. */
export function sectorsOf(bytes: number): number {
  return Math.ceil(bytes / SECTOR_BYTES);
}
