/**
 * The default placement strategy, which gives nodes fair shares while moving little data.
 *
 *     1  compute each node's target partition count     fair-shares.ts
 *     2  keep the previous owners                       unless that breaks a rule
 *     3  assign owners to partitions that lack some     vacancies.ts
 *     4  move partitions from surplus to deficit        balance-counts.ts, free moves first
 *     5  balance the preferred coordinators             chooseCoordinators
 *
 * A joining node takes its share from all other nodes, and nothing moves between those. When a node
 * leaves, only its partitions move.
 */
import { Assignment, lowestIn, PartitionSet } from "./assignment.ts";
import { fairShares } from "./fair-shares.ts";
import type { PlacementRequest, PlacementStrategy } from "./placement.ts";
import { balanceCounts, type PartitionMover } from "./balance-counts.ts";
import { TieOrder, fillVacancies } from "./vacancies.ts";
import { zonesOf } from "./zones.ts";

export const balancedPlacement: PlacementStrategy = { name: "balanced", place };

function place(request: PlacementRequest): Uint16Array {
  const { nodes, partitionCount } = request;
  const ownersEach = Math.min(request.replicas, nodes.length);
  const zones = zonesOf(nodes, request.replicas);
  const before = ownersBefore(request);
  const ownedCounts = countEach(before, nodes.length);
  const shares = fairShares({ nodes, partitionCount, ownersEach, zones, owned: ownedCounts });

  const order = new TieOrder(nodes);
  const assignment = new Assignment(nodes.length, partitionCount, zones);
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

/**
 * Chooses the preferred coordinator of each partition and moves it to the front of its owner list
 * in `rows`. `keep` selects the partitions that start with their current first owner.
 *
 * Balancing coordinators balances request load. With N owners per partition, each node coordinates
 * 1/N of the partitions that it owns, up to rounding. That is always achievable, because giving
 * each owner 1/N of every partition is a fractional solution. Changing a coordinator moves no data,
 * because all owners already hold the partition. `divisorOf` returns N for a node.
 */
export function chooseCoordinators(
  rows: readonly number[][],
  keep: (partition: number) => boolean,
  assignment: Assignment,
  divisorOf: (node: number) => number,
): void {
  const { counts: shares } = assignment;
  const coordinators = new CoordinatorAssignment(assignment, rows.length);
  for (const [partition, owners] of rows.entries()) {
    if (keep(partition)) coordinators.assign(partition, owners[0]!);
  }
  for (const [partition, owners] of rows.entries()) {
    if (keep(partition)) continue;
    // Pick the owner that would coordinate the fewest partitions relative to its share.
    const load = (node: number): number => (coordinators.counts[node]! + 1) / shares[node]!;
    coordinators.assign(
      partition,
      owners.reduce((best, node) => (load(node) < load(best) ? node : best)),
    );
  }
  balanceCounts(coordinators, {
    low: shares.map((share, node) => Math.floor(share / divisorOf(node))),
    high: shares.map((share, node) => Math.ceil(share / divisorOf(node))),
  });
  for (const [partition, owners] of rows.entries()) {
    const position = owners.indexOf(coordinators.of(partition));
    owners.unshift(...owners.splice(position, 1));
  }
}

class CoordinatorAssignment implements PartitionMover {
  readonly counts: Uint32Array;
  readonly #assignment: Assignment;
  readonly #coordinatorOf: Uint16Array;
  readonly #coordinatedBy: readonly PartitionSet[];

  constructor(assignment: Assignment, partitionCount: number) {
    const nodeCount = assignment.counts.length;
    this.counts = new Uint32Array(nodeCount);
    this.#assignment = assignment;
    this.#coordinatorOf = new Uint16Array(partitionCount);
    this.#coordinatedBy = Array.from({ length: nodeCount }, () => new PartitionSet(partitionCount));
  }

  of(partition: number): number {
    return this.#coordinatorOf[partition]!;
  }

  assign(partition: number, node: number): void {
    this.#coordinatorOf[partition] = node;
    this.#coordinatedBy[node]!.add(partition);
    this.counts[node]! += 1;
  }

  find(from: number, to: number): number {
    const coordinators = this.#coordinatedBy[from]!.words;
    const owned = this.#assignment.owned(to).words;
    for (let index = 0; index < coordinators.length; index++) {
      const both = coordinators[index]! & owned[index]!;
      if (both !== 0) return lowestIn(both, index);
    }
    return -1;
  }

  move(partition: number, from: number, to: number): void {
    this.#coordinatedBy[from]!.remove(partition);
    this.counts[from]! -= 1;
    this.assign(partition, to);
  }
}
