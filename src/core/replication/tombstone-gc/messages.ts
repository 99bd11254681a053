/**
 * What members say to each other to be able to forget deletions.
 *
 *     leader (home of the keys)              every member
 *        │── purge-watch (tombstones) ──────────▶│  has exactly these, keeps no hint of them?
 *        │── purge-step 2 ──────────────────────▶│  in which era are you?
 *        │── purge-step 3 (era + 1) ────────────▶│  begins that era
 *        │── purge-step 4 (era + 2) ────────────▶│  and that one
 *        │◀────────────── purge-told, each time ─│  which of them are not clear
 *        │── purge-now (tombstones) ────────────▶│  owners alone: removes those it still has
 *        │◀─────────────────────── purge-told 5 ─│
 *        │◀─────────────────────── purge-refused │  no such round
 *        │◀── era-told ─────────────────────────▶│  to whom is behind
 *
 * The leader repeats a question until it is answered. Any of these may be lost, doubled or late:
 * each names its round, `purge-now` names exactly what is to be removed.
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
  /** Of the member's answer to the watch: from then on it has watched. */
  readonly watch: number;
  readonly step: GcStepNumber;
  /** To be reached before it is answered. */
  readonly gcEpoch: number;
}

export interface GcResponse {
  readonly kind: "gc-response";
  readonly id: number;
  /** Another one each time that the member begins to watch. */
  readonly watch: number;
  readonly step: 1 | GcStepNumber | 5;
  readonly gcEpoch: number;
  /** Places in the list of tombstones, ascending. */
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

/** What is deleted everywhere: what members tell each other to be able to forget it. */
export interface GcEnvelope {
  readonly kind: "tombstone-gc";
  readonly payload: GcMessage;
}

export function gcEnvelope(payload: GcMessage): GcEnvelope {
  return { kind: "tombstone-gc", payload };
}
