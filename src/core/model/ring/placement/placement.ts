/**
 * The interface of placement strategies, which choose the owners of every partition.
 *
 * A strategy runs on one node, once per cluster change, and its result is stored and distributed.
 * It must be deterministic, but different versions need not agree. It may also be slow: well under
 * a second for 100 nodes, and a few seconds for 1,000.
 *
 * A strategy must return min(replicas, nodes) distinct owners for each partition, with the
 * preferred coordinator first, and must respect the zone rule (see `zones.ts`). It sees whole nodes
 * only, and one region at a time. `planLayout` joins the regions, and then replaces each owner with
 * one of its processes (see `processes.ts`).
 */
import { assert } from "../../../base/assert.ts";
import { Assignment } from "./assignment.ts";
import { chooseCoordinators } from "./choose-coordinators.ts";
import { checkLayoutHeader, checkOwnerCount, Layout, type LayoutNode } from "../layout.ts";
import { type NodeId, memberIdOf, processIndexOf } from "../../node-id.ts";
import { nodeLayoutOf, membersOf, type NodeSpec } from "../node-layout.ts";
import { ownerCount, regionsOf, type Replication } from "../regions.ts";
import { declaredGrouped, type GroupedBucket } from "../groups.ts";
import { processIndexFor } from "../processes.ts";
import { zonesOf } from "./zones.ts";
import { placeAroundIsolated } from "./isolation.ts";

export interface PlacementStrategy {
  readonly name: string;
  readonly ignoresWeights?: true;
  /**
   * Returns the owner table in the format of `LayoutData.ownerIndexes`, with indexes into
   * `request.nodes`.
   */
  place(request: PlacementRequest): Uint16Array;
}

export interface PlacementRequest {
  /** Sorted by id. */
  readonly nodes: readonly LayoutNode[];
  readonly partitionCount: number;
  readonly replicas: number;
  /** The current layout, which a strategy may use to minimize movement. */
  readonly previous: Layout | undefined;
}

/** The input for planning a layout. The nodes may be in any order. */
export interface LayoutSpec extends Replication {
  readonly epoch: number;
  readonly clusterId: string;
  readonly partitionCount: number;
  readonly nodes: readonly NodeSpec[];
  readonly previous?: Layout | undefined;
}

/**
 * Plans a layout with the given strategy. The spec comes from an operator, so an invalid one
 * returns a problem instead of failing an assertion.
 */
export function planLayout(
  strategy: PlacementStrategy,
  spec: LayoutSpec,
): Layout | { readonly problem: string } {
  const { epoch, clusterId, replicas, regionReplicas, partitionCount, previous } = spec;
  if (previous !== undefined && previous.partitionCount !== partitionCount) {
    const { partitionCount: fixed } = previous;
    return {
      problem: `the partition count of a cluster is fixed at ${fixed}, got ${partitionCount}`,
    };
  }
  const member = spec.nodes.find(({ id }) => processIndexOf(id) > 0);
  if (member !== undefined) return { problem: `${member.id} is not a node: name its node instead` };
  const nodes = spec.nodes.toSorted(compareIds);
  if (strategy.ignoresWeights && nodes.some(({ weight }) => weight !== nodes[0]!.weight)) {
    return { problem: `the placement ${strategy.name} needs the same weight on all nodes` };
  }
  const members = nodes.flatMap(membersOf).sort(compareIds);
  const header = {
    epoch,
    clusterId,
    strategy: strategy.name,
    replicas,
    regionReplicas,
    partitionCount,
    nodes,
  };
  const width = ownerCount(nodes, spec);
  const problem = checkLayoutHeader({ ...header, nodes: members }) ?? checkOwnerCount(width);
  if (problem !== undefined) return { problem };
  const request = { ...header, previous: previous && nodeLayoutOf(previous) };
  const indexes = new Map(members.map(({ id }, index) => [id, index]));
  const table = placeRegions(strategy, request);
  spreadCoordinators(table, request, previous === undefined ? [] : declaredGrouped(previous));
  const ownerIndexes = table.map((index, entry) => {
    const { id, processes = 1 } = nodes[index]!;
    return indexes.get(memberIdOf(id, processIndexFor(Math.floor(entry / width), processes)))!;
  });
  return new Layout({ ...header, nodes: members, ownerIndexes });
}

/**
 * Places each region on its own. The first owners of the regions are the candidates for the
 * preferred coordinator, and each region gets the role in proportion to its total weight.
 */
function placeRegions(
  strategy: PlacementStrategy,
  request: PlacementRequest & Replication,
): Uint16Array {
  const { nodes, partitionCount, previous } = request;
  const regions = regionsOf(nodes, request);
  const tables = regions.map((region) => {
    const indexes = region.nodes.map((node) => nodes.indexOf(node));
    const table = placeAroundIsolated(previous, region, (chosen) => {
      return strategy.place({ nodes: chosen, replicas: region.replicas, partitionCount, previous });
    });
    return table.map((index) => indexes[index]!);
  });
  if (tables.length === 1) return tables[0]!;
  const candidates = new Assignment(nodes.length, partitionCount, zonesOf(nodes, 1));
  const wasCoordinator = (partition: number, node: number): boolean =>
    previous?.owners(partition)[0] === nodes[node]!.id;
  const lists = Array.from({ length: partitionCount }, (_, partition) => {
    return regions.map(({ ownersEach }, region) => {
      return [...tables[region]!.subarray(partition * ownersEach, (partition + 1) * ownersEach)];
    });
  });
  const rows = lists.map((groups, partition) => {
    const firsts = groups.map(([first]) => first!);
    for (const node of firsts) candidates.assign(partition, node);
    return firsts.sort((one, other) => {
      return Number(wasCoordinator(partition, other)) - Number(wasCoordinator(partition, one));
    });
  });
  const weightOf = (some: readonly LayoutNode[]): number =>
    some.reduce((sum, { weight }) => sum + weight, 0);
  const divisors = new Map(
    regions.map((each) => [each.name, weightOf(nodes) / weightOf(each.nodes)]),
  );
  chooseCoordinators(
    rows,
    (partition) => wasCoordinator(partition, rows[partition]![0]!),
    candidates,
    (node) => divisors.get(nodes[node]!.region!)!,
  );
  return Uint16Array.from(
    lists.flatMap((groups, partition) => {
      const leading = groups.findIndex(([first]) => first === rows[partition]![0]);
      return [...groups.splice(leading, 1), ...groups].flat();
    }),
  );
}

/** Reorders the owners of grouped buckets, so that each node coordinates its share of them. */
function spreadCoordinators(
  table: Uint16Array,
  { nodes, partitionCount }: PlacementRequest,
  buckets: readonly GroupedBucket[],
): void {
  const width = table.length / partitionCount;
  const partitions = [...new Set(buckets.map(({ partition }) => partition))];
  const owned = new Assignment(nodes.length, partitions.length, zonesOf(nodes, 1));
  const rows = partitions.map((partition, at) => {
    const owners = [...table.subarray(partition * width, (partition + 1) * width)];
    for (const node of owners) owned.assign(at, node);
    return owners;
  });
  chooseCoordinators(
    rows,
    () => true,
    owned,
    () => width,
  );
  for (const [at, owners] of rows.entries()) table.set(owners, partitions[at]! * width);
}

export interface LayoutMovement {
  /** The number of partitions that nodes must fetch, summed over all nodes. */
  readonly moved: number;
  /** The lower bound on `moved` for any layout with the same partition count per node. */
  readonly minimum: number;
  /** `moved / minimum`. It is 1 if movement is optimal, and Infinity if none was necessary. */
  readonly ratio: number;
}

export function movement(from: Layout, to: Layout): LayoutMovement {
  assert(
    from.partitionCount === to.partitionCount,
    "both layouts must have the same partition count",
  );
  const growth = new Map<NodeId, number>();
  let moved = 0;
  for (let partition = 0; partition < to.partitionCount; partition++) {
    const before = from.owners(partition);
    const after = to.owners(partition);
    for (const node of before) growth.set(node, (growth.get(node) ?? 0) - 1);
    for (const node of after) {
      growth.set(node, (growth.get(node) ?? 0) + 1);
      if (!before.includes(node)) moved += 1;
    }
  }
  let minimum = 0;
  for (const partitions of growth.values()) minimum += Math.max(0, partitions);
  return { moved, minimum, ratio: moved === minimum ? 1 : moved / minimum };
}

function compareIds({ id: one }: LayoutNode, { id: other }: LayoutNode): number {
  return one < other ? -1 : one > other ? 1 : 0;
}
