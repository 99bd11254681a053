/**
 * The messages of tombstone GC.
 *
 *     leader (preferred coordinator)          every member
 *        │── gc-watch (rows) ───────────────────▶│  checks its rows and hints, starts watching
 *        │── gc-epoch-request ──────────────────▶│  repeated, and shared by all waiting rounds
 *        │◀─────────────────── gc-epoch-response │
 *        │── gc-confirm ────────────────────────▶│  two GC epochs later
 *        │── gc-collect (rows) ─────────────────▶│  collects the unchanged rows, stops watching
 *        │◀─────────── gc-response, at each step │  lists the blocked rows
 *        │◀───────────────────────── gc-rejected │  the round is unknown
 *        │◀── gc-epoch-notice ──────────────────▶│  sent to a node that is behind
 *
 * The leader resends each request until its response arrives. Messages may be lost, duplicated or
 * delayed, so those of a round carry its ID, and `gc-collect` lists the exact rows to collect.
 */
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Collectable } from "../../model/causality/collectable.ts";

export const GC_KEYS_MAX = 4_096;

/** A row to collect, identified by its key and digest. */
export interface GcCandidate {
  readonly key: Key;
  readonly high: number;
  readonly low: number;
}

interface GcRowList {
  readonly id: number;
  /** The layout epoch. */
  readonly epoch: number;
  readonly rowKind: Collectable;
  readonly rows: readonly GcCandidate[];
}

export interface GcWatchRequest extends GcRowList {
  readonly kind: "gc-watch";
  /** The members that take no part. Only a round of expired values can have any. */
  readonly absent: readonly NodeId[];
}

export interface GcConfirmRequest {
  readonly kind: "gc-confirm";
  readonly id: number;
  /** The watch ID from the member's first response. It proves that the member has watched since. */
  readonly watch: number;
}

export interface GcCollectRequest extends GcRowList {
  readonly kind: "gc-collect";
}

export type GcStep = "watch" | "confirm" | "collect";

export interface GcResponse {
  readonly kind: "gc-response";
  readonly id: number;
  /** The watch ID, which changes each time that the member starts watching. */
  readonly watch: number;
  readonly step: GcStep;
  /** The rows that must not be collected, as ascending indexes into the round's list. */
  readonly blocked: readonly number[];
}

export interface GcRejected {
  readonly kind: "gc-rejected";
  readonly id: number;
}

export interface GcEpochRequest {
  readonly kind: "gc-epoch-request";
  readonly id: number;
  /** The leader's GC epoch, which the member adopts if it is behind. */
  readonly gcEpoch: number;
}

export interface GcEpochResponse {
  readonly kind: "gc-epoch-response";
  readonly id: number;
  /** The member's GC epoch when the request arrived. It is durable by now. */
  readonly gcEpoch: number;
  /** The time until that epoch has lasted its minimum duration on the member. */
  readonly remainingMs: number;
}

export interface GcEpochNotice {
  readonly kind: "gc-epoch-notice";
  readonly gcEpoch: number;
}

export type GcMessage =
  | GcWatchRequest
  | GcConfirmRequest
  | GcCollectRequest
  | GcResponse
  | GcRejected
  | GcEpochRequest
  | GcEpochResponse
  | GcEpochNotice;

/** Estimates of the memory that a round and each of its rows take, excluding the key. */
const WATCH_BYTES = { round: 1_024, row: 128 };

/** Returns the memory that a member needs to watch these rows. */
export function watchBytes(rows: readonly GcCandidate[]): number {
  return rows.reduce((sum, { key }) => sum + key.length + WATCH_BYTES.row, WATCH_BYTES.round);
}

/** Wraps a tombstone GC message as a node-to-node message. */
export interface GcEnvelope {
  readonly kind: "tombstone-gc";
  readonly payload: GcMessage;
}

export function gcEnvelope(payload: GcMessage): GcEnvelope {
  return { kind: "tombstone-gc", payload };
}
