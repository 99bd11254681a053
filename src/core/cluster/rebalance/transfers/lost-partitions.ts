/**
 * Reports the partitions that a node has refilled after the loss of its disk or its memory,
 * although no replica had all of their rows any more.
 *
 * That also happens at the first start of a cluster, which the replicas cannot tell from a restart
 * of them all. A report therefore needs one of two proofs that there was something to lose:
 *
 *     the replicas restart in turn   this node has seen a replica that had the whole partition
 *     they are all down at once      a member has seen this node's earlier boot
 */
import type { NodeId } from "../../../model/node-id.ts";
import type { RebalanceDeps } from "../rebalance-deps.ts";

export class LostPartitions {
  readonly #deps: Pick<RebalanceDeps, "effects" | "send">;
  /** Whether this node has started with a new disk, or without one. */
  readonly #isNewDisk: boolean;
  /** The latest boot of each peer that has connected. */
  readonly #generations: Map<NodeId, number> = new Map();
  /** The partitions for which a replica has said that it has all rows. */
  readonly #wereComplete: Set<number> = new Set();
  /** The partitions without such a replica, for as long as there is no proof of a loss. */
  readonly #suspected: Set<number> = new Set();
  readonly #reported: Set<number> = new Set();
  #hasRestarted = false;

  constructor(deps: Pick<RebalanceDeps, "effects" | "send">, isNewDisk: boolean) {
    this.#deps = deps;
    this.#isNewDisk = isNewDisk;
  }

  /** Whether a member has seen an earlier boot of this node. */
  get hasRestarted(): boolean {
    return this.#hasRestarted;
  }

  onConnected(peer: NodeId, generation: number, isRefilled: boolean): void {
    const before = this.#generations.get(peer) ?? generation;
    this.#generations.set(peer, generation);
    // A restart before any replica has served has lost nothing.
    const hasServed = isRefilled || this.#wereComplete.size > 0;
    if (before !== generation && hasServed) this.#deps.send(peer, { kind: "restart-seen" });
  }

  onRestartSeen(): void {
    this.#hasRestarted = true;
    this.#report([...this.#suspected]);
  }

  onCompleteReplica(partitions: readonly number[]): void {
    for (const partition of partitions) this.#wereComplete.add(partition);
  }

  /** Call this for partitions that start to serve without the rows of a complete replica. */
  onFilledWithoutReplica(partitions: readonly number[]): void {
    // A sole owner never completes a refill, so any restart would otherwise look like a loss.
    if (!this.#isNewDisk) return;
    for (const partition of partitions) this.#suspected.add(partition);
    this.#report(partitions.filter((each) => this.#hasRestarted || this.#wereComplete.has(each)));
  }

  #report(partitions: readonly number[]): void {
    const lost = partitions.filter((partition) => !this.#reported.has(partition));
    for (const partition of lost) this.#reported.add(partition);
    if (lost.length > 0) this.#deps.effects.emit({ kind: "partitions-lost", count: lost.length });
  }
}
