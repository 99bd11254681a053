/**
 * Facts: what a node observed, typed. One stream feeds log lines, metrics, the simulator's trace
 * and tests.
 *
 * The host may add the time and the node; the core states only what happened.
 */
import type { CausalContext } from "../model/causality/context.ts";
import type { Key } from "../model/ring/key.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { FailureCode } from "./outcomes.ts";
import type { OperationKind } from "./requests.ts";

/** Why a node took a new epoch for a key; `notes` of the causality room explain each. */
export type EpochReason = "first" | "context-ahead" | "boot-floor" | "replica-ahead" | "damaged";

export type DropReason =
  | "expired"
  | "malformed"
  | "unknown-id"
  | "not-owner"
  | "stale-epoch"
  | "late"
  | "old-generation"
  | "removed";

export type ReplicationEvent =
  | { readonly kind: "peer-connected"; readonly peer: NodeId; readonly generation: number }
  | { readonly kind: "peer-lost"; readonly peer: NodeId }
  | {
      readonly kind: "dot-minted";
      readonly key: Key;
      readonly high: number;
      readonly low: number;
      readonly epoch: number;
      readonly n: number;
    }
  | {
      readonly kind: "epoch-allocated";
      readonly key: Key;
      readonly epoch: number;
      readonly reason: EpochReason;
    }
  | {
      readonly kind: "tombstone-collected";
      readonly key: Key;
      /** What is gone with it. */
      readonly context: CausalContext;
    }
  | { readonly kind: "row-damaged"; readonly key: Key }
  | { readonly kind: "digest-mismatch"; readonly key: Key; readonly peer: NodeId }
  | {
      readonly kind: "read-repaired";
      readonly key: Key;
      readonly target: NodeId;
      readonly late: boolean;
    }
  | { readonly kind: "hint-stored"; readonly key: Key; readonly target: NodeId }
  | { readonly kind: "hint-delivered"; readonly key: Key; readonly target: NodeId }
  | {
      readonly kind: "fallback-requested";
      readonly key: Key;
      readonly replica: NodeId;
      readonly peer: NodeId;
    }
  | { readonly kind: "speculative-read-sent"; readonly key: Key; readonly peer: NodeId }
  | { readonly kind: "hedge-sent"; readonly key: Key; readonly peer: NodeId }
  | { readonly kind: "hedge-won"; readonly key: Key; readonly peer: NodeId }
  | { readonly kind: "read-written-back"; readonly key: Key; readonly target: NodeId }
  | { readonly kind: "request-forwarded"; readonly key: Key; readonly to: NodeId }
  | { readonly kind: "message-dropped"; readonly from: NodeId; readonly reason: DropReason }
  /** The own disk is slow, compared with the others: this node steps back; or does so no more. */
  | { readonly kind: "disk-degraded"; readonly latencyMs: number; readonly medianMs: number }
  | { readonly kind: "disk-recovered"; readonly latencyMs: number; readonly medianMs: number }
  /** An owner has answered a read, or holds a write, so long after it was asked to. */
  | {
      readonly kind: "replica-responded";
      readonly peer: NodeId;
      readonly phase: "read" | "write";
      readonly elapsedMs: number;
    }
  | { readonly kind: "siblings-seen"; readonly key: Key; readonly count: number }
  | RequestFinished;

export interface RequestFinished {
  readonly kind: "request-finished";
  readonly operation: OperationKind;
  readonly key: Key;
  readonly outcome: "found" | "not-found" | "stored" | "deleted" | "parts" | FailureCode;
  readonly elapsedMs: number;
  /** Owners that had to answer, of so many; 0 of 0 when it was refused before that. */
  readonly needed: number;
  readonly replicaCount: number;
  /** Another node was to coordinate it, and tells of it too. */
  readonly isForwarded: boolean;
  /** Empty when it is part of no trace. */
  readonly traceparent: string;
}
