/**
 * Divides the time of a request by what it waited for. The operations of a request share one timer,
 * and tell it whenever they begin to wait for something else.
 *
 * A wait for replicas is attributed to the node whose response ends it. If that is the coordinator
 * itself, the request has waited for its disk. If a timeout, a hedge or a fallback ends the wait,
 * it is attributed to the replicas that have not responded.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { NO_WAITS, type RequestTiming, totalMsOf } from "../protocol/request-timing.ts";

type Wait = "queue" | "script" | "replicas" | "forward";

export interface TimerEnv {
  readonly self: NodeId;
  /** The sender of the message that is being handled, or this node for a disk completion. */
  inputSource(): NodeId | undefined;
}

export class RequestTimer {
  readonly #env: TimerEnv;
  readonly #timing: { -readonly [Part in keyof RequestTiming]: RequestTiming[Part] } = {
    ...NO_WAITS,
  };
  #wait: Wait;
  #since: Instant;
  #longestReplicaMs = 0;

  constructor(env: TimerEnv, startedAt: Instant, wait: Wait = "queue") {
    this.#env = env;
    this.#since = startedAt;
    this.#wait = wait;
  }

  /** Returns the timing up to the last call of `begin` or `account`. */
  get timing(): RequestTiming {
    return { ...this.#timing };
  }

  /** Ends the current wait, and begins another. */
  begin(now: Instant, wait: Wait): void {
    this.account(now);
    this.#wait = wait;
  }

  /** Adds the time up to now. `overdue` are the replicas that should have responded by now. */
  account(now: Instant, overdue: readonly NodeId[] = NO_WAITS.replicas): void {
    const ms = now - this.#since;
    if (ms <= 0) return;
    this.#since = now;
    if (this.#wait === "queue") this.#timing.queueMs += ms;
    else if (this.#wait === "script") this.#timing.scriptMs += ms;
    else if (this.#wait === "forward") this.#timing.forwardMs += ms;
    else this.#addQuorumWait(ms, overdue);
  }

  onForwarded(to: NodeId): void {
    this.#timing.forwardedTo = to;
  }

  /** Replaces a part of the forwarding time with the timing that the coordinator has reported. */
  onForwardResponse(now: Instant, theirs: RequestTiming): void {
    this.account(now);
    const timing = this.#timing;
    timing.forwardMs = Math.max(0, timing.forwardMs - totalMsOf(theirs)) + theirs.forwardMs;
    timing.queueMs += theirs.queueMs;
    timing.scriptMs += theirs.scriptMs;
    timing.diskMs += theirs.diskMs;
    this.#addReplicaWait(theirs.replicaMs, theirs.replicas);
  }

  #addQuorumWait(ms: number, overdue: readonly NodeId[]): void {
    const { self } = this.#env;
    const source = this.#env.inputSource();
    const nodes = overdue.length > 0 || source === undefined ? overdue : [source];
    if (!nodes.includes(self)) return this.#addReplicaWait(ms, nodes);
    const others = nodes.filter((node) => node !== self);
    if (others.length === 0) this.#timing.diskMs += ms;
    else this.#addReplicaWait(ms, others);
  }

  #addReplicaWait(ms: number, replicas: readonly NodeId[]): void {
    this.#timing.replicaMs += ms;
    if (ms <= this.#longestReplicaMs) return;
    this.#longestReplicaMs = ms;
    this.#timing.replicas = replicas;
  }
}
