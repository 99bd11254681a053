/**
 * Selects the acceptors that a read skips at first. A majority that agrees is enough, so a read
 * normally asks only this node and the peers that have not been slow for the longest time.
 */
import type { NodeId } from "../../model/ring/node-id.ts";
import type { VoterSets } from "../paxos/joint-quorum.ts";
import type { SpareSelector } from "../paxos/proposal.ts";

export class ReadSpares implements SpareSelector {
  readonly #self: NodeId;
  /** Peers that have been slow, with the latest one last. */
  #slow: readonly NodeId[] = [];

  constructor(self: NodeId) {
    this.#self = self;
  }

  /** There are no spares while a partition moves. */
  select(voters: VoterSets): readonly NodeId[] {
    if (voters.length > 1) return [];
    const set = voters[0]!;
    const spares = set.filter((voter) => voter !== this.#self && !this.#slow.includes(voter));
    for (const peer of this.#slow) if (set.includes(peer)) spares.push(peer);
    return spares.slice(spares.length - ((set.length - 1) >> 1));
  }

  onSlow(acceptor: NodeId): void {
    if (acceptor === this.#self) return;
    this.#slow = [...this.#slow.filter((peer) => peer !== acceptor), acceptor];
  }
}
