/** Counts the results of a restore. Every selected key of the backup has exactly one result. */
import type { Key } from "../../core/model/keys/key.ts";
import { printableKey } from "./manifest.ts";

/** The reason why a key was left alone. */
export type RestoreSkipReason = "changed" | "deleted" | "expired" | "unreadable";
/** How a restore changes a key. */
export type RestoreChange = "created" | "replaced" | "removed";
export type KeyRestoreResult = RestoreChange | "present" | RestoreSkipReason;

export interface ReportedKey<Reason extends string> extends ReturnType<typeof printableKey> {
  readonly reason: Reason;
}

const LISTED_MAX = 1_000;

export class RestoreTally {
  /** The selected keys of the backup, including the expired ones. */
  total = 0;
  /** The selected keys that were already deleted when the backup was taken. */
  tombstones = 0;
  /** `removed` and `unreadable` count keys of the cluster that the backup does not have. */
  readonly counts: Record<KeyRestoreResult | "failed", number> = {
    created: 0,
    replaced: 0,
    removed: 0,
    present: 0,
    changed: 0,
    deleted: 0,
    expired: 0,
    unreadable: 0,
    failed: 0,
  };
  /** Each list has the first keys. Expired keys are not listed, because they need no action. */
  readonly changedKeys: ReportedKey<RestoreChange>[] = [];
  readonly skippedKeys: ReportedKey<RestoreSkipReason>[] = [];
  readonly failedKeys: ReportedKey<string>[] = [];
  /** The number of failed keys, by error code or by the reason of a replica's rejection. */
  readonly failures: Map<string, number> = new Map();

  get restored(): number {
    return this.counts.created + this.counts.replaced;
  }

  add(key: Key, result: KeyRestoreResult): void {
    this.counts[result]++;
    if (result === "present" || result === "expired") return;
    const isChange = result === "created" || result === "replaced" || result === "removed";
    if (isChange) list(this.changedKeys, key, result);
    else list(this.skippedKeys, key, result);
  }

  fail(key: Key, reason: string): void {
    this.counts.failed++;
    this.failures.set(reason, (this.failures.get(reason) ?? 0) + 1);
    list(this.failedKeys, key, reason);
  }
}

function list<Reason extends string>(keys: ReportedKey<Reason>[], key: Key, reason: Reason): void {
  if (keys.length < LISTED_MAX) keys.push({ ...printableKey(key), reason });
}
