/**
 * The messages with which a coordinator synchronizes a large collection with another replica.
 *
 *     coordinator                            replica
 *        │── compare (total digest) ────────────▶│
 *        │◀── summary (group digests, or match) ─│
 *        │── pull (row digests of a group) ─────▶│  for each group that differs
 *        │◀───────────── rows (those that differ)│
 *        │── push (merged rows) ────────────────▶│  if the replica lacks something
 *        │◀────────────────────────────── merged │
 *
 * The replica stores nothing about a sync, and every request may be repeated. The two clock
 * messages are not part of a sync; see `marker-checks.ts`.
 */
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NumberedDigest } from "./row-digests.ts";

export interface NumberedRecord {
  readonly number: number;
  /** An encoded record. It is empty if the row is absent or unreadable. */
  readonly record: Uint8Array;
}

interface RequestFields {
  readonly id: number;
  /** The partition epoch. */
  readonly epoch: number;
  readonly key: Key;
}

export interface CompareRequest extends RequestFields, RecordDigest {
  readonly kind: "collection-compare";
}

export interface PullRequest extends RequestFields {
  readonly kind: "collection-pull";
  readonly group: number;
  /** The lowest row number to return. */
  readonly from: number;
  readonly digests: readonly NumberedDigest[];
}

export interface PushRequest extends RequestFields {
  readonly kind: "collection-push";
  readonly gcEpoch: number;
  readonly rows: readonly NumberedRecord[];
}

export interface SummaryResponse {
  readonly kind: "collection-summary";
  readonly id: number;
  readonly isMatch: boolean;
  /** The replica has an unreadable row, so it does not count toward a quorum. */
  readonly isDamaged: boolean;
  readonly groups: readonly NumberedDigest[];
}

export interface RowsResponse {
  readonly kind: "collection-rows";
  readonly id: number;
  readonly gcEpoch: number;
  /** More rows of the group differ than fit in this message. */
  readonly hasMore: boolean;
  readonly rows: readonly NumberedRecord[];
}

export interface MergedResponse {
  readonly kind: "collection-merged";
  readonly id: number;
}

export interface SyncRejection {
  readonly kind: "collection-rejected";
  readonly id: number;
  /** The layout epoch of the rejecting node. */
  readonly epoch: number;
}

export interface ClockRequest {
  readonly kind: "collection-clock-request";
}

export interface ClockResponse {
  readonly kind: "collection-clock";
  /** The time before which an expired key may be collected, by the sender's clock. */
  readonly cutoffMs: number;
}

export type CollectionRequest = CompareRequest | PullRequest | PushRequest;
export type CollectionResponse = SummaryResponse | RowsResponse | MergedResponse | SyncRejection;
export type CollectionMessage =
  | CollectionRequest
  | CollectionResponse
  | ClockRequest
  | ClockResponse;

export interface CollectionEnvelope {
  readonly kind: "collection";
  readonly payload: CollectionMessage;
}
