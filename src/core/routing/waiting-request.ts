/**
 * An admitted request that cannot run yet. The router returns this operation with the reason for
 * the wait, and routes the request again when that reason is gone.
 *
 * The request counts as in flight while it waits. Nothing has been sent or stored for it, so it can
 * fail at any time: at its deadline, when its client abandons it, or when the reason gives up.
 */
import type { Instant } from "../base/instant.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import type { CoordinatorEnv, RequestChanges } from "../quorum/env.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../quorum/operation.ts";

export interface WaitReason {
  /**
   * Decides whether the request runs or fails now, or returns the time of the next check. Before
   * that time, an event may call `resume` to run the request, but not after `onEnded`.
   */
  check(now: Instant, resume: (now: Instant) => void): "run" | "fail" | Instant;
  /** Returns the outcome of a request that has waited in vain. */
  failure(now: Instant): Failed;
  /** The changes with which the request is routed again. */
  readonly changes?: RequestChanges;
  /** Called once, however the wait ends. A change of the layout can also end it. */
  onEnded?(): void;
}

export class WaitingRequest extends CoordinatorOperation {
  readonly #reason: WaitReason;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, reason: WaitReason) {
    super(env, admitted);
    this.#reason = reason;
  }

  start(now: Instant): void {
    const next = this.#reason.check(now, this.#resume);
    if (next === "run") this.#resume(now);
    else if (next === "fail") this.expire(now);
    else this.env.deadlines.set(this.deadline, Math.min(next, this.admitted.deadlineAt));
  }

  readonly #resume = (now: Instant): void => {
    this.env.restart(now, this.admitted.id, this.#reason.changes);
  };

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) this.expire(now);
    else this.start(now);
  }

  expire(now: Instant): void {
    this.respond(now, this.#reason.failure(now));
    this.close(now);
  }

  override abandon(now: Instant): void {
    this.expire(now);
  }

  onLost(): void {}

  protected abandonPending(): void {
    this.#reason.onEnded?.();
  }
}

const LAYOUT_POLL_MS = 5;

/**
 * A read with R = 1 waits if a peer has reported a later layout. It involves no other replica, so
 * nothing would reveal that the key has moved.
 */
export function laterLayout(env: CoordinatorEnv): WaitReason {
  const detail = "a change of the layout has not reached all nodes yet; repeat the request";
  return {
    check: (now) => (env.mayBeBehind() ? now + LAYOUT_POLL_MS : "run"),
    failure: () => failed("QUORUM_NOT_MET", detail, { needed: 1, got: 0 }),
  };
}
