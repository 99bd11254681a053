/**
 * Corrupts durable data: bit rot, unreadable sectors, truncated or lost files, and misdirected
 * writes.
 *
 * Each method takes a file and sector, or draws them among those with durable bytes. It returns the
 * location of the damage, or undefined if there was nothing to damage. The process sees the damage
 * immediately, as if the page cache had just been dropped.
 */
import type { Random } from "../../../core/base/random.ts";
import type { DiskDirectory } from "./disk-directory.ts";
import type { DiskFault } from "./disk-faults.ts";
import { type SimulatedFile, SECTOR_BYTES, sectorOf, sectorsOf } from "./simulated-file.ts";

const BIT_ROT_BYTES_MAX = 8;

export interface DamagedSector {
  readonly file: string;
  readonly sector: number;
}

export class DiskDamage {
  readonly #directory: DiskDirectory;
  readonly #random: Random;
  readonly #onFault: (fault: DiskFault) => void;

  constructor(directory: DiskDirectory, random: Random, onFault: (fault: DiskFault) => void) {
    this.#directory = directory;
    this.#random = random;
    this.#onFault = onFault;
  }

  /** Flips one bit in each of a few adjacent bytes. */
  rot(name?: string, sector?: number): DamagedSector | undefined {
    const target = this.#draw(name, sector);
    if (target === undefined) return undefined;
    const file = this.#directory.get(target.file)!;
    const start = target.sector * SECTOR_BYTES;
    const bytes = Math.min(SECTOR_BYTES, file.cleanBytes - start);
    const first = this.#random.integer(bytes);
    const end = Math.min(bytes, first + this.#random.between(1, BIT_ROT_BYTES_MAX));
    for (let at = first; at < end; at++) file.flipBit(start + at, this.#random.integer(8));
    this.#onFault("sector-rotted");
    return target;
  }

  /** Makes a sector unreadable until it is removed. */
  breakSector(name?: string, sector?: number): DamagedSector | undefined {
    const target = this.#draw(name, sector);
    if (target === undefined) return undefined;
    this.#directory.get(target.file)!.breakSector(target.sector);
    this.#onFault("sector-broken");
    return target;
  }

  /** Durably truncates a file, by default to a random length. Returns its name. */
  truncate(name?: string, length?: number): string | undefined {
    const target = this.#draw(name, undefined);
    if (target === undefined) return undefined;
    const file = this.#directory.get(target.file)!;
    const newLength = length ?? this.#random.integer(file.cleanBytes);
    if (newLength >= file.cached.length) return undefined;
    file.truncate(newLength);
    this.#onFault("file-truncated");
    return target.file;
  }

  /** Durably deletes a file and returns its name. A later append creates a new file. */
  lose(name?: string): string | undefined {
    const target = this.#draw(name, undefined);
    if (target === undefined) return undefined;
    this.#directory.lose(target.file);
    this.#onFault("file-lost");
    return target.file;
  }

  /**
   * Syncs the file, but writes one of its sectors over a different sector. Returns false without
   * any effect if there are no dirty bytes or no other sector.
   */
  misdirect(source: SimulatedFile): boolean {
    const { dirtyFrom, cached } = source;
    if (dirtyFrom === cached.length) return false;
    const own = this.#random.between(sectorOf(dirtyFrom), sectorOf(cached.length - 1));
    const targets = this.#directory
      .entries()
      .map(([, file]) => ({ file, sectors: otherSectors(file, file === source ? own : undefined) }))
      .filter(({ sectors }) => sectors > 0);
    if (targets.length === 0) return false;
    const start = own * SECTOR_BYTES;
    const before = new Uint8Array(SECTOR_BYTES);
    before.set(source.stored.view(start, start + SECTOR_BYTES));
    source.sync();
    const written = source.stored.copy(start, start + SECTOR_BYTES);
    source.overwrite(start, before);
    const { file, sectors } = this.#random.pick(targets);
    file.overwrite(this.#random.integer(sectors) * SECTOR_BYTES, written);
    this.#onFault("write-misdirected");
    return true;
  }

  #draw(name: string | undefined, sector: number | undefined): DamagedSector | undefined {
    const entries = this.#directory
      .entries()
      .filter(([file, { cleanBytes }]) => cleanBytes > 0 && file === (name ?? file));
    if (entries.length === 0) return undefined;
    const [file, { cleanBytes }] = this.#random.pick(entries);
    const sectors = sectorsOf(cleanBytes);
    const drawn = sector ?? this.#random.integer(sectors);
    return drawn < sectors ? { file, sector: drawn } : undefined;
  }
}

/**
 * Counts the sectors with clean (synced) bytes except `own`, which may hold both synced and
 * unsynced bytes.
 */
function otherSectors(file: SimulatedFile, own: number | undefined): number {
  const sectors = sectorsOf(file.cleanBytes);
  return own !== undefined && own < sectors ? sectors - 1 : sectors;
}
