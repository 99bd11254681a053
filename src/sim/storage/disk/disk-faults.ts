/**
 * The names of all simulated disk faults, and the switches for those that affect operations.
 *
 *     rates   a fraction of the appends, syncs, reads and crashes gets the fault
 *     arm     the next eligible operation gets the fault, regardless of the rate
 *
 * A fault is reported when it takes effect, not when it is enabled, so that a sweep can detect
 * faults that never occurred. `DiskDamage` corrupts data at rest. The loss of unsynced data in a
 * crash is normal behavior and has no switch.
 */
import type { Random } from "../../../core/base/random.ts";

export const DISK_FAULTS = [
  // During operations.
  "disk-stalled",
  "disk-slowed",
  "append-rejected",
  "append-failed",
  "sync-failed",
  "dirty-bytes-dropped",
  "write-misdirected",
  "sector-broken",
  "read-failed",
  // At rest.
  "sector-rotted",
  "file-truncated",
  "file-lost",
  "disk-wiped",
  "disk-restored",
  // When the process is killed or the machine loses power.
  "append-partial",
  "sector-lost",
  "sector-torn",
  "sector-reordered",
  "sector-garbled",
  "truncation-undone",
  "removal-undone",
  "directory-entry-lost",
] as const;

export type DiskFault = (typeof DISK_FAULTS)[number];

/** The probability of each fault. */
export interface DiskFaultRates {
  /** Per append: it is rejected as if the disk were full, and nothing is stored. */
  readonly "append-rejected": number;
  /** Per append: it returns an error after storing a random prefix. */
  readonly "append-failed": number;
  /**
   * Per sync: it returns an error and the dirty bytes are never written. They stay readable until
   * the machine stops, and the next sync succeeds without them.
   */
  readonly "sync-failed": number;
  /**
   * Per sync: one sector is written to the wrong location, and its target keeps the old contents.
   */
  readonly "write-misdirected": number;
  /** Per read: one of the sectors becomes unreadable until it is removed. */
  readonly "sector-broken": number;
  /** Per file in a crash: a random sector, possibly a durable one, is filled with garbage. */
  readonly "sector-garbled": number;
}

export type ArmableFault = keyof DiskFaultRates;

export const NO_DISK_FAULTS: DiskFaultRates = {
  "append-rejected": 0,
  "append-failed": 0,
  "sync-failed": 0,
  "write-misdirected": 0,
  "sector-broken": 0,
  "sector-garbled": 0,
};

export class DiskFaults {
  rates: DiskFaultRates;
  readonly #random: Random;
  readonly #armed = new Map<ArmableFault, number>();

  constructor(random: Random, rates: DiskFaultRates) {
    this.#random = random;
    this.rates = rates;
  }

  /** Injects the fault into the next `times` eligible operations. */
  arm(fault: ArmableFault, times = 1): void {
    this.#armed.set(fault, (this.#armed.get(fault) ?? 0) + times);
  }

  /** Returns the number of armed injections that are still pending. */
  armed(fault: ArmableFault): number {
    return this.#armed.get(fault) ?? 0;
  }

  /** Disarms all faults and sets all rates to zero. */
  disableFaults(): void {
    this.#armed.clear();
    this.rates = NO_DISK_FAULTS;
  }

  /** Returns true if the current operation gets the fault. */
  shouldInject(fault: ArmableFault): boolean {
    const armed = this.#armed.get(fault) ?? 0;
    if (armed > 0) {
      this.#armed.set(fault, armed - 1);
      return true;
    }
    const rate = this.rates[fault];
    return rate > 0 && this.#random.chance(rate);
  }
}
