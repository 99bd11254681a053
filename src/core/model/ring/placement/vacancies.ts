/**
 * Assigns owners to partitions that have too few, as a step of the balanced placement strategy.
 *
 * There are two goals. The first is even progress: after `filled` vacancies, a node that needs
 * `need` partitions should have received need * filled / vacancies. Otherwise the last vacancies
 * could all be in partitions that the node already owns. The second is low overlap: any two nodes
 * should share few partitions, so that the load of a failed node is spread over many others.
 *
 * Among the nodes within `WINDOW` partitions of the largest lag, the one that shares the fewest
 * partitions with the other owners is chosen. `balance-counts.ts` corrects any remaining imbalance.
 */
import { assert } from "../../../base/assert.ts";
import { hash32OfString } from "../../../base/hashes/hash.ts";
import type { Assignment } from "./assignment.ts";
import type { LayoutNode } from "../layout.ts";

export interface Vacancies {
  readonly partitionCount: number;
  readonly ownersEach: number;
  readonly shares: Uint32Array;
  readonly order: TieOrder;
}

const WINDOW = 2;
/** Larger than any lag, so that nodes that have reached their share always rank last. */
const SATISFIED_PENALTY = 1e6;

export function fillVacancies(assignment: Assignment, vacancies: Vacancies): void {
  const assigner = new VacancyAssigner(assignment, vacancies);
  for (let partition = 0; partition < vacancies.partitionCount; partition++) {
    assigner.fill(partition);
  }
}

class VacancyAssigner {
  readonly #assignment: Assignment;
  readonly #ownersEach: number;
  readonly #shares: Uint32Array;
  readonly #order: TieOrder;
  readonly #need: readonly number[];
  readonly #assigned: Uint32Array;
  /** A square matrix with the number of partitions that each pair of nodes shares. */
  readonly #sharedCounts: Uint16Array;
  readonly #vacancies: number;
  #filled = 0;

  constructor(assignment: Assignment, { ownersEach, shares, order }: Vacancies) {
    const nodeCount = shares.length;
    this.#assignment = assignment;
    this.#ownersEach = ownersEach;
    this.#shares = shares;
    this.#order = order;
    this.#need = Array.from(shares, (share, node) => share - assignment.counts[node]!);
    this.#assigned = new Uint32Array(nodeCount);
    this.#sharedCounts = new Uint16Array(nodeCount * nodeCount);
    this.#vacancies = this.#need.reduce((sum, need) => sum + need, 0);
  }

  /** Must be called for every partition, in any order, even if it has no vacancy. */
  fill(partition: number): void {
    const assignment = this.#assignment;
    const owners: number[] = [];
    for (let node = 0; node < this.#shares.length; node++) {
      if (assignment.owned(node).has(partition)) owners.push(node);
    }
    while (owners.length < this.#ownersEach) {
      const node = this.#choose(partition, owners);
      assignment.assign(partition, node);
      this.#assigned[node]! += 1;
      owners.push(node);
    }
    for (const one of owners) {
      for (const other of owners) this.#sharedCounts[one * this.#shares.length + other]! += 1;
    }
  }

  #choose(partition: number, owners: readonly number[]): number {
    this.#filled += 1;
    const candidates: number[] = [];
    let lagMax = -Infinity;
    for (let node = 0; node < this.#shares.length; node++) {
      if (!this.#assignment.canAssign(partition, node)) continue;
      candidates.push(node);
      lagMax = Math.max(lagMax, this.#lag(node));
    }
    assert(candidates.length > 0, "the zone rule must leave a candidate for every vacancy");
    let best = -1;
    let bestOverlap = Infinity;
    for (const node of candidates) {
      if (this.#lag(node) <= lagMax - WINDOW) continue;
      const overlap = this.#overlap(node, owners);
      if (overlap > bestOverlap) continue;
      const tied = overlap === bestOverlap;
      if (tied && this.#order.rank(partition, node) >= this.#order.rank(partition, best)) continue;
      best = node;
      bestOverlap = overlap;
    }
    return best;
  }

  /**
   * Returns how many partitions the node is behind even progress. Nodes that have reached their
   * share rank after all others.
   */
  #lag(node: number): number {
    const lag = (this.#need[node]! * this.#filled) / this.#vacancies - this.#assigned[node]!;
    return this.#assigned[node]! < this.#need[node]! ? lag : lag - SATISFIED_PENALTY;
  }

  #overlap(node: number, owners: readonly number[]): number {
    let together = 0;
    for (const owner of owners) together += this.#sharedCounts[node * this.#shares.length + owner]!;
    return together / Math.max(1, this.#shares[node]!);
  }
}

const SEED = 0x62616c61;

/**
 * A pseudo-random but deterministic order of the nodes, which differs for each partition. Breaking
 * ties by list position would favor the same nodes everywhere and keep pairing them up.
 */
export class TieOrder {
  readonly #hashes: readonly number[];

  constructor(nodes: readonly LayoutNode[]) {
    this.#hashes = nodes.map(({ id }) => hash32OfString(id, SEED));
  }

  /** Returns the rank of a node index for a partition. The lowest rank comes first. */
  rank(partition: number, node: number): number {
    let mixed = this.#hashes[node]! ^ Math.imul(partition + 1, 0x9e3779b1);
    mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b);
    mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
    return (mixed ^ (mixed >>> 16)) >>> 0;
  }
}
