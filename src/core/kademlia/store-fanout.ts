/**
 * Sends a record to several nodes and counts their replies. A node that times out is retried once,
 * which is safe because storing a record is idempotent.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { RpcHandler, RpcTable } from "./rpc-table.ts";
import type { Contact, KademliaReply, StoreRequest } from "./messages.ts";
import type { OverlayDestination } from "./env.ts";

export class StoreFanout implements RpcHandler {
  /** Nodes that stored the record. */
  acks = 0;
  /** Nodes that rejected the record. */
  rejections = 0;
  /** Nodes that have neither replied nor timed out twice. */
  pending = 0;
  readonly #rpcs: RpcTable;
  readonly #store: StoreRequest;
  readonly #onProgress: (now: Instant, fanout: StoreFanout) => void;
  readonly #retried: Set<NodeId | undefined> = new Set();

  constructor(
    rpcs: RpcTable,
    store: StoreRequest,
    onProgress: (now: Instant, fanout: StoreFanout) => void,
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
