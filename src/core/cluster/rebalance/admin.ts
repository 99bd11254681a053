/**
 * What an operator may ask of a node about the layout of its cluster, and what the node says.
 *
 *     look      which layout it goes by, how far the change under way is, what that waits for
 *     change    the cluster shall be so: planned by the node, from the very layout that was seen
 *     back      the change under way shall go back to where it came from
 *     pause     the change under way shall stay as it is, and move nothing
 *     resume    it shall go on
 *
 * All but the first are answered when the voters have agreed, or could not. Rows move afterwards:
 * to follow them is to look again.
 */
import type { NodeId } from "../../model/ring/node-id.ts";
import type { TargetLayout } from "../../model/ring/desired-layout.ts";

export interface LayoutChangeRequest {
  /** The epoch that the change was planned for. At any other epoch, nothing is changed. */
  readonly baseEpoch: number;
  readonly goal: TargetLayout;
}

/** Why a change does not go on. */
export const WAIT_REASONS = [
  "down",
  "behind",
  "receiving",
  "erasing",
  "handing-off",
  "voting",
] as const;

export interface LayoutWait {
  readonly node: NodeId;
  readonly reason: (typeof WAIT_REASONS)[number];
  readonly partitions: number;
}

/** A partition on its way to the node that tells it. */
export interface LayoutTransfer {
  readonly partition: number;
  readonly waitsFor: NodeId | undefined;
  readonly rows: number;
  readonly bytes: number;
}

export interface LayoutReport {
  readonly epoch: number;
  readonly isChanging: boolean;
  /** Partitions that wait, are being filled, are drained, have moved. */
  readonly stages: readonly number[];
  /** Of the voter that leads the change; others know none. */
  readonly waits: readonly LayoutWait[];
  readonly transfers: readonly LayoutTransfer[];
}

export interface LayoutRejection {
  readonly kind: "refused";
  readonly problem: string;
}

export type LayoutCommandResult =
  /** It is so, or on its way to it, from this epoch on. */
  | { readonly kind: "agreed"; readonly epoch: number }
  /** Nothing was done: this is the epoch by now. */
  | { readonly kind: "outdated"; readonly epoch: number }
  /** Nothing was done: so many voters are needed, and could be asked. */
  | { readonly kind: "unavailable"; readonly needed: number; readonly got: number }
  /** Voters were asked and did not answer in time: it may be agreed on, or not. */
  | { readonly kind: "unknown" }
  | LayoutRejection;

/** Of a node that does not run. */
export function emptyReport(epoch: number): LayoutReport {
  return { epoch, isChanging: false, stages: [0, 0, 0, 0], waits: [], transfers: [] };
}
