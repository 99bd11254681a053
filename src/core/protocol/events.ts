/**
 * The events of the read and write path. `node/events.ts` combines them with the events of the
 * other subsystems. An event has no timestamp or node ID; the host adds those.
 */
import type { CausalContext } from "../model/causality/context.ts";
import type { Key } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import type { TransactionProgress } from "./atomic-batch.ts";
import type { TransactionTiming } from "./request-timing.ts";
import type { OperationKind } from "./requests.ts";
import type { OutcomeName } from "./transaction-progress.ts";

/** The reason why a replica allocated a new actor epoch for a key. See `replica/replica.ts`. */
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
      /** The causal context that was removed with the tombstone. */
      readonly context: CausalContext;
    }
  | {
      readonly kind: "vector-pruned";
      readonly key: Key;
      /** The entries that are removed from the context of a live row. */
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
  | { readonly kind: "hint-expired"; readonly key: Key; readonly target: NodeId }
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
  /** The local disk is much slower than those of the peers, or has recovered from that. */
  | { readonly kind: "disk-degraded"; readonly latencyMs: number; readonly medianMs: number }
  | { readonly kind: "disk-recovered"; readonly latencyMs: number; readonly medianMs: number }
  /** A replica responded to a read or acknowledged a write after `elapsedMs`. */
  | {
      readonly kind: "replica-responded";
      readonly peer: NodeId;
      readonly phase: "read" | "write";
      readonly elapsedMs: number;
    }
  | { readonly kind: "siblings-seen"; readonly key: Key; readonly count: number }
  /** The host must run the program of a transaction. See `transaction.ts`. */
  | {
      readonly kind: "program-due";
      readonly run: number;
      readonly key: Key;
      readonly program: Uint8Array;
    }
  /** The home of a transaction across partitions is done with one attempt. */
  | {
      readonly kind: "attempt-ended";
      readonly result: (typeof ATTEMPT_RESULTS)[number];
      readonly scopes: number;
    }
  /** A participant has asked for the decision, and has then ended its hold. */
  | { readonly kind: "hold-resolved"; readonly finish: "apply" | "drop" }
  | RequestFinished;

/** An attempt that only reads commits too. An unknown one has proposed its decision. */
export const ATTEMPT_RESULTS = ["committed", "conflict", "aborted", "unknown"] as const;

/** It has the fields of `TransactionTiming` only if the request has met such a transaction. */
export interface RequestFinished extends Partial<TransactionTiming> {
  readonly kind: "request-finished";
  readonly operation: OperationKind;
  readonly key: Key;
  readonly outcome: OutcomeName;
  /** Set if the request has ended a transaction or an update. */
  readonly ended?: TransactionProgress;
  readonly elapsedMs: number;
  /**
   * The quorum size, out of `replicaCount`. Both are 0 if the request was rejected on admission.
   */
  readonly needed: number;
  readonly replicaCount: number;
  /** The request was forwarded to another coordinator, which emits its own event for it. */
  readonly isForwarded: boolean;
  /** The W3C trace context, or an empty string if the request is not traced. */
  readonly traceparent: string;
}
