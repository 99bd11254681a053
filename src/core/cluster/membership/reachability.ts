/**
 * Ranks peers for routing, by combining this node's own traffic with the failure detector's view.
 *
 *     connected, and not dead or left      reachable
 *     connected, and degraded              reachable, but ranked lower
 *     connected, and suspect               ranked as if a request had just timed out
 *     not connected, or dead, or left      unreachable: fallbacks are used
 *
 * Local traffic decides the order among reachable peers, so a response from a suspect outweighs the
 * suspicion. The detector's verdict distinguishes a machine that vanished from one that is only
 * slow, long before the connection times out. A verdict applies to one generation, so a restarted
 * node is reachable as soon as it connects.
 */
import type { MemberState } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Membership } from "./membership.ts";
import { Peers } from "./peers.ts";

/** A degraded peer is ranked as if its latency were this many times higher. */
const DEGRADED_COST_FACTOR = 8;

export class Reachability extends Peers {
  readonly #membership: Membership;
  readonly #isDegraded: (id: NodeId) => boolean;

  /** `isDegraded` returns true for a peer that has announced that it or its disk is slow. */
  constructor(membership: Membership, isDegraded: (id: NodeId) => boolean) {
    super();
    this.#membership = membership;
    this.#isDegraded = isDegraded;
  }

  isDegraded(id: NodeId): boolean {
    return this.#isDegraded(id);
  }

  isHealthy(id: NodeId): boolean {
    return this.isResponsive(id) && !this.#isDegraded(id);
  }

  override isConnected(id: NodeId): boolean {
    return super.isConnected(id) && !this.isDown(id);
  }

  isDown(id: NodeId): boolean {
    return this.#membership.isDown(id, this.generationOf(id));
  }

  override cost(id: NodeId): number {
    const cost = super.cost(id);
    // Unresponsive peers are retried in turn, and a slow disk must not cost a peer its turn.
    return this.#isDegraded(id) && this.isResponsive(id) ? DEGRADED_COST_FACTOR * cost : cost;
  }

  /** Applies a state change from the failure detector. */
  onMemberState(id: NodeId, state: MemberState): void {
    this.onSuspected(id, state === "suspect");
    if (state === "dead" || state === "left") this.onDeclaredDown(id);
  }
}
