/**
 * The messages that enforce the size limits of buckets. Neither has a response. A lost report is
 * replaced by the next one, and a lost use only makes a key look older.
 */
import type { Key } from "../../model/keys/key.ts";

/** The maximum number of keys in one `keys-used` message. */
export const USED_KEYS_MAX = 128;

export interface PartitionSize {
  readonly partition: number;
  readonly keys: number;
  readonly bytes: number;
}

/** A node's report on the partitions for which it is the preferred coordinator. */
export interface UsageReport {
  readonly kind: "usage-report";
  readonly bucket: string;
  /** Whether the sender has evicted a key since its previous report. */
  readonly isEvicting: boolean;
  readonly hasKeys: boolean;
  /** Whether the sender stores hints for the receiver. */
  readonly hasHints: boolean;
  /** Whether the sender has reconnected and still waits for hints. */
  readonly isBehind: boolean;
  /** The time since the last use of the key that the sender would evict next. */
  readonly oldestAgeMs: number;
  /** Only the partitions that the receiver does not count itself. */
  readonly sizes: readonly PartitionSize[];
}

/** Keys that clients have read through the sender, sent to their preferred coordinator. */
export interface KeysUsed {
  readonly kind: "keys-used";
  readonly keys: readonly Key[];
}

export type SizeLimitMessage = UsageReport | KeysUsed;

export interface SizeLimitEnvelope {
  readonly kind: "size-limit";
  readonly payload: SizeLimitMessage;
}

export function sizeLimitEnvelope(payload: SizeLimitMessage): SizeLimitEnvelope {
  return { kind: "size-limit", payload };
}
