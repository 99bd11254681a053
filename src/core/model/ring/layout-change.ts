/**
 * A layout on its way to another one: partition by partition, while clients read and write.
 *
 *     stage       reads and coordinates   writes must be held by     and meanwhile
 *     waiting     old owners              old owners
 *     filling     old owners              old and new owners         new ones are brought the rest
 *     draining    new owners              new and old owners         nobody goes by the old row
 *     moved       new owners              new owners
 *
 * A write of the two middle stages is held by W of the old owners *and* by W of the new ones. With
 * one of the two left out, or the other order of steps, acknowledged writes were lost.
 *
 * The same change backwards is a change too: old and new trade places, and so do the stages, but
 * what was only filling is home at once. That is how one is called off.
 *
 * One that is paused stays as it is: no partition takes a step, and nobody is brought anything.
 */
import type { NodeId } from "./node-id.ts";

export const WAITING = 0;
export const TRANSFERRING = 1;
export const DRAINING = 2;
export const MOVED = 3;
export type MoveStage = typeof WAITING | typeof TRANSFERRING | typeof DRAINING | typeof MOVED;

export interface LayoutChange {
  /** What the layout will say of itself when everything has moved. */
  readonly strategy: string;
  readonly replicas: number;
  /** The row of each partition then: as `LayoutData.ownerIndexes`, all of one length. */
  readonly ownerIndexes: Uint16Array;
  /** How far each partition has come. */
  readonly stages: Uint8Array;
  /** Members that are none any more when everything has moved. */
  readonly leaving: readonly NodeId[];
  /** Members that were none before: those who leave when it is turned back. */
  readonly joining: readonly NodeId[];
  readonly isPaused: boolean;
}

/** Who has to do with a partition at the moment. */
export interface PartitionHolders {
  /** The preference list: they are read, and they coordinate. Home first. */
  readonly owners: readonly NodeId[];
  /** Writes must be held by enough of these too. Empty but for partitions on the move. */
  readonly coOwners: readonly NodeId[];
  /** Owners, then those who are only co-owners: everybody who is told a write. */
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
