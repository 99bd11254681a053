/**
 * The layout as plain data, for people and programs that look at it: JSON.stringify shows all of
 * it.
 */
import { balanceOf } from "../../core/model/ring/balance.ts";
import { MOVED } from "../../core/model/ring/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { resolveStrategy } from "../../core/model/ring/strategies.ts";

export interface LayoutView {
  readonly clusterId: string;
  readonly epoch: number;
  /** Equal on two nodes exactly when they agree on every owner. */
  readonly fingerprint: string;
  /** The placement strategy that made it, and the tokens of a node where it has any, else 0. */
  readonly strategy: string;
  readonly virtualNodes: number;
  readonly replicas: number;
  readonly partitionCount: number;
  /** Ascending by id. */
  readonly nodes: readonly NodeView[];
  /** The owners of each partition, home first. */
  readonly owners: readonly (readonly string[])[];
  /** The share of the node that owns most, over the mean: 1 is perfectly even. */
  readonly maxOverMean: number;
  /** Null while the cluster stays as it is. */
  readonly change: ChangeView | null;
}

/** On its way to another layout, partition by partition. */
export interface ChangeView {
  readonly strategy: string;
  readonly virtualNodes: number;
  readonly replicas: number;
  /** Nodes that are none any more when it is over. */
  readonly leaving: readonly string[];
  /** The owners of each partition then, home first. */
  readonly owners: readonly (readonly string[])[];
  /** Partitions whose owners are those already, and all that there are. */
  readonly moved: number;
  readonly partitions: number;
  /** Nothing moves before an operator lets it go on. */
  readonly isPaused: boolean;
}

export interface NodeView {
  readonly id: string;
  /** Empty where the settings left it to seeds, and nobody has told it. */
  readonly address: string;
  readonly weight: number;
  readonly zone: string;
  /** Partitions it owns, and how many of those it is the home of. */
  readonly partitions: number;
  readonly preferred: number;
  /** What it owns over what its weight entitles it to. */
  readonly share: number;
}

export function layoutView(layout: Layout): LayoutView {
  const { clusterId, epoch, strategy, replicas, partitionCount } = layout;
  const balance = balanceOf(layout);
  const nodes = layout.nodes.map(({ id, address, weight, zone }) => {
    const { partitions, coordinated: preferred, share } = balance.perNode.get(id)!;
    return { id, address, weight, zone, partitions, preferred, share };
  });
  return {
    clusterId,
    epoch,
    fingerprint: layout.fingerprint(),
    ...resolveStrategy(strategy),
    replicas,
    partitionCount,
    nodes,
    owners: Array.from({ length: partitionCount }, (_, partition) => [...layout.owners(partition)]),
    maxOverMean: balance.maxOverMean,
    change: changeView(layout),
  };
}

function changeView(layout: Layout): ChangeView | null {
  const { change, partitionCount: partitions } = layout;
  if (change === undefined) return null;
  const { strategy, replicas, leaving, stages, isPaused } = change;
  const moved = stages.reduce((count, stage) => (stage === MOVED ? count + 1 : count), 0);
  const owners = Array.from({ length: partitions }, (_, each) => [...layout.nextOwners(each)]);
  const head = { ...resolveStrategy(strategy), replicas, leaving, owners };
  return { ...head, moved, partitions, isPaused };
}
