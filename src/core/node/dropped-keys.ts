/** Reports the keys that the cluster removes by itself, for Redis keyspace notifications. */
import { dataTypeOf } from "../model/crdt/data-type.ts";
import { NO_EXPIRY_CHECK } from "../model/crdt/query.ts";
import type { Key } from "../model/ring/key.ts";
import { decodeRow, isDeadRow } from "../replication/replica/row.ts";
import type { RowRead } from "../storage/engine.ts";

/** It is emitted only while `Catalogue.notifies` its class, and only by the key's first owner. */
export interface KeyDropped {
  readonly kind: "key-dropped";
  readonly key: Key;
  readonly cause: "expired" | "evicted";
}

/**
 * Whether a write has replaced an expired value with a tombstone. Replacing it with a live value
 * does not count, because this replica may only have missed a later expiry.
 */
export function dropsExpiredValue(before: RowRead, after: RowRead, wallMs: number): boolean {
  if (typeof before !== "object" || typeof after !== "object") return false;
  if (!isDeadRow(after, 0) || !isDeadRow(before, wallMs)) return false;
  return dataTypeOf(decodeRow(before)!.record, NO_EXPIRY_CHECK) !== undefined;
}
