/** Reports the keys that the cluster removes by itself, for Redis keyspace notifications. */
import { descends } from "../model/causality/context.ts";
import { ENDED_MS, keyExpiryOf } from "../model/causality/register.ts";
import { dataTypeOf } from "../model/crdt/data-type.ts";
import { NO_EXPIRY_CHECK } from "../model/crdt/stored-parts.ts";
import type { Key } from "../model/keys/key.ts";
import { decodeRow, isDeadRow } from "../storage/row.ts";
import type { RowRead } from "../storage/engine.ts";

/** It is emitted only while `Catalogue.notifies` its class, by the node that removes the key. */
export interface KeyDropped {
  readonly kind: "key-dropped";
  readonly key: Key;
  readonly cause: "expired" | "evicted";
}

/**
 * Whether a write has replaced an expired value with a tombstone. It does not count if the new row
 * has writes that this replica had missed, because one of them may have extended the TTL.
 */
export function dropsExpiredValue(before: RowRead, after: RowRead, wallMs: number): boolean {
  if (typeof before !== "object" || typeof after !== "object") return false;
  if (!isDeadRow(after, 0) || !isDeadRow(before, wallMs)) return false;
  const { record } = decodeRow(before)!;
  if (keyExpiryOf(record) === ENDED_MS.deleted) return false;
  if (!descends(record.context, decodeRow(after)!.record.context)) return false;
  return dataTypeOf(record, NO_EXPIRY_CHECK) !== undefined;
}
