/** Balances the preferred coordinators, as the last step of placement. */
import { type Assignment, lowestIn, PartitionSet } from "./assignment.ts";
import { balanceCounts, type PartitionMover } from "./balance-counts.ts";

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
