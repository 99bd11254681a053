/**
 * The state of a layout change in progress. Partitions move individually while clients keep reading
 * and writing.
 *
 *     stage          reads and coordination   writes need a quorum of   meanwhile
 *     waiting        old owners               old owners
 *     transferring   old owners               old and new owners        new owners receive data
 *     draining       new owners               new and old owners        reads leave the old owners
 *     moved          new owners               new owners
 *
 * In the two middle stages, a write needs W of the old owners and also W of the new owners.
 * Omitting either quorum, or reordering the stages, loses acknowledged writes.
 *
 * The target can be amended at any time (see `change-steps.ts`). A partition then continues from
 * the owners that it has reached, and may pass through the stages again.
 *
 * While a change is paused, no partition changes stage and no data is transferred.
 *
 * An operator may declare leaving members lost. Where the other old owners are not a majority, they
 * then become the only old owners, and quorums are counted among them.
 */
import type { NodeId } from "../../node-id.ts";
import type { Replication } from "../regions.ts";

export const WAITING = 0;
export const TRANSFERRING = 1;
export const DRAINING = 2;
export const MOVED = 3;
export type MoveStage = typeof WAITING | typeof TRANSFERRING | typeof DRAINING | typeof MOVED;

/** The strategy and the replica counts are those of the layout after the change. */
export interface LayoutChange extends Replication {
  readonly strategy: string;
  /** The owner table after the change, in the format of `LayoutData.ownerIndexes`. */
  readonly ownerIndexes: Uint16Array;
  /** The `MoveStage` of each partition. */
  readonly stages: Uint8Array;
  /** The moves that do not lead from the owners before the change to those after it. */
  readonly amendedMoves: ReadonlyMap<number, PartitionMove>;
  /** The epoch at which the target was set. Every step raises the layout's epoch, but not this. */
  readonly id: number;
  /** Members that are removed when the change completes. */
  readonly leaving: readonly NodeId[];
  /** Members that the change has added. After an amendment, they may be leaving too. */
  readonly joining: readonly NodeId[];
  /** Leaving members that the operator has declared lost, together with their data. */
  readonly lost: readonly NodeId[];
  readonly isPaused: boolean;
}

/** The old and the new owners to which the stage of a partition refers, including lost ones. */
export interface PartitionMove {
  readonly from: readonly NodeId[];
  readonly to: readonly NodeId[];
}

/** Returns the members that the change adds, and that are still in its target. */
export function addedBy({ joining, leaving }: LayoutChange): readonly NodeId[] {
  return joining.filter((id) => !leaving.includes(id));
}

/** The nodes that currently hold a partition. */
export interface PartitionHolders {
  /** The preference list, preferred coordinator first. These nodes serve reads and coordinate. */
  readonly owners: readonly NodeId[];
  /**
   * A second set from which writes also need a quorum. It is empty unless the partition is moving.
   */
  readonly coOwners: readonly NodeId[];
  /** All nodes that receive writes: the owners, then the remaining co-owners. */
  readonly all: readonly NodeId[];
}

const NO_NODES: readonly NodeId[] = [];

export function holdersOf(
  before: readonly NodeId[],
  after: readonly NodeId[],
  stage: number,
): PartitionHolders {
  const owners = stage < DRAINING ? before : after;
  if (stage === WAITING || stage === MOVED) return { owners, coOwners: NO_NODES, all: owners };
  const coOwners = stage === TRANSFERRING ? after : before;
  const all = [...owners, ...coOwners.filter((node) => !owners.includes(node))];
  return { owners, coOwners, all };
}

/**
 * Returns the owners among which a quorum is counted. A set that still has a majority
 * stays complete, so that its quorums intersect all earlier ones.
 */
export function survivorsOf(
  set: readonly NodeId[],
  lost: readonly NodeId[] = NO_NODES,
): readonly NodeId[] {
  if (lost.length === 0) return set;
  const survivors = set.filter((node) => !lost.includes(node));
  return 2 * survivors.length > set.length ? set : survivors;
}
