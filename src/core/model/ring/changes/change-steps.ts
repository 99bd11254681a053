/**
 * The steps of a layout change. Each function derives the next layout from the current one:
 *
 *     withTarget ──▶ withStages ─▶ withStages … ─▶ completeChange
 *                        ├─ withTarget: amends the target, or declares members lost
 *                        ├─ revertChange: makes the layout before the change the target
 *                        └─ withPause: pauses or resumes the change
 *
 * Every step increments the epoch. These functions define which steps are possible. The rebalance
 * leader decides when a step is safe, based on the progress that nodes report.
 */
import { assert } from "../../../base/assert.ts";
import { becomesQueue, needsMove, withMoveCanceled, withMoveStarted } from "./bucket-move.ts";
import { type BucketSettingsChange, Catalogue } from "../../buckets/catalogue.ts";
import type { LayoutChange, MoveStage, PartitionMove } from "./layout-change.ts";
import { DRAINING, holdersOf, MOVED, survivorsOf, TRANSFERRING, WAITING } from "./layout-change.ts";
import type { LayoutNode } from "../layout.ts";
import { Layout, LAYOUT_NODES_MAX, layoutFrom } from "../layout.ts";
import type { NodeId } from "../../node-id.ts";
import type { LayoutVoters } from "../layout-voters.ts";

/** The members and owners that a change leads to. */
export type PlannedLayout = Pick<Layout, "nodes" | "owners"> &
  Pick<LayoutChange, "strategy" | "replicas" | "regionReplicas">;

interface StagedMove extends PartitionMove {
  readonly stage: number;
}

/** Like `withTarget`, for a target that is known to be valid. */
export function startChange(layout: Layout, target: PlannedLayout): Layout {
  const next = withTarget(layout, target);
  assert(!("problem" in next), "problem" in next ? next.problem : "");
  return next;
}

/**
 * Starts a change, or amends the one in progress. `newlyLost` are members outside the target that
 * are gone for good. Only the partitions whose holders change get a new epoch.
 */
export function withTarget(
  layout: Layout,
  target: PlannedLayout,
  newlyLost: readonly NodeId[] = [],
): Layout | { readonly problem: string } {
  const { change: before, partitionCount } = layout;
  const epoch = layout.epoch + 1;
  const nodes = unionOf(layout.nodes, target.nodes);
  const leaving = idsNotIn(nodes, target.nodes);
  const lost = [...new Set([...(before?.lost ?? []), ...newlyLost])].sort();
  const epochs = layout.epochs.slice();
  const moves = Array.from({ length: partitionCount }, (_, partition) => {
    const move = amendMove(stagedMove(layout, partition), target.owners(partition), leaving, lost);
    const { owners, coOwners } = holdersOf(survivorsOf(move.from, lost), move.to, move.stage);
    const held = layout.holders(partition);
    if (!isSameList(owners, held.owners) || !isSameList(coOwners, held.coOwners)) {
      epochs[partition] = epoch;
    }
    return move;
  });
  const change: LayoutChange = {
    id: epoch,
    strategy: target.strategy,
    replicas: target.replicas,
    regionReplicas: target.regionReplicas,
    ownerIndexes: ownerTable(layout, nodes, (partition) => target.owners(partition)),
    stages: Uint8Array.from(moves, ({ stage }) => stage),
    amendedMoves: new Map(
      moves.flatMap(({ from, to, stage }, partition) => {
        const isDirect =
          isSameList(from, layout.initialOwners(partition)) &&
          isSameList(to, target.owners(partition));
        return stage === MOVED || isDirect ? [] : [[partition, { from, to }] as const];
      }),
    ),
    leaving,
    joining: [...(before?.joining ?? []), ...idsNotIn(nodes, layout.nodes)].sort(),
    lost,
    isPaused: before?.isPaused ?? false,
  };
  const ownerIndexes = ownerTable(layout, nodes, (partition) => layout.initialOwners(partition));
  return layoutFrom({ ...layout.data, epoch, nodes, ownerIndexes, epochs, change });
}

/**
 * Returns how a partition continues toward new target owners.
 *
 * A transfer that no longer leads there is abandoned. Its new owners have never served reads, so
 * nothing waits for them. A draining partition must finish, unless most of its new owners are lost.
 * They can then serve no read, and the old owners have every write too.
 */
function amendMove(
  move: StagedMove,
  target: readonly NodeId[],
  leaving: readonly NodeId[],
  lost: readonly NodeId[],
): StagedMove {
  const { from, to, stage } = move;
  const [old, next] = [survivorsOf(from, lost), survivorsOf(to, lost)];
  if (stage === DRAINING && next.length === to.length) return move;
  if (stage === TRANSFERRING && old.length > 0 && !to.some((id) => leaving.includes(id))) {
    const changed = [...from, ...to].filter((id) => from.includes(id) !== to.includes(id));
    if (changed.every((id) => to.includes(id) === target.includes(id))) return move;
  }
  const owners = stage === MOVED || (stage === DRAINING && old.length === 0) ? to : from;
  // A partition without a survivor starts empty.
  return moveBetween(survivorsOf(owners, lost).length === 0 ? target : owners, target);
}

/** If only the order of the owners changes, there is no data to transfer. */
function moveBetween(from: readonly NodeId[], to: readonly NodeId[]): StagedMove {
  return { from, to, stage: isSameSet(from, to) ? MOVED : WAITING };
}

function stagedMove(layout: Layout, partition: number): StagedMove {
  return { ...layout.moveOf(partition), stage: layout.change?.stages[partition] ?? MOVED };
}

/**
 * Moves each given partition to an adjacent stage (see `layout-change.ts`). One that ends a move
 * without having reached its target waits for its next move.
 */
export function withStages(layout: Layout, steps: ReadonlyMap<number, MoveStage>): Layout {
  const change = changeOf(layout);
  const epoch = layout.epoch + 1;
  const stages = change.stages.slice();
  const epochs = layout.epochs.slice();
  const amendedMoves = new Map(change.amendedMoves);
  for (const [partition, stage] of steps) {
    assert(Math.abs(stage - stages[partition]!) === 1, "a partition must not skip a stage");
    stages[partition] = stage;
    epochs[partition] = epoch;
    const move = amendedMoves.get(partition);
    if (move === undefined || stage === TRANSFERRING || stage === DRAINING) continue;
    const next = moveBetween(stage === MOVED ? move.to : move.from, layout.nextOwners(partition));
    stages[partition] = next.stage;
    if (next.stage === MOVED) amendedMoves.delete(partition);
    else amendedMoves.set(partition, { from: next.from, to: next.to });
  }
  return new Layout({ ...layout.data, epoch, epochs, change: { ...change, stages, amendedMoves } });
}

/** Pauses or resumes the change. Every partition is read and written as before. */
export function withPause(layout: Layout, isPaused: boolean): Layout {
  const change = { ...changeOf(layout), isPaused };
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, change });
}

/** Declares leaving members lost, and keeps the target. */
export function withLost(
  layout: Layout,
  lost: readonly NodeId[],
): Layout | { readonly problem: string } {
  const change = changeOf(layout);
  const nodes = layout.nodes.filter(({ id }) => !change.leaving.includes(id));
  return withTarget(layout, { ...change, nodes, owners: (each) => layout.nextOwners(each) }, lost);
}

/**
 * Changes the settings of a bucket, or returns `layout` itself if they stay the same. No partition
 * gets a new epoch, so requests and transfers in flight continue. If the bucket needs a move, this
 * only starts that move, and the caller repeats the change after it.
 *
 * With `ifEmpty`, the change is a declaration. It moves only a bucket without live keys, and it
 * neither changes a bucket with a stated kind or group nor cancels a move.
 */
export function withBucketSettings(
  layout: Layout,
  bucket: string,
  change: BucketSettingsChange,
  ifEmpty = false,
): Layout | { readonly problem: string } {
  const { catalogue: before } = layout;
  const move = before.moves.get(bucket);
  if (ifEmpty && (move !== undefined || before.satisfies(bucket, change))) return layout;
  const refusal = ifEmpty ? before.checkDeclaration(bucket, change) : undefined;
  const catalogue = refusal === undefined ? before.with(bucket, change) : { problem: refusal };
  if ("problem" in catalogue) return catalogue;
  const cancelsMove = before.contradictsMove(bucket, change);
  if (catalogue.equals(before) && !cancelsMove) return layout;
  const replicas = Math.min(layout.ownersEach, layout.nextOwners(0).length);
  const problem = catalogue.checkQuorums(replicas, bucket);
  if (problem !== undefined) return { problem };
  const changesGroup = catalogue.namedGroupOf(bucket) !== before.namedGroupOf(bucket);
  // Rule M18: Only a move detects keys, so a declaration needs one even for a sharded group,
  // and for a queue, which would refuse the writes of those keys.
  const createsBucket = ifEmpty && (changesGroup || becomesQueue(before, bucket, catalogue));
  const mustMove = needsMove(before, bucket, catalogue) || createsBucket;
  const mustBeEmpty = ifEmpty || layout.change !== undefined;
  // The switch of a move sets the group, so even a group that needs no move must wait for it.
  const mustWait = mustMove || changesGroup;
  // The move of a declaration would fail at the first key, so an explicit change replaces it.
  const isUsable = move !== undefined && !cancelsMove && (mustBeEmpty || !move.ifEmpty);
  if (mustWait && isUsable) return layout;
  if (mustMove) return withMoveStarted(layout, bucket, catalogue, mustBeEmpty);
  const endsMove = cancelsMove || (mustWait && move !== undefined);
  if (endsMove) return withMoveCanceled(new Layout({ ...layout.data, catalogue }), bucket);
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, catalogue });
}

/** Returns the same layout if it has these flags already. */
export function withKeyspaceEvents(layout: Layout, flags: string): Layout {
  if (flags === layout.catalogue.keyspaceEvents) return layout;
  const catalogue = new Catalogue(layout.catalogue.entries, flags, layout.catalogue.placements);
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, catalogue });
}

/** Suspends or resumes the replacement of dead nodes. It may return the same layout. */
export function withMaintenance(layout: Layout, isSuspended: boolean): Layout {
  if (isSuspended === layout.replacement.isSuspended) return layout;
  const replacement = { ...layout.replacement, isSuspended };
  return new Layout({ ...layout.data, epoch: layout.epoch + 1, replacement });
}

/** Adds to a step that these leaving nodes are replaced, so that they join again if they return. */
export function withReplaced(step: Layout, nodes: readonly NodeId[]): Layout {
  const entries = nodes.map((id) => ({ ...step.node(id)!, address: "" }));
  const replaced = [...step.replacement.replaced, ...entries].slice(-LAYOUT_NODES_MAX);
  return new Layout({ ...step.data, replacement: { ...step.replacement, replaced } });
}

/** Replaces the layout voters, with one set or with two during a handover. */
export function withVoters(layout: Layout, voters: LayoutVoters): Layout {
  const epoch = layout.epoch + 1;
  return new Layout({ ...layout.data, epoch, voters, votersSince: epoch });
}

/** Makes the layout before the change its target, and resumes the change. */
export function revertChange(layout: Layout): Layout | { readonly problem: string } {
  const change = changeOf(layout);
  const nodes = layout.nodes.filter(({ id }) => !change.joining.includes(id));
  const lost = change.lost.filter((id) => !change.joining.includes(id));
  if (lost.length > 0) {
    return {
      problem: `the change cannot be reverted, because it declared ${lost.join(", ")} lost`,
    };
  }
  const resumed = new Layout({ ...layout.data, change: { ...change, isPaused: false } });
  return withTarget(resumed, {
    ...layout.data,
    nodes,
    owners: (each) => layout.initialOwners(each),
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
  const ownerIndexes = ownerTable(layout, nodes, (partition) => layout.owners(partition));
  const removed = [...layout.removed, ...leaving].sort();
  const epoch = layout.epoch + 1;
  const head = { ...layout.data, epoch, strategy, replicas, regionReplicas, nodes };
  return new Layout({ ...head, ownerIndexes, removed, change: undefined });
}

/** Like `completeChange`, but `kept` stay as the leaving members of a change that moves nothing. */
export function completeChangeExcept(layout: Layout, kept: readonly NodeId[]): Layout {
  const [change, { data }] = [changeOf(layout), completeChange(layout)];
  const removed = data.removed!.filter((id) => !kept.includes(id));
  const nodes = layout.nodes.filter(({ id }) => !removed.includes(id));
  const ownerIndexes = ownerTable(layout, nodes, (partition) => layout.owners(partition));
  const lost = change.lost.filter((id) => kept.includes(id));
  // They also count as joining, because they own nothing in the layout that a revert restores.
  const rest = { ...change, ownerIndexes, leaving: kept, joining: kept, lost };
  return new Layout({ ...data, nodes, ownerIndexes, removed, change: rest });
}

function changeOf({ change }: Layout): LayoutChange {
  assert(change !== undefined, "no layout change is in progress");
  return change;
}

function idsNotIn(nodes: readonly LayoutNode[], others: readonly LayoutNode[]): readonly NodeId[] {
  const known = new Set(others.map(({ id }) => id));
  return nodes.map(({ id }) => id).filter((id) => !known.has(id));
}

/** Returns the owners of all partitions as indexes into `nodes`. */
function ownerTable(
  { partitionCount }: Layout,
  nodes: readonly LayoutNode[],
  ownersOf: (partition: number) => readonly NodeId[],
): Uint16Array {
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const rows: number[] = [];
  for (let partition = 0; partition < partitionCount; partition++) {
    for (const owner of ownersOf(partition)) rows.push(indexes.get(owner)!);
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

function isSameList(left: readonly NodeId[], right: readonly NodeId[]): boolean {
  return left.length === right.length && left.every((node, at) => node === right[at]);
}
