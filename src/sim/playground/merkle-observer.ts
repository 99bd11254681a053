/** Reconstructs from their messages how anti-entropy rounds descend their Merkle trees. */
import type { AntiEntropyMessage } from "../../core/replication/anti-entropy/messages.ts";
import { nameOf } from "./narration.ts";
import type { MerkleComparison } from "./snapshot.ts";

export class MerkleObserver {
  /** The latest round whose root hashes differed. */
  latest: MerkleComparison | undefined = undefined;
  /** The current round of each initiator with each peer. */
  readonly #rounds: Map<string, MerkleComparison> = new Map();

  onSend(node: string, peer: string, message: AntiEntropyMessage): void {
    const pair = `${node} ${peer}`;
    if (message.kind === "root-request") {
      const { partition } = message;
      this.#rounds.set(pair, { node, peer, partition, branches: [], leaves: [], keys: [] });
    }
    const round = this.#rounds.get(pair);
    const found = findingsOf(message);
    if (round === undefined || found === undefined) return;
    this.latest = { ...round, ...found };
    this.#rounds.set(pair, this.latest);
  }
}

function findingsOf(message: AntiEntropyMessage): Partial<MerkleComparison> | undefined {
  switch (message.kind) {
    case "leaves-request":
      return { branches: message.branches };
    case "leaf-keys-request":
      return { leaves: message.leaves };
    case "sync-request":
      return { keys: message.offers.map(({ key }) => nameOf(key)) };
    default:
      return undefined;
  }
}
