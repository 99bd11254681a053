/** The parts of the time between the admission of a request and its response. */
import type { NodeId } from "../model/node-id.ts";

/** The parts do not overlap. A wait for a quorum counts toward the response that completed it. */
export interface RequestTiming {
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
};

export function totalMsOf(timing: RequestTiming): number {
  return timing.queueMs + timing.scriptMs + timing.diskMs + timing.replicaMs + timing.forwardMs;
}
