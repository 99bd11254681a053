/**
 * The holders of a partition in one epoch, and their quorums. While the partition moves, a quorum
 * is a majority of both the old and the new owners. In a bitmask, bit i stands for holder i.
 */
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

export class Voters {
  readonly epoch: number;
  /** The owners, followed by the other holders. */
  readonly nodes: readonly NodeId[];
  /**
   * The number of owners in a quorum. After most owners were declared lost, a commit may have
   * reached only one of the survivors, so all of them are needed.
   */
  readonly ownersNeeded: number;
  readonly #owners: number;
  readonly #coOwners: number;

  constructor(layout: Layout, partition: number) {
    const { owners, coOwners, all } = layout.holders(partition);
    this.epoch = layout.epochOf(partition);
    this.nodes = all;
    this.ownersNeeded = layout.hasShrunk(partition) ? owners.length : (owners.length >> 1) + 1;
    this.#owners = this.maskOf((node) => owners.includes(node));
    this.#coOwners = this.maskOf((node) => coOwners.includes(node));
  }

  /** Returns 0 for a node that is not a holder. */
  bitOf(node: NodeId): number {
    const at = this.nodes.indexOf(node);
    return at < 0 ? 0 : 1 << at;
  }

  maskOf(isIncluded: (node: NodeId) => boolean): number {
    let mask = 0;
    for (const [at, node] of this.nodes.entries()) if (isIncluded(node)) mask |= 1 << at;
    return mask;
  }

  isQuorum(mask: number): boolean {
    if (countOf(mask & this.#owners) < this.ownersNeeded) return false;
    return this.#coOwners === 0 || 2 * countOf(mask & this.#coOwners) > countOf(this.#coOwners);
  }
}

function countOf(mask: number): number {
  let count = 0;
  for (let bits = mask; bits !== 0; bits &= bits - 1) count++;
  return count;
}
