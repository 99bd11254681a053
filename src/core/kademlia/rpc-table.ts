/**
 * Tracks outgoing requests. Each ends exactly once: with a reply, with a timeout, or immediately if
 * its address is unreachable.
 *
 * A reply is accepted only if it has the request's id and comes from the node that was queried. A
 * seed is queried by address alone, so any sender is accepted, and the seed becomes a contact under
 * the node id in its reply.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import { IdTable } from "../base/id-table.ts";
import type { Instant } from "../base/instant.ts";
import type {
  Contact,
  KademliaMessage,
  KademliaRequest,
  KademliaReply,
  RpcType,
} from "./messages.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";

export interface RpcHandler {
  onReply(now: Instant, from: Contact, reply: KademliaReply): void;
  onTimeout(now: Instant, to: OverlayDestination): void;
}

/** Request ids must fit in four bytes on the wire. */
const RPC_ID_END = 0xffff_ffff;

export class RpcTable {
  readonly #env: KademliaEnv;
  /** Notified of every reply and timeout before the request's own handler. */
  readonly #observer: RpcHandler;
  readonly #pending: IdTable<PendingRpc>;
  readonly #rtt: RttEstimator;

  constructor(env: KademliaEnv, observer: RpcHandler) {
    this.#env = env;
    this.#observer = observer;
    this.#rtt = new RttEstimator(env.config.rpcTimeoutMs);
    // Start at a random id, so that a reply to a request from an earlier boot matches nothing.
    this.#pending = new IdTable(env.random.integer(RPC_ID_END - 1), RPC_ID_END);
  }

  get size(): number {
    return this.#pending.size;
  }

  /**
   * Sends a request. A retry gets a longer timeout, because a second timeout marks the contact
   * stale. A retried store gets the longest, because its reply also waits for a disk.
   */
  send(
    now: Instant,
    to: OverlayDestination,
    request: KademliaRequest,
    handler: RpcHandler,
    isRetry = false,
  ): void {
    const { config, deadlines, effects, self } = this.#env;
    const { timeoutMs } = this.#rtt;
    const retryTimeoutMs =
      request.kind === "store" ? config.rpcTimeoutMs : this.#rtt.retryTimeoutMs;
    const id = this.#pending.nextId();
    const rpc = new PendingRpc(this, id, request.kind, to, handler, now);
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
    const elapsedMs = now - rpc.sentAt;
    this.#rtt.onSample(elapsedMs);
    this.#env.effects.emit({ kind: "rpc-completed", type: rpc.type, elapsedMs });
    this.#observer.onReply(now, sender, reply);
    rpc.handler.onReply(now, sender, reply);
  }

  /** Fails all pending requests to an address immediately. */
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
    this.#env.effects.emit({ kind: "rpc-failed", type: rpc.type });
    this.#observer.onTimeout(now, rpc.to);
    rpc.handler.onTimeout(now, rpc.to);
  }
}

class PendingRpc implements DeadlineTarget {
  readonly id: number;
  readonly type: RpcType;
  readonly to: OverlayDestination;
  readonly handler: RpcHandler;
  readonly sentAt: Instant;
  readonly deadline: Deadline = new Deadline(this);
  readonly #rpcs: RpcTable;

  constructor(
    rpcs: RpcTable,
    id: number,
    type: RpcType,
    to: OverlayDestination,
    handler: RpcHandler,
    sentAt: Instant,
  ) {
    this.#rpcs = rpcs;
    this.id = id;
    this.type = type;
    this.to = to;
    this.handler = handler;
    this.sentAt = sentAt;
  }

  onDeadline(now: Instant): void {
    this.#rpcs.onTimeout(now, this);
  }
}

const MEAN_GAIN = 1 / 8;
const DEVIATION_GAIN = 1 / 4;
const DEVIATION_FACTOR = 4;
const RETRY_FACTOR = 3;
/**
 * The minimum timeout as a fraction of the maximum. Event loop stalls can exceed network delays.
 */
const MIN_TIMEOUT_RATIO = 1 / 10;

/**
 * Sets the RPC timeout to the smoothed round-trip time plus
 * four times its deviation (RFC 6298), within bounds.
 *
 * Queried nodes are often gone, and each such query delays its lookup by one timeout. An adaptive
 * timeout is several times shorter than a fixed one that suits every network.
 */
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

  /** The timeout for a node that has already timed out once. */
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

  /** Increases the timeout slightly, because the network may have become slower. */
  onTimeout(): void {
    this.#deviationMs = Math.min(this.#deviationMs * (1 + MEAN_GAIN), this.#timeoutMsMax);
  }
}
