/** Reconstructs from their messages how anti-entropy rounds descend their Merkle trees. */
import type { AntiEntropyMessage } from "../../core/repair/anti-entropy/messages.ts";
import { decodeBlock } from "../../core/stream/block.ts";
import type { StreamMessage } from "../../core/stream/messages.ts";
import { nameOf } from "./narration.ts";
import type { MerkleComparison } from "./snapshot.ts";

export class MerkleObserver {
  /** The latest round whose root hashes differed. */
  latest: MerkleComparison | undefined = undefined;
  /** The current round of each initiator with each peer. */
  readonly #rounds: Map<string, MerkleComparison> = new Map();

  onSend(node: string, peer: string, message: AntiEntropyMessage | StreamMessage): void {
    const pair = `${node} ${peer}`;
    if (message.kind === "root-request") {
      const { partition } = message;
      this.#rounds.set(pair, { node, peer, partition, branches: [], leaves: [], keys: [] });
    }
    if (message.kind === "round-done") this.#rounds.delete(pair);
    const round = this.#rounds.get(pair);
    const found = findingsOf(message);
    if (round === undefined || found === undefined) return;
    // The blocks that this node returns as a responder belong to the peer's round.
    if (found.keys !== undefined && round.leaves.length === 0) return;
    const next = { ...round, ...found };
    this.#rounds.set(pair, next);
    // Several pairs of replicas find the same difference. The round that got furthest is shown.
    const { latest } = this;
    if (latest?.partition !== next.partition || depthOf(next) >= depthOf(latest)) {
      this.latest = next;
    }
  }
}

function depthOf({ branches, leaves, keys }: MerkleComparison): number {
  return [branches, leaves, keys].filter(({ length }) => length > 0).length;
}

function findingsOf(
  message: AntiEntropyMessage | StreamMessage,
): Partial<MerkleComparison> | undefined {
  switch (message.kind) {
    case "leaves-request":
      return { branches: message.branches };
    case "leaf-keys-request":
      return { leaves: message.leaves };
    case "stream-block":
      return { keys: decodeBlock(message.block)!.rows.map(({ key }) => nameOf(key)) };
    default:
      return undefined;
  }
}
