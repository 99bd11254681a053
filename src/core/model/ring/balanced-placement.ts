/**
 * Placement with equal shares and little movement: the default.
 *
 *     1  how many partitions each node should own       fair-shares.ts
 *     2  everyone keeps what they own                   except where that breaks a rule
 *     3  partitions that lack an owner get one          vacancies.ts
 *     4  nodes with too many give to those with too few settle.ts, at first what costs nothing
 *     5  homes are shared out in the same way           homes.ts
 *
 * A node that joins takes its share from all the others and nothing moves between them; when one
 * leaves, only what it owned moves.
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
  chooseCoordinators(lists, keepsCoordinator, assignment);
  return Uint16Array.from(lists.flat());
}

/**
 * For each partition the owners it has in the previous layout, as far as they are still in the
 * cluster.
 */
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

/** Where there are too many owners in a zone, or altogether, those with the most to spare leave. */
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

/** Owners in their old order, then those that are new. */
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
 * Choosing the home of every partition among its owners.
 *
 * The home coordinates, so homes are what balances work. A node that owns a share of the partitions
 * is home of the N-th part of them, up to rounding; that is always possible, since every partition
 * could give each of its N owners an N-th of its home. Changing a home moves no data: the other
 * owners hold the partition already.
 */

/**
 * Puts the home first in each of `rows`, the owners of each partition; `keep` says which first
 * owner should stay.
 */
function chooseCoordinators(
  rows: readonly number[][],
  keep: (partition: number) => boolean,
  assignment: Assignment,
): void {
  const { counts: shares } = assignment;
  const coordinators = new CoordinatorAssignment(assignment, rows.length);
  for (const [partition, owners] of rows.entries()) {
    if (keep(partition)) coordinators.assign(partition, owners[0]!);
  }
  for (const [partition, owners] of rows.entries()) {
    if (keep(partition)) continue;
    // The owner that would still have the fewest homes for its share.
    const load = (node: number): number => (coordinators.counts[node]! + 1) / shares[node]!;
    coordinators.assign(
      partition,
      owners.reduce((best, node) => (load(node) < load(best) ? node : best)),
    );
  }
  const ownersEach = rows[0]!.length;
  balanceCounts(coordinators, {
    low: shares.map((share) => Math.floor(share / ownersEach)),
    high: shares.map((share) => Math.ceil(share / ownersEach)),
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
