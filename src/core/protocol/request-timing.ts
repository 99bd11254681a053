/** The parts of the time between the admission of a request and its response. */
import type { NodeId } from "../model/node-id.ts";

/** What transactions across partitions have added to a request. */
export interface TransactionTiming {
  /** The number of its scopes if the request is such a transaction, and otherwise 0. */
  readonly scopes: number;
  /** The wait of its home for the participants, which includes their waits for holds. */
  readonly prepareMs: number;
  /** The wait for a scope that another transaction holds. */
  readonly holdMs: number;
}

/** The parts do not overlap. A wait for a quorum counts toward the response that completed it. */
export interface RequestTiming extends TransactionTiming {
  /** The wait in a write stall, for earlier requests of the same keys, or for an index. */
  readonly queueMs: number;
  /** The runs of a transaction's program. */
  readonly scriptMs: number;
  /** The wait for the coordinator's own disk. */
  readonly diskMs: number;
  /** The wait for other replicas, which includes the network and their disks. */
  readonly replicaMs: number;
  /** The replicas that caused the longest such wait, if they are known. */
  readonly replicas: readonly NodeId[];
  /** The part of a forwarded request that its coordinator has not accounted for. */
  readonly forwardMs: number;
  /** The node to which the request was last forwarded. */
  readonly forwardedTo: NodeId | undefined;
}

/** The timing of a request that has not waited for anything. */
export const NO_WAITS: RequestTiming = {
  queueMs: 0,
  scriptMs: 0,
  diskMs: 0,
  replicaMs: 0,
  replicas: [],
  forwardMs: 0,
  forwardedTo: undefined,
  scopes: 0,
  prepareMs: 0,
  holdMs: 0,
};

export function totalMsOf(timing: RequestTiming): number {
  const { queueMs, scriptMs, diskMs, replicaMs, forwardMs, prepareMs, holdMs } = timing;
  return queueMs + scriptMs + diskMs + replicaMs + forwardMs + prepareMs + holdMs;
}

/** Whether the request is a transaction across partitions, or has waited a microsecond for one. */
export function hasTransactionTiming({ scopes, holdMs }: TransactionTiming): boolean {
  return scopes > 0 || holdMs >= 0.001;
}
