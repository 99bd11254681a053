/**
 * Questions that wait for an answer. Each gets exactly one end: the answer, or silence after so
 * long, or at once when nobody can be reached there.
 *
 * An answer counts when it names the question's number and comes from the node that was asked. Of
 * whoever was asked by its address alone, a seed, the answer is the first that is known of it: only
 * then, and by its own name, it can become a contact.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import { IdTable } from "../base/id-table.ts";
import type { Instant } from "../base/instant.ts";
import type { Contact, KademliaMessage, KademliaRequest, KademliaReply } from "./messages.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";

export interface RpcHandler {
  onReply(now: Instant, from: Contact, reply: KademliaReply): void;
  onTimeout(now: Instant, to: OverlayDestination): void;
}

/** Numbers fit into the four bytes that they have in a message. */
const RPC_ID_END = 0xffff_ffff;

export class RpcTable {
  readonly #env: KademliaEnv;
  /** Hears of every end before the one who asked does. */
  readonly #observer: RpcHandler;
  readonly #pending: IdTable<PendingRpc>;
  readonly #rtt: RttEstimator;

  constructor(env: KademliaEnv, observer: RpcHandler) {
    this.#env = env;
    this.#observer = observer;
    this.#rtt = new RttEstimator(env.config.rpcTimeoutMs);
    // An answer to a question of an earlier boot names a number that means nothing now.
    this.#pending = new IdTable(env.random.integer(RPC_ID_END - 1), RPC_ID_END);
  }

  get size(): number {
    return this.#pending.size;
  }

  /** The second time more patiently: silence then has consequences. */
  send(
    now: Instant,
    to: OverlayDestination,
    request: KademliaRequest,
    handler: RpcHandler,
    isRetry = false,
  ): void {
    const { deadlines, effects, self } = this.#env;
    const { timeoutMs, retryTimeoutMs } = this.#rtt;
    const id = this.#pending.nextId();
    const rpc = new PendingRpc(this, id, to, handler, now);
    this.#pending.set(id, rpc);
    deadlines.set(rpc.deadline, now + (isRetry ? retryTimeoutMs : timeoutMs));
    effects.send(to, { id, sender: self, body: request });
  }

  onReply(now: Instant, { id, sender }: KademliaMessage, reply: KademliaReply): void {
    const rpc = this.#pending.get(id);
    if (rpc === undefined) return;
    if (rpc.to.node !== undefined && rpc.to.node !== sender.node) return;
    this.#pending.take(id);
    this.#env.deadlines.cancel(rpc.deadline);
    this.#rtt.onSample(now - rpc.sentAt);
    this.#observer.onReply(now, sender, reply);
    rpc.handler.onReply(now, sender, reply);
  }

  /** Of whoever was asked at this address, the silence begins now. */
  onUnreachable(now: Instant, address: string): void {
    for (const id of this.#pending.ids()) {
      const rpc = this.#pending.get(id);
      if (rpc?.to.address !== address) continue;
      this.#env.deadlines.cancel(rpc.deadline);
      this.#fail(now, rpc);
    }
  }

  onTimeout(now: Instant, rpc: PendingRpc): void {
    this.#rtt.onTimeout();
    this.#fail(now, rpc);
  }

  #fail(now: Instant, rpc: PendingRpc): void {
    this.#pending.take(rpc.id);
    this.#observer.onTimeout(now, rpc.to);
    rpc.handler.onTimeout(now, rpc.to);
  }
}

class PendingRpc implements DeadlineTarget {
  readonly id: number;
  readonly to: OverlayDestination;
  readonly handler: RpcHandler;
  readonly sentAt: Instant;
  readonly deadline: Deadline = new Deadline(this);
  readonly #rpcs: RpcTable;

  constructor(
    rpcs: RpcTable,
    id: number,
    to: OverlayDestination,
    handler: RpcHandler,
    sentAt: Instant,
  ) {
    this.#rpcs = rpcs;
    this.id = id;
    this.to = to;
    this.handler = handler;
    this.sentAt = sentAt;
  }

  onDeadline(now: Instant): void {
    this.#rpcs.onTimeout(now, this);
  }
}

/**
 * How long to wait for an answer: as long as answers have taken lately, and four times what they
 * vary by (RFC 6298), within bounds.
 *
 * In an overlay somebody who was asked is often gone. Every such question costs its look-up this
 * wait, and one that fits the network is several times shorter than one that fits every network.
 */

const MEAN_GAIN = 1 / 8;
const DEVIATION_GAIN = 1 / 4;
const DEVIATION_FACTOR = 4;
const RETRY_FACTOR = 3;
/** Of the longest wait: an event loop is slower than a network now and then. */
const MIN_TIMEOUT_RATIO = 1 / 10;

export class RttEstimator {
  readonly #timeoutMsMax: number;
  #meanMs = 0;
  #deviationMs = 0;
  #hasSample = false;

  constructor(timeoutMsMax: number) {
    this.#timeoutMsMax = timeoutMsMax;
  }

  get timeoutMs(): number {
    if (!this.#hasSample) return this.#timeoutMsMax;
    const timeoutMs = this.#meanMs + DEVIATION_FACTOR * this.#deviationMs;
    return Math.min(
      Math.max(timeoutMs, this.#timeoutMsMax * MIN_TIMEOUT_RATIO),
      this.#timeoutMsMax,
    );
  }

  /** For whoever was silent once. */
  get retryTimeoutMs(): number {
    return Math.min(this.timeoutMs * RETRY_FACTOR, this.#timeoutMsMax);
  }

  onSample(rttMs: number): void {
    if (!this.#hasSample) {
      this.#hasSample = true;
      this.#meanMs = rttMs;
      this.#deviationMs = rttMs / 2;
      return;
    }
    const errorMs = rttMs - this.#meanMs;
    this.#deviationMs += (Math.abs(errorMs) - this.#deviationMs) * DEVIATION_GAIN;
    this.#meanMs += errorMs * MEAN_GAIN;
  }

  /** Nobody may have been slow, or everybody is: the next one is given more time. */
  onTimeout(): void {
    this.#deviationMs = Math.min(this.#deviationMs * (1 + MEAN_GAIN), this.#timeoutMsMax);
  }
}
