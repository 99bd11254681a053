/**
 * Whom to ask, and whom not to: what this node's own traffic shows, and what members tell.
 *
 *     a connection, and nobody says dead or gone   can be reached
 *     a connection, and its disk is slow           the same, and is asked late
 *     a connection, and suspected                  as if it had just left a request unanswered
 *     no connection, or dead, or gone              cannot: others stand in
 *
 * The own traffic decides among those who can be reached, a suspect too: what it answers outweighs
 * what is said of it. A verdict of the members is what tells a machine that vanished from one that
 * is only silent, long before its connection ends. It counts for the boot that it was passed on:
 * who was started again is there as soon as it has a connection.
 */
import type { MemberState } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Membership } from "./membership.ts";
import { Peers } from "./peers.ts";

/** Who has a slow disk is as good as one that takes so many times as long. */
const DEGRADED_COST_FACTOR = 8;

export class Reachability extends Peers {
  readonly #membership: Membership;
  readonly #isDegraded: (id: NodeId) => boolean;

  /** `isDegraded`: its disk is slow, and it has said so. */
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
    return super.isConnected(id) && !this.#membership.isDown(id, this.generationOf(id));
  }

  override cost(id: NodeId): number {
    const cost = super.cost(id);
    // Those who were silent have turns, and that somebody's disk is slow takes none from it.
    return this.#isDegraded(id) && this.isResponsive(id) ? DEGRADED_COST_FACTOR * cost : cost;
  }

  /** What the members say of it now. */
  onMemberState(id: NodeId, state: MemberState): void {
    this.onSuspected(id, state === "suspect");
    if (state === "dead" || state === "left") this.onDeclaredDown(id);
  }
}
