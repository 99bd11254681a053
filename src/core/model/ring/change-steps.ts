/**
 * The steps of a change, each of which makes the next layout of the last one:
 *
 *     beginChange ─▶ withStages ─▶ withStages … ─▶ settle
 *                        ├─ turnBack: the same change, from there to here
 *                        └─ withPause: nothing moves before the next one
 *
 * Every step is one epoch further. They say what is possible, not when it is right: that is known
 * to whoever has heard what the nodes hold.
 */
import { assert } from "../../base/assert.ts";
import type { LayoutChange, MoveStage } from "./layout-change.ts";
import { TRANSFERRING, MOVED, WAITING } from "./layout-change.ts";
import type { LayoutData, LayoutNode } from "./layout.ts";
import { Layout } from "./layout.ts";
import type { NodeId } from "./node-id.ts";
import type { LayoutVoters } from "./voters.ts";

/** From one settled layout to the next, which was planned as if nothing had to be moved. */
export function startChange(from: Layout, to: Layout): Layout {
  return new Layout(changeFrom(from, to));
}

/** Not a layout yet: more may have to hold a partition on the way than can. */
export function changeFrom(from: Layout, to: Layout): LayoutData {
  assert(from.change === undefined, "one change at a time");
  assert(from.partitionCount === to.partitionCount, "a cluster keeps its partition count");
  const epoch = from.epoch + 1;
  const nodes = unionOf(from.nodes, to.nodes);
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const epochs = from.epochs.slice();
  const stages = new Uint8Array(from.partitionCount).fill(MOVED);
  for (let partition = 0; partition < from.partitionCount; partition++) {
    const before = from.owners(partition);
    const after = to.owners(partition);
    if (before.join() === after.join()) continue;
    // The same owners in another order have nothing to bring each other.
    if (isSameSet(before, after)) epochs[partition] = epoch;
    else stages[partition] = WAITING;
  }
  const change: LayoutChange = {
    strategy: to.strategy,
    replicas: to.replicas,
    ownerIndexes: reindexed(to, indexes),
    stages,
    leaving: idsNotIn(from, to),
    joining: idsNotIn(to, from),
    isPaused: false,
  };
  const ownerIndexes = reindexed(from, indexes);
  return { ...from.data, epoch, nodes, ownerIndexes, epochs, change };
}

/** Partitions that go to another stage. */
export function withStages(layout: Layout, steps: ReadonlyMap<number, MoveStage>): Layout {
  const change = changeOf(layout);
  const epoch = layout.epoch + 1;
  const stages = change.stages.slice();
  const epochs = layout.epochs.slice();
  for (const [partition, stage] of steps) {
    assert(Math.abs(stage - stages[partition]!) === 1, "a partition leaves out no stage");
    stages[partition] = stage;
    epochs[partition] = epoch;
  }
  return new Layout({ ...layout.data, epoch, epochs, change: { ...change, stages } });
}

/** Nothing else is different: every partition is read and written as before. */
export function withPause(layout: Layout, isPaused: boolean): Layout {
  const change = { ...changeOf(layout), isPaused };
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, change });
}

/** Others agree on layouts from now on, or two sets of them do. */
export function withVoters(layout: Layout, voters: LayoutVoters): Layout {
  const epoch = layout.epoch + 1;
  return new Layout({ ...layout.data, epoch, voters, votersSince: epoch });
}

/**
 * The same layout, with an epoch that begins now for all that a node holds: nothing that it has
 * said of it in an earlier one counts any more.
 */
export function withFence(layout: Layout, node: NodeId): Layout {
  const epoch = layout.epoch + 1;
  const epochs = layout.epochs.map((each, partition) => {
    return layout.isHolder(node, partition) ? epoch : each;
  });
  return new Layout({ ...layout.data, epoch, epochs });
}

/**
 * Back to where it came from. What has moved moves back, what was on its way goes home: whoever was
 * to come is to leave, and who was to leave stays. What was only being filled is home at once: next
 * owners that nobody has ever read need not be waited for, and may be why it is turned back.
 */
export function revertChange(layout: Layout): Layout {
  const change = changeOf(layout);
  const epoch = layout.epoch + 1;
  const epochs = layout.epochs.map((each, partition) =>
    change.stages[partition] === TRANSFERRING ? epoch : each,
  );
  const { strategy, replicas, ownerIndexes } = layout;
  return new Layout({
    ...layout.data,
    epoch,
    epochs,
    strategy: change.strategy,
    replicas: change.replicas,
    ownerIndexes: change.ownerIndexes,
    change: {
      strategy,
      replicas,
      ownerIndexes,
      stages: change.stages.map((stage) => (stage === TRANSFERRING ? MOVED : MOVED - stage)),
      leaving: change.joining,
      joining: change.leaving,
      isPaused: false,
    },
  });
}

/** Everything has moved: the change is over, and who was to leave is no member any more. */
export function completeChange(layout: Layout): Layout {
  const { strategy, replicas, stages, leaving } = changeOf(layout);
  assert(
    stages.every((stage) => stage === MOVED),
    "a change is over when all has moved",
  );
  const nodes = layout.nodes.filter(({ id }) => !leaving.includes(id));
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const ownerIndexes = reindexed(layout, indexes);
  const removed = [...layout.removed, ...leaving].sort();
  const epoch = layout.epoch + 1;
  const head = { ...layout.data, epoch, strategy, replicas, nodes };
  return new Layout({ ...head, ownerIndexes, removed, change: undefined });
}

function changeOf({ change }: Layout): LayoutChange {
  assert(change !== undefined, "no change is under way");
  return change;
}

/** Nodes of the one that are none of the other. */
function idsNotIn({ nodes }: Layout, other: Layout): readonly NodeId[] {
  return nodes.map(({ id }) => id).filter((id) => other.node(id) === undefined);
}

/** The owners of now, as a table of other indexes. */
function reindexed(layout: Layout, indexes: ReadonlyMap<NodeId, number>): Uint16Array {
  const rows: number[] = [];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    for (const owner of layout.owners(partition)) rows.push(indexes.get(owner)!);
  }
  return Uint16Array.from(rows);
}

/** Ascending by id. What the later one says of a node holds. */
function unionOf(before: readonly LayoutNode[], after: readonly LayoutNode[]): LayoutNode[] {
  const byId = new Map([...before, ...after].map((node) => [node.id, node]));
  return [...byId.values()].sort((left, right) => (left.id < right.id ? -1 : 1));
}

function isSameSet(left: readonly NodeId[], right: readonly NodeId[]): boolean {
  return left.length === right.length && left.every((node) => right.includes(node));
}
