/**
 * Gives a record to some nodes, and counts who holds it. Whoever is silent is asked once more: a
 * record that is stored twice is stored once.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { RpcHandler, RpcTable } from "./rpc-table.ts";
import type { Contact, KademliaReply, StoreRequest } from "./messages.ts";
import type { OverlayDestination } from "./env.ts";

export class StoreFanout implements RpcHandler {
  /** Nodes that said that they hold it. */
  acks = 0;
  /** Nodes that said no. */
  rejections = 0;
  /** Nodes that have not had their last word. */
  pending = 0;
  readonly #rpcs: RpcTable;
  readonly #store: StoreRequest;
  readonly #onProgress: (now: Instant, spread: StoreFanout) => void;
  readonly #retried: Set<NodeId | undefined> = new Set();

  constructor(
    rpcs: RpcTable,
    store: StoreRequest,
    onProgress: (now: Instant, spread: StoreFanout) => void,
  ) {
    this.#rpcs = rpcs;
    this.#store = store;
    this.#onProgress = onProgress;
  }

  start(now: Instant, targets: readonly Contact[]): void {
    this.pending = targets.length;
    for (const target of targets) this.#rpcs.send(now, target, this.#store, this);
    if (targets.length === 0) this.#onProgress(now, this);
  }

  onReply(now: Instant, _from: Contact, reply: KademliaReply): void {
    this.pending--;
    if (reply.kind === "stored" && reply.result === "ok") this.acks++;
    else this.rejections++;
    this.#onProgress(now, this);
  }

  onTimeout(now: Instant, to: OverlayDestination): void {
    if (!this.#retried.has(to.node)) {
      this.#retried.add(to.node);
      return this.#rpcs.send(now, to, this.#store, this, true);
    }
    this.pending--;
    this.#onProgress(now, this);
  }
}
