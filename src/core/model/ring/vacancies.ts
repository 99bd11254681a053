/**
 * Finding owners for partitions that lack some.
 *
 * Two wishes. Pace: after `filled` of all vacancies, a node that needs `need` of them should have
 * got need * filled / vacancies, so that nobody is left at the end with partitions it owns already.
 * And company: two nodes should own few partitions together, so that when one fails many others
 * each take over a little.
 *
 * So of the nodes furthest behind, within WINDOW partitions of the last, the one is taken that has
 * been with the other owners least often. What pace then lacks at the end, settle.ts puts right.
 */
import { assert } from "../../base/assert.ts";
import { hash32OfString } from "../../base/hash.ts";
import type { Assignment } from "./assignment.ts";
import type { LayoutNode } from "./layout.ts";

export interface Vacancies {
  readonly partitionCount: number;
  readonly ownersEach: number;
  readonly shares: Uint32Array;
  readonly order: TieOrder;
}

const WINDOW = 2;
/** More than any lag, so that it separates the two groups. */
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
  /** Partitions that two nodes own together, as a square matrix. */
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

  /** Every partition is to be filled, in any order, those without a vacancy too. */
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
    assert(candidates.length > 0, "the zone rule leaves room for every owner");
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
   * Partitions the node is behind its pace. Who has its share already comes after all who have not.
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

/**
 * An order of the nodes that is different for each partition.
 *
 * Where a placement has a free choice, "the first in the list" would favour the same nodes
 * everywhere and put the same few together. This order looks random and is the same on every run.
 */

const SEED = 0x62616c61;

export class TieOrder {
  readonly #hashes: readonly number[];

  constructor(nodes: readonly LayoutNode[]) {
    this.#hashes = nodes.map(({ id }) => hash32OfString(id, SEED));
  }

  /** Position of a node, by index: the smallest comes first. */
  rank(partition: number, node: number): number {
    let mixed = this.#hashes[node]! ^ Math.imul(partition + 1, 0x9e3779b1);
    mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b);
    mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
    return (mixed ^ (mixed >>> 16)) >>> 0;
  }
}
