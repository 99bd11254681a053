/** Counts the result of a restore for each key. Every selected key has exactly one result. */
import type { Key } from "../../../core/model/ring/key.ts";
import { printableKey } from "./manifest.ts";

/** The reason why a key was left alone. */
export type RestoreSkipReason = "changed" | "deleted" | "expired";
export type KeyRestoreResult = "restored" | "present" | RestoreSkipReason;

export interface ReportedKey<Reason extends string> extends ReturnType<typeof printableKey> {
  readonly reason: Reason;
}

const LISTED_MAX = 1_000;

export class RestoreTally {
  readonly counts: Record<KeyRestoreResult | "failed", number> = {
    restored: 0,
    present: 0,
    changed: 0,
    deleted: 0,
    expired: 0,
    failed: 0,
  };
  /** The first skipped keys. Expired keys are not listed, because they need no action. */
  readonly skippedKeys: ReportedKey<RestoreSkipReason>[] = [];
  readonly failedKeys: ReportedKey<string>[] = [];
  /** The number of failed keys, by error code or by the reason of a replica's rejection. */
  readonly failures: Map<string, number> = new Map();

  get total(): number {
    return Object.values(this.counts).reduce((sum, count) => sum + count, 0);
  }

  add(key: Key, result: KeyRestoreResult): void {
    this.counts[result]++;
    if (result === "restored" || result === "present" || result === "expired") return;
    if (this.skippedKeys.length >= LISTED_MAX) return;
    this.skippedKeys.push({ ...printableKey(key), reason: result });
  }

  fail(key: Key, reason: string): void {
    this.counts.failed++;
    this.failures.set(reason, (this.failures.get(reason) ?? 0) + 1);
    if (this.failedKeys.length < LISTED_MAX) this.failedKeys.push({ ...printableKey(key), reason });
  }
}
