/**
 * Request and response types of the admin commands that inspect and change the layout.
 *
 *     status    the node's current layout, the progress of a change, and the nodes it waits for
 *     change    move to a desired layout, planned by the node from the epoch that the operator saw
 *     revert    reverse the change in progress
 *     pause     keep the change in its current state and stop moving data
 *     resume    continue a paused change
 *
 * All commands except status return once the voters have agreed or failed to. Data moves
 * afterwards; poll the status to follow it.
 */
import type { NodeId } from "../../model/node-id.ts";
import type { NodeSpec } from "../../model/ring/node-layout.ts";
import type { TargetLayout } from "../../model/ring/placement/desired-layout.ts";
import type { Count } from "../../base/count.ts";

/** A running node that is not a member, and offers to take the place of a dead one. */
export interface Standby {
  /** The node under its name. */
  readonly node: NodeSpec;
  /** The size of the rows that each of its processes can store. */
  readonly freeBytes: Count;
}

/** What an operator needs to name a standby in a command. */
export interface StandbyNode {
  readonly id: string;
  readonly address: string;
  readonly zone: string;
  readonly processes: number;
}

export interface LayoutChangeRequest {
  /** The epoch that the change was planned against. At any other epoch, nothing is changed. */
  readonly baseEpoch: Count;
  readonly target: TargetLayout;
  /**
   * Leaving members that are gone for good. Writes that only they stored are lost.
   * @maxItems LAYOUT_NODES_MAX
   */
  readonly lost?: readonly NodeId[] | undefined;
}

/** The reasons why a layout change may be waiting for a node. */
export const WAIT_REASONS = [
  "down",
  "too-few-owners",
  "behind",
  "receiving",
  "erasing",
  "handing-off",
  "only-copy",
  "voting",
] as const;

export interface LayoutWait {
  readonly node: NodeId;
  readonly reason: (typeof WAIT_REASONS)[number];
  readonly partitions: Count;
}

/** A partition that is being transferred to the reporting node. */
export interface LayoutTransfer {
  readonly partition: Count;
  readonly waitsFor: NodeId | undefined;
  readonly rows: Count;
  readonly bytes: Count;
  /** The rows that were read only to check the copy. */
  readonly checkedRows: Count;
}

export interface LayoutReport {
  readonly epoch: Count;
  readonly isChanging: boolean;
  /**
   * The number of partitions in each stage: waiting, transferring, draining and moved.
   * @length 4
   */
  readonly stages: readonly Count[];
  /** Known only to the voter that leads the change. It is empty on other nodes. */
  readonly waits: readonly LayoutWait[];
  readonly transfers: readonly LayoutTransfer[];
}

export interface LayoutRejection {
  readonly kind: "rejected";
  /** @maxLength PROBLEM_LENGTH_MAX */
  readonly problem: string;
}

export type LayoutCommandResult =
  /** The command took effect at this epoch. Data may still be moving. */
  | { readonly kind: "agreed"; readonly epoch: Count }
  /** Nothing changed, because the cluster is now at this epoch. */
  | { readonly kind: "outdated"; readonly epoch: Count }
  /** Nothing changed, because too few voters responded. */
  | { readonly kind: "unavailable"; readonly needed: Count; readonly got: Count }
  /** The voters did not respond in time. The command may or may not take effect. */
  | { readonly kind: "unknown" }
  | LayoutRejection;

/** Returns the report for a node that is not running. */
export function emptyReport(epoch: number): LayoutReport {
  return { epoch, isChanging: false, stages: [0, 0, 0, 0], waits: [], transfers: [] };
}
