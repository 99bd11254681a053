/** Implements `StorageFaults` for log storage by injecting faults into its simulated disk. */
import { AssertionFailure } from "../../core/base/assert.ts";
import type { Random } from "../../core/base/random.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Disk } from "../../core/storage/disk.ts";
import type { DiskCopy } from "./disk/disk-directory.ts";
import { type SimulatedDiskLatency, FAST_LATENCY } from "./disk/disk-latency.ts";
import type { SimulatedDisk } from "./disk/simulated-disk.ts";
import type { Corruption, StorageFaults } from "./simulated-storage.ts";

/**
 * A longer read is a fault. A request can wait for the reads of three nodes in a row, and must
 * still end before its coordinator asks a fallback.
 */
const HEALTHY_READ_MS_MAX = 20;

/** A name that matches no file. */
const NO_FILE = "";

export class LogEngineFaults implements StorageFaults {
  readMsMax: number = Infinity;
  /** Empty until the first backup. */
  backup: DiskCopy = new Map();
  readonly #disk: SimulatedDisk;
  readonly #random: Random;
  #baseLatency: SimulatedDiskLatency;

  constructor(disk: SimulatedDisk, latency: SimulatedDiskLatency, random: Random) {
    this.#random = random;
    this.#disk = disk;
    this.#baseLatency = latency;
  }

  slow(syncMs: number): void {
    this.#disk.latency = { ...this.#baseLatency, syncMs };
  }

  resetSpeed(): void {
    this.#disk.latency = this.#baseLatency;
  }

  /** Sets the capacity to the current size of the files. */
  fill(): void {
    this.#disk.capacityBytes = this.#disk.list().reduce((sum, { bytes }) => sum + bytes, 0);
  }

  free(): void {
    this.#disk.capacityBytes = Infinity;
  }

  /**
   * Corrupts a random sector, since the row's location is unknown. A later read detects the damage.
   */
  damage(_partition: number, _key: Key): boolean {
    this.#disk.damage.rot(this.#victim);
    return false;
  }

  injectCorruption(corruption: Corruption): boolean {
    const { damage, faults } = this.#disk;
    switch (corruption) {
      case "sector-rotted":
        return damage.rot(this.#victim) !== undefined;
      case "sector-broken":
        return damage.breakSector(this.#victim) !== undefined;
      case "file-truncated":
        return damage.truncate(this.#sealed) !== undefined;
      case "file-lost":
        return damage.lose(this.#victim) !== undefined;
      default:
        faults.arm(corruption);
        return true;
    }
  }

  /**
   * Picks a file to corrupt. Of the files that are stored twice, such as the manifest, the copy
   * named `*-0` is spared, so that one stays intact.
   */
  get #victim(): string | undefined {
    const files = this.#disk.list().filter(({ name }) => !name.endsWith("-0"));
    return files.length === 0 ? NO_FILE : this.#random.pick(files).name;
  }

  /**
   * Picks a segment file other than the active log. The length of the active log is not recorded,
   * so its truncation would be undetectable.
   */
  get #sealed(): string {
    const files = this.#disk.list().filter(({ name }) => name.startsWith("segment-"));
    const last = files.findLast(({ name }) => name.endsWith(".log"))?.name;
    const sealed = files.filter(({ name }) => name !== last);
    return sealed.length === 0 ? NO_FILE : this.#random.pick(sealed).name;
  }

  backUp(): void {
    this.backup = this.#disk.copy();
  }

  disableFaults(): void {
    this.#baseLatency = FAST_LATENCY;
    this.readMsMax = HEALTHY_READ_MS_MAX;
    this.resetSpeed();
    this.free();
    this.#disk.faults.disableFaults();
  }

  /** A read-only view of the files after a worst-case crash. */
  get durableFiles(): Disk {
    const disk = this.#disk;
    const never = (): never => {
      throw new AssertionFailure("the view of the durable files is read-only");
    };
    return {
      list: () => disk.list().filter(({ name }) => disk.durable(name) !== undefined),
      read: (name, offset, length) =>
        (disk.durable(name) ?? new Uint8Array(0)).subarray(offset, offset + length),
      append: never,
      sync: never,
      resize: never,
      remove: never,
    };
  }
}
