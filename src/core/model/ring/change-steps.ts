/**
 * The steps of a layout change. Each function derives the next layout from the current one:
 *
 *     startChange ─▶ withStages ─▶ withStages … ─▶ completeChange
 *                        ├─ revertChange: reverses the direction of the change
 *                        ├─ withLost: continues without members that are gone for good
 *                        ├─ withLostRegions: also removes regions that are gone for good
 *                        └─ withPause: pauses or resumes the change
 *
 * Every step increments the epoch. These functions define which steps are possible. The rebalance
 * leader decides when a step is safe, based on the progress that nodes report.
 */
import { assert } from "../../base/assert.ts";
import { withMoveCanceled, withMoveStarted } from "./bucket-move.ts";
import { type BucketSettingsChange, Catalogue } from "./catalogue.ts";
import type { LayoutChange, MoveStage } from "./layout-change.ts";
import { TRANSFERRING, MOVED, WAITING } from "./layout-change.ts";
import type { LayoutData, LayoutNode } from "./layout.ts";
import { Layout, layoutFrom } from "./layout.ts";
import type { NodeId } from "./node-id.ts";
import { replicasOfMembers } from "./regions.ts";
import { movesKeys, placementSettingsOf } from "./unsharded.ts";
import type { LayoutVoters } from "./voters.ts";

/** Starts a change from a stable layout to the planned layout `to`. */
export function startChange(from: Layout, to: Layout): Layout {
  return new Layout(changeFrom(from, to));
}

/**
 * Returns the data for the first layout of a change. It is not yet validated: a moving partition
 * may have more holders (old plus new owners) than a layout allows.
 */
export function changeFrom(from: Layout, to: Layout): LayoutData {
  assert(from.change === undefined, "a layout change is already in progress");
  assert(
    from.partitionCount === to.partitionCount,
    "a layout change must keep the partition count",
  );
  const epoch = from.epoch + 1;
  const nodes = unionOf(from.nodes, to.nodes);
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const epochs = from.epochs.slice();
  const stages = new Uint8Array(from.partitionCount).fill(MOVED);
  for (let partition = 0; partition < from.partitionCount; partition++) {
    const before = from.owners(partition);
    const after = to.owners(partition);
    if (before.join() === after.join()) continue;
    // If only the order of the owners changes, there is no data to transfer.
    if (isSameSet(before, after)) epochs[partition] = epoch;
    else stages[partition] = WAITING;
  }
  const change: LayoutChange = {
    strategy: to.strategy,
    replicas: to.replicas,
    regionReplicas: to.regionReplicas,
    ownerIndexes: reindexed(to, indexes),
    stages,
    leaving: idsNotIn(from, to),
    joining: idsNotIn(to, from),
    lost: [],
    isPaused: false,
  };
  const ownerIndexes = reindexed(from, indexes);
  return { ...from.data, epoch, nodes, ownerIndexes, epochs, change };
}

/**
 * Moves each given partition to an adjacent stage. The stages are waiting, transferring, draining
 * and moved (see `layout-change.ts`).
 */
export function withStages(layout: Layout, steps: ReadonlyMap<number, MoveStage>): Layout {
  const change = changeOf(layout);
  const epoch = layout.epoch + 1;
  const stages = change.stages.slice();
  const epochs = layout.epochs.slice();
  for (const [partition, stage] of steps) {
    assert(Math.abs(stage - stages[partition]!) === 1, "a partition must not skip a stage");
    stages[partition] = stage;
    epochs[partition] = epoch;
  }
  return new Layout({ ...layout.data, epoch, epochs, change: { ...change, stages } });
}

/** Pauses or resumes the change. Every partition is read and written as before. */
export function withPause(layout: Layout, isPaused: boolean): Layout {
  const change = { ...changeOf(layout), isPaused };
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, change });
}

/**
 * Declares leaving members lost, in the step from `base` to `next`. That step starts a change, or
 * is omitted if `base` has one in progress. Partitions whose holders change get a new epoch.
 */
export function withLost(
  base: Layout,
  nodes: readonly NodeId[],
  next: Layout = base,
): Layout | { readonly problem: string } {
  const change = changeOf(next);
  const epoch = base.epoch + 1;
  const lost = [...new Set([...change.lost, ...nodes])].sort();
  const declared = layoutFrom({ ...next.data, epoch, change: { ...change, lost } });
  if ("problem" in declared) return declared;
  const epochs = next.epochs.map((each, partition) => {
    const isSame = declared.holders(partition).all.length === next.holders(partition).all.length;
    return isSame ? each : epoch;
  });
  return new Layout({ ...declared.data, epochs });
}

/**
 * Declares members lost in the change in progress, and removes each region that has no other member
 * from its target. Returns undefined if the target has no such region. Such a change could neither
 * finish nor be reverted, and the remaining regions keep their planned owners.
 *
 * A partition whose surviving owners do not change starts again, so that they copy each other's
 * rows. The others keep their stage, because their old owners may have deleted the rows.
 */
export function withLostRegions(
  layout: Layout,
  nodes: readonly NodeId[],
): Layout | { readonly problem: string } | undefined {
  const change = changeOf(layout);
  const lost = [...change.lost, ...nodes];
  const survivors = layout.nodes.filter(({ id }) => !lost.includes(id));
  const regions = new Set(survivors.map(({ region }) => region));
  const remains = (index: number): boolean => regions.has(layout.nodes[index]!.region);
  if (change.ownerIndexes.every(remains)) return undefined;
  const ownerIndexes = change.ownerIndexes.filter(remains);
  const stages = change.stages.map((stage, partition) => {
    const [before, after] = [layout.ownerIndexes, ownerIndexes].map((table) => {
      const width = table.length / layout.partitionCount;
      const row = table.subarray(partition * width, (partition + 1) * width).filter(remains);
      return Array.from(row, (index) => layout.nodes[index]!.id);
    });
    return isSameSet(before!, after!) ? WAITING : stage;
  });
  const gone = layout.nodes.filter((_, index) => !remains(index)).map(({ id }) => id);
  const leaving = [...new Set([...change.leaving, ...gone])].sort();
  const regionReplicas = replicasOfMembers(survivors, change.regionReplicas);
  const epoch = layout.epoch + 1;
  const next = layoutFrom({
    ...layout.data,
    epoch,
    epochs: layout.epochs.map(() => epoch),
    change: { ...change, regionReplicas, ownerIndexes, stages, leaving },
  });
  return "problem" in next ? next : withLost(layout, nodes, next);
}

/**
 * Changes the settings of a bucket, or returns `layout` itself if they stay the same. No partition
 * gets a new epoch, so requests and transfers in flight continue. If the keys must move, this only
 * starts that move, and the caller repeats the change after it.
 */
export function withBucketSettings(
  layout: Layout,
  bucket: string,
  change: BucketSettingsChange,
): Layout | { readonly problem: string } {
  const catalogue = layout.catalogue.with(bucket, change);
  if ("problem" in catalogue) return catalogue;
  const cancelsMove = catalogue.contradictsMove(bucket, change);
  if (catalogue.equals(layout.catalogue) && !cancelsMove) return layout;
  const problem = catalogue.checkQuorums(Math.min(layout.ownersEach, layout.nextOwners(0).length));
  if (problem !== undefined) return { problem };
  const wanted = placementSettingsOf(catalogue, bucket);
  if (movesKeys(layout.catalogue, bucket, wanted)) {
    const isRunning = catalogue.moves.has(bucket) && !cancelsMove;
    return isRunning ? layout : withMoveStarted(layout, bucket, wanted);
  }
  if (cancelsMove) return withMoveCanceled(new Layout({ ...layout.data, catalogue }), bucket);
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, catalogue });
}

/** Returns the same layout if it has these flags already. */
export function withKeyspaceEvents(layout: Layout, flags: string): Layout {
  if (flags === layout.catalogue.keyspaceEvents) return layout;
  const catalogue = new Catalogue(layout.catalogue.entries, flags, layout.catalogue.placements);
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, catalogue });
}

/** Replaces the layout voters, with one set or with two during a handover. */
export function withVoters(layout: Layout, voters: LayoutVoters): Layout {
  const epoch = layout.epoch + 1;
  return new Layout({ ...layout.data, epoch, voters, votersSince: epoch });
}

/**
 * Reverses the change: moved partitions move back, joining nodes leave, and leaving nodes stay. A
 * partition that is still transferring returns to its old owners immediately. Its new owners have
 * never served reads, so there is no need to wait for them, and their failure may be the reason for
 * the revert.
 */
export function revertChange(layout: Layout): Layout {
  const change = changeOf(layout);
  assert(change.lost.length === 0, "lost members must not own partitions again");
  const epoch = layout.epoch + 1;
  const epochs = layout.epochs.map((each, partition) =>
    change.stages[partition] === TRANSFERRING ? epoch : each,
  );
  const { strategy, replicas, regionReplicas, ownerIndexes } = layout;
  return new Layout({
    ...layout.data,
    epoch,
    epochs,
    strategy: change.strategy,
    replicas: change.replicas,
    regionReplicas: change.regionReplicas,
    ownerIndexes: change.ownerIndexes,
    change: {
      strategy,
      replicas,
      regionReplicas,
      ownerIndexes,
      stages: change.stages.map((stage) => (stage === TRANSFERRING ? MOVED : MOVED - stage)),
      leaving: change.joining,
      joining: change.leaving,
      lost: [],
      isPaused: false,
    },
  });
}

/** Ends the change once every partition has moved, and removes the leaving nodes. */
export function completeChange(layout: Layout): Layout {
  const { strategy, replicas, regionReplicas, stages, leaving } = changeOf(layout);
  assert(
    stages.every((stage) => stage === MOVED),
    "all partitions must have moved before a change completes",
  );
  const nodes = layout.nodes.filter(({ id }) => !leaving.includes(id));
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const ownerIndexes = reindexed(layout, indexes);
  const removed = [...layout.removed, ...leaving].sort();
  const epoch = layout.epoch + 1;
  const head = { ...layout.data, epoch, strategy, replicas, regionReplicas, nodes };
  return new Layout({ ...head, ownerIndexes, removed, change: undefined });
}

function changeOf({ change }: Layout): LayoutChange {
  assert(change !== undefined, "no layout change is in progress");
  return change;
}

/** Returns the ids of the first layout's nodes that are not in `other`. */
function idsNotIn({ nodes }: Layout, other: Layout): readonly NodeId[] {
  return nodes.map(({ id }) => id).filter((id) => other.node(id) === undefined);
}

/** Returns the layout's current owner table, translated to the given node indexes. */
function reindexed(layout: Layout, indexes: ReadonlyMap<NodeId, number>): Uint16Array {
  const rows: number[] = [];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    for (const owner of layout.owners(partition)) rows.push(indexes.get(owner)!);
  }
  return Uint16Array.from(rows);
}

/** Returns the union, sorted by id. For a node in both lists, the entry in `after` wins. */
function unionOf(before: readonly LayoutNode[], after: readonly LayoutNode[]): LayoutNode[] {
  const byId = new Map([...before, ...after].map((node) => [node.id, node]));
  return [...byId.values()].sort((left, right) => (left.id < right.id ? -1 : 1));
}

function isSameSet(left: readonly NodeId[], right: readonly NodeId[]): boolean {
  return left.length === right.length && left.every((node) => right.includes(node));
}
