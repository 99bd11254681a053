/**
 * The default placement strategy, which gives nodes fair shares while moving little data.
 *
 *     1  compute each node's target partition count     fair-shares.ts
 *     2  keep the previous owners                       unless that breaks a rule
 *     3  assign owners to partitions that lack some     vacancies.ts
 *     4  move partitions from surplus to deficit        balance-counts.ts, free moves first
 *     5  balance the preferred coordinators             coordinators.ts
 *
 * A joining node takes its share from all other nodes, and nothing moves between those. When a node
 * leaves, only its partitions move.
 */
import { Assignment } from "./assignment.ts";
import { chooseCoordinators } from "./choose-coordinators.ts";
import { fairShares } from "./fair-shares.ts";
import type { PlacementRequest, PlacementStrategy } from "./placement.ts";
import { balanceCounts } from "./balance-counts.ts";
import { declaredGrouped } from "../groups.ts";
import { TieOrder, fillVacancies } from "./vacancies.ts";
import { zonesOf } from "./zones.ts";

export const balancedPlacement: PlacementStrategy = { name: "balanced", place };

function place(request: PlacementRequest): Uint16Array {
  const { nodes, partitionCount, previous } = request;
  const ownersEach = Math.min(request.replicas, nodes.length);
  const zones = zonesOf(nodes, request.replicas);
  const before = ownersBefore(request);
  const ownedCounts = countEach(before, nodes.length);
  const shares = fairShares({ nodes, partitionCount, ownersEach, zones, owned: ownedCounts });

  const order = new TieOrder(nodes);
  const assignment = new Assignment(nodes.length, partitionCount, zones);
  const grouped = previous === undefined ? [] : declaredGrouped(previous);
  assignment.markGrouped(new Set(grouped.map(({ partition }) => partition)), shares);
  retainOwners(assignment, before, { ownersEach, shares });
  fillVacancies(assignment, { partitionCount, ownersEach, shares, order });
  balanceCounts(assignment.freeMoves, { low: shares, high: shares });
  balanceCounts(assignment, { low: shares, high: shares });

  const lists = ownerLists(assignment, before, order);
  const keepsCoordinator = (partition: number): boolean =>
    before[partition]!.length > 0 && lists[partition]![0] === before[partition]![0];
  chooseCoordinators(lists, keepsCoordinator, assignment, () => ownersEach);
  return Uint16Array.from(lists.flat());
}

/** Returns each partition's owners in the previous layout, without nodes that have left. */
function ownersBefore({ nodes, partitionCount, previous }: PlacementRequest): number[][] {
  const indexOf = new Map(nodes.map((node, index) => [node.id, index]));
  return Array.from({ length: partitionCount }, (_, partition) => {
    const owners = previous === undefined ? [] : previous.owners(partition);
    return owners.map((id) => indexOf.get(id)).filter((index) => index !== undefined);
  });
}

function countEach(lists: readonly (readonly number[])[], nodeCount: number): Uint32Array {
  const counts = new Uint32Array(nodeCount);
  for (const owners of lists) for (const node of owners) counts[node]! += 1;
  return counts;
}

/**
 * Keeps the previous owners. If a partition has too many, in one zone or in total, the nodes with
 * the largest surplus are dropped.
 */
function retainOwners(
  assignment: Assignment,
  before: readonly (readonly number[])[],
  { ownersEach, shares }: { ownersEach: number; shares: Uint32Array },
): void {
  for (const [partition, owners] of before.entries()) {
    for (const node of owners) {
      assignment.markPreviousOwner(partition, node);
      assignment.assign(partition, node);
    }
  }
  const surplus = (node: number): number => assignment.counts[node]! - shares[node]!;
  for (const [partition, owners] of before.entries()) {
    const bySurplus = owners.toSorted((one, other) => surplus(other) - surplus(one) || one - other);
    for (const node of bySurplus) {
      if (assignment.isZoneOverfull(partition, node)) assignment.unassign(partition, node);
    }
    for (const node of bySurplus) {
      if (assignment.ownerCount(partition) <= ownersEach) break;
      if (assignment.owned(node).has(partition)) assignment.unassign(partition, node);
    }
  }
}

/** Returns each partition's owners: the retained ones in their old order, then the new ones. */
function ownerLists(
  assignment: Assignment,
  before: readonly (readonly number[])[],
  order: TieOrder,
): number[][] {
  const lists = before.map((owners, partition) =>
    owners.filter((node) => assignment.owned(node).has(partition)),
  );
  const addedOwners: number[][] = lists.map(() => []);
  for (let node = 0; node < assignment.counts.length; node++) {
    for (const partition of assignment.owned(node)) {
      if (!lists[partition]!.includes(node)) addedOwners[partition]!.push(node);
    }
  }
  return lists.map((owners, partition) => {
    const added = addedOwners[partition]!;
    added.sort((one, other) => order.rank(partition, one) - order.rank(partition, other));
    return [...owners, ...added];
  });
}
