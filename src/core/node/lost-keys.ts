/**
 * Tracks the partitions that may still lack rows whose keys the engine has lost.
 *
 * An engine finds its losses at startup. If a Merkle leaf has since been equal to that of every
 * other replica, it has all the lost rows that still exist. The leaves may match in different
 * rounds, because the roots of a partition that is being written rarely do.
 */
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { NodeDeps } from "./node-deps.ts";

export class LostKeys {
  readonly #deps: Pick<NodeDeps, "id" | "rows">;
  readonly #layout: () => Layout;
  /** The leaves that have differed in every comparison, by partition and peer. */
  readonly #unmatched: Map<string, ReadonlySet<number>> = new Map();

  constructor(deps: Pick<NodeDeps, "id" | "rows">, layout: () => Layout) {
    this.#deps = deps;
    this.#layout = layout;
  }

  onCompared(partition: number, peer: NodeId, differing: readonly number[]): void {
    if (this.#deps.rows.hasLostKeys !== true) return;
    const pair = `${partition} ${peer}`;
    const before = this.#unmatched.get(pair);
    this.#unmatched.set(pair, new Set(differing.filter((leaf) => before?.has(leaf) ?? true)));
  }

  /** A partition without other replicas cannot be repaired. */
  affects(partition: number): boolean {
    const { id, rows } = this.#deps;
    if (rows.hasLostKeys !== true) return false;
    const peers = this.#layout()
      .owners(partition)
      .filter((owner) => owner !== id);
    const isMatched = (peer: NodeId): boolean =>
      this.#unmatched.get(`${partition} ${peer}`)?.size === 0;
    return peers.length === 0 || !peers.every(isMatched);
  }
}
