/**
 * The messages of a tombstone GC round.
 *
 *     leader (preferred coordinator)          every member
 *        │── gc-watch (tombstones) ─────────────▶│  checks its rows and hints, starts watching
 *        │── gc-step 2 ─────────────────────────▶│  reports its GC epoch
 *        │── gc-step 3 (epoch + 1) ─────────────▶│  advances to that epoch
 *        │── gc-step 4 (epoch + 2) ─────────────▶│  advances again, and checks again
 *        │◀─────────── gc-response, at each step │  lists the blocked tombstones
 *        │── gc-collect (tombstones) ───────────▶│  replicas only: removes the unchanged ones
 *        │◀─────────────────────── gc-response 5 │
 *        │◀───────────────────────── gc-rejected │  the round is unknown
 *        │◀── gc-epoch-notice ──────────────────▶│  sent to a node that is behind
 *
 * The leader resends each request until its response arrives. Messages may be lost, duplicated or
 * delayed, so those of a round carry its ID, and `gc-collect` lists the exact tombstones to remove.
 */
import type { Key } from "../../model/ring/key.ts";

export const GC_KEYS_MAX = 4_096;

export interface Tombstone {
  readonly key: Key;
  readonly high: number;
  readonly low: number;
}

export interface GcWatchRequest {
  readonly kind: "gc-watch";
  readonly id: number;
  readonly epoch: number;
  readonly tombstones: readonly Tombstone[];
}

export type GcStepNumber = 2 | 3 | 4;

export interface GcStepRequest {
  readonly kind: "gc-step";
  readonly id: number;
  /** The watch ID from the member's first response. It proves that the member has watched since. */
  readonly watch: number;
  readonly step: GcStepNumber;
  /** The GC epoch that the member must reach before it responds. */
  readonly gcEpoch: number;
}

export interface GcResponse {
  readonly kind: "gc-response";
  readonly id: number;
  /** The watch ID, which changes each time that the member starts watching. */
  readonly watch: number;
  readonly step: 1 | GcStepNumber | 5;
  readonly gcEpoch: number;
  /** The tombstones that must not be collected, as ascending indexes into the round's list. */
  readonly blocked: readonly number[];
}

export interface GcRejected {
  readonly kind: "gc-rejected";
  readonly id: number;
}

export interface GcCollectRequest {
  readonly kind: "gc-collect";
  readonly id: number;
  readonly epoch: number;
  readonly tombstones: readonly Tombstone[];
}

export interface GcEpochNotice {
  readonly kind: "gc-epoch-notice";
  readonly gcEpoch: number;
}

export type GcMessage =
  | GcWatchRequest
  | GcStepRequest
  | GcResponse
  | GcRejected
  | GcCollectRequest
  | GcEpochNotice;

/** Wraps a tombstone GC message as a node-to-node message. */
export interface GcEnvelope {
  readonly kind: "tombstone-gc";
  readonly payload: GcMessage;
}

export function gcEnvelope(payload: GcMessage): GcEnvelope {
  return { kind: "tombstone-gc", payload };
}
