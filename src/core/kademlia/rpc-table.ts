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
import type { Contact, KademliaRequest, KademliaReply } from "./messages.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";

export interface RpcHandler {
  /** If the node has changed its position, `from` has another id than `to`. */
  onReply(now: Instant, from: Contact, reply: KademliaReply, to: OverlayDestination): void;
  onTimeout(now: Instant, to: OverlayDestination): void;
}

export class RpcTable {
  readonly #env: KademliaEnv;
  /** Notified of every reply and timeout before the request's own handler. */
  readonly #observer: RpcHandler;
  readonly #pending: IdTable<PendingRpc> = new IdTable();
  readonly #rtt: RttEstimator;

  constructor(env: KademliaEnv, observer: RpcHandler) {
    this.#env = env;
    this.#observer = observer;
    this.#rtt = new RttEstimator(env.config.rpcTimeoutMs);
  }

  /** Sends a request. A retry gets a longer timeout, because its failure marks a contact stale. */
  send(
    now: Instant,
    to: OverlayDestination,
    request: KademliaRequest,
    handler: RpcHandler,
    isRetry = false,
  ): void {
    const id = this.#pending.nextId();
    const rpc = new PendingRpc(this, id, to, handler, now);
    const timeoutMs = isRetry ? this.#rtt.retryTimeoutMs : this.#rtt.timeoutMs;
    this.#pending.set(id, rpc);
    this.#env.deadlines.set(rpc.deadline, now + timeoutMs);
    this.#env.send(to, id, request);
  }

  /** Sends an idempotent request to each node, at most twice, and waits for all of them. */
  sendToAll(
    now: Instant,
    targets: readonly OverlayDestination[],
    request: KademliaRequest,
    done: (now: Instant, replies: readonly KademliaReply[]) => void,
  ): void {
    const replies: KademliaReply[] = [];
    const retried = new Set<OverlayDestination>();
    let pending = targets.length;
    const handler: RpcHandler = {
      onReply: (at, _from, reply) => {
        replies.push(reply);
        if (--pending === 0) done(at, replies);
      },
      onTimeout: (at, to) => {
        if (!retried.has(to)) {
          retried.add(to);
          this.send(at, to, request, handler, true);
        } else if (--pending === 0) done(at, replies);
      },
    };
    for (const to of targets) this.send(now, to, request, handler);
    if (targets.length === 0) done(now, replies);
  }

  onReply(now: Instant, id: number, sender: Contact, reply: KademliaReply): void {
    const rpc = this.#pending.get(id);
    if (rpc === undefined) return;
    if (rpc.to.node !== undefined && rpc.to.node !== sender.node) return;
    this.#pending.take(id);
    this.#env.deadlines.cancel(rpc.deadline);
    this.#rtt.onSample(now - rpc.sentAt);
    this.#observer.onReply(now, sender, reply, rpc.to);
    rpc.handler.onReply(now, sender, reply, rpc.to);
  }

  onUnreachable(now: Instant, id: number): void {
    const rpc = this.#pending.get(id);
    if (rpc === undefined) return;
    this.#env.deadlines.cancel(rpc.deadline);
    this.#fail(now, rpc);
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
