/**
 * The coordinator's use of the latencies of replicas. The requests that arrive together share their
 * frames, so they also share one view of each peer and one sample of its latency.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { CoordinatorEnv, Latencies } from "./env.ts";

export class ReplicaLatencies implements Latencies {
  readonly #env: Pick<CoordinatorEnv, "liveness" | "effects">;
  readonly #costs: Map<NodeId, { cost: number; at: Instant; responses: number }> = new Map();
  #responses = 0;
  #sampledPeer: NodeId | undefined = undefined;
  #sampledAt: Instant = 0;

  constructor(env: Pick<CoordinatorEnv, "liveness" | "effects">) {
    this.#env = env;
  }

  /**
   * Returns `Liveness.cost` as of the first call at this instant. Each read raises the cost of its
   * peer, so the reads of one input would otherwise need a frame for every peer.
   */
  costOf(now: Instant, peer: NodeId): number {
    const known = this.#costs.get(peer);
    if (known?.at === now && known.responses === this.#responses) return known.cost;
    const cost = this.#env.liveness.cost(peer);
    this.#costs.set(peer, { cost, at: now, responses: this.#responses });
    return cost;
  }

  onResponse(now: Instant, peer: NodeId, phase: "read" | "write", elapsedMs: number): void {
    const { liveness, effects } = this.#env;
    this.#responses++;
    // Further responses from the same frame would only repeat the sample.
    const isSample = now !== this.#sampledAt || peer !== this.#sampledPeer;
    if (isSample && phase === "read") liveness.onRead(peer, elapsedMs);
    else liveness.onResponse(peer, elapsedMs);
    if (!isSample) return;
    this.#sampledAt = now;
    this.#sampledPeer = peer;
    effects.emit({ kind: "replica-responded", peer, phase, elapsedMs });
  }
}
