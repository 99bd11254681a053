/**
 * Remembers when the settings of each bucket last changed, as far as this node has seen. A request
 * that was made before such a change must not undo it.
 */
import { DECLARED_BUCKETS_MAX } from "../../model/buckets/catalogue.ts";
import type { Layout } from "../../model/ring/layout.ts";

export class SettingsHistory {
  readonly #changedAt: Map<string, number> = new Map();
  /** The node has missed layouts before this epoch, in which any bucket may have changed. */
  #knownSince: number;

  constructor({ epoch }: Layout) {
    this.#knownSince = epoch;
  }

  /** Returns an epoch since which the bucket has had its present settings. */
  changedAt(bucket: string): number {
    return this.#changedAt.get(bucket) ?? this.#knownSince;
  }

  onAdopted({ epoch, catalogue }: Layout, before: Layout): void {
    if (epoch > before.epoch + 1 || this.#changedAt.size > DECLARED_BUCKETS_MAX) {
      this.#changedAt.clear();
      this.#knownSince = epoch;
    } else if (!catalogue.equals(before.catalogue)) {
      for (const [bucket] of [...catalogue.entries, ...before.catalogue.entries]) {
        const [old, present] = [before.catalogue.get(bucket), catalogue.get(bucket)];
        if (JSON.stringify(old) !== JSON.stringify(present)) this.#changedAt.set(bucket, epoch);
      }
    }
  }
}
