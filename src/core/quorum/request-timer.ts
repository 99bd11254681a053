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

type Wait = "queue" | "script" | "replicas" | "forward" | "prepare" | "hold";
type Timing = { -readonly [Part in keyof RequestTiming]: RequestTiming[Part] };

export interface TimerEnv {
  readonly self: NodeId;
  /** The sender of the message that is being handled, or this node for a disk completion. */
  inputSource(): NodeId | undefined;
}

export class RequestTimer {
  readonly #env: TimerEnv;
  /** The timing up to the last call of `begin` or `account`. */
  timing: RequestTiming = NO_WAITS;
  #wait: Wait = "queue";
  #since: Instant;
  #longestReplicaMs = 0;

  constructor(env: TimerEnv, startedAt: Instant) {
    this.#env = env;
    this.#since = startedAt;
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
    const timing = this.#change();
    if (this.#wait === "queue") timing.queueMs += ms;
    else if (this.#wait === "script") timing.scriptMs += ms;
    else if (this.#wait === "forward") timing.forwardMs += ms;
    else if (this.#wait === "prepare") timing.prepareMs += ms;
    else if (this.#wait === "hold") timing.holdMs += ms;
    else this.#addQuorumWait(timing, ms, overdue);
  }

  onDivided(scopes: number): void {
    this.#change().scopes = scopes;
  }

  onForwarded(to: NodeId): void {
    this.#change().forwardedTo = to;
  }

  /** Replaces a part of the forwarding time with the timing that the coordinator has reported. */
  onForwardResponse(now: Instant, theirs: RequestTiming): void {
    this.account(now);
    const timing = this.#change();
    timing.forwardMs = Math.max(0, timing.forwardMs - totalMsOf(theirs)) + theirs.forwardMs;
    timing.queueMs += theirs.queueMs;
    timing.scriptMs += theirs.scriptMs;
    timing.diskMs += theirs.diskMs;
    timing.prepareMs += theirs.prepareMs;
    timing.holdMs += theirs.holdMs;
    timing.scopes ||= theirs.scopes;
    this.#addReplicaWait(timing, theirs.replicaMs, theirs.replicas);
  }

  /** Returns a copy to change, because a response may already have the current timing. */
  #change(): Timing {
    const { queueMs, scriptMs, diskMs, replicaMs, replicas, forwardMs, forwardedTo } = this.timing;
    const { scopes, prepareMs, holdMs } = this.timing;
    return (this.timing = {
      queueMs,
      scriptMs,
      diskMs,
      replicaMs,
      replicas,
      forwardMs,
      forwardedTo,
      scopes,
      prepareMs,
      holdMs,
    });
  }

  #addQuorumWait(timing: Timing, ms: number, overdue: readonly NodeId[]): void {
    const { self } = this.#env;
    const source = this.#env.inputSource();
    const nodes = overdue.length > 0 || source === undefined ? overdue : [source];
    if (!nodes.includes(self)) this.#addReplicaWait(timing, ms, nodes);
    else if (nodes.length === 1) timing.diskMs += ms;
    else this.#addReplicaWait(timing, ms, nodes.toSpliced(nodes.indexOf(self), 1));
  }

  #addReplicaWait(timing: Timing, ms: number, replicas: readonly NodeId[]): void {
    timing.replicaMs += ms;
    if (ms <= this.#longestReplicaMs) return;
    this.#longestReplicaMs = ms;
    timing.replicas = replicas;
  }
}
