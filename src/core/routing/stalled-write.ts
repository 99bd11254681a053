/**
 * Delays a write while background work cannot keep up (see `BackgroundScheduler`), and then while
 * the eviction in its bucket is behind. Nothing has been sent or stored yet, so a write that ends
 * here has had no effect.
 */
import type { Instant } from "../base/instant.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../quorum/operation.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";

/** A write may wait for this fraction of its timeout. It needs the rest for replication. */
const WAIT_TIMEOUT_RATIO = 3 / 4;
const RUN = { runsHere: true, skipsStall: true };

/** The number and size of the writes that wait on one coordinator. */
export interface StallTotals {
  count: number;
  bytes: number;
}

export class StalledWrite extends CoordinatorOperation {
  readonly #totals: StallTotals;
  #cancelWait: (() => void) | undefined = undefined;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, totals: StallTotals) {
    super(env, admitted);
    this.#totals = totals;
    totals.count++;
    totals.bytes += admitted.bytes;
  }

  /** Whether a write can wait this long and still meet its deadline. */
  static canWait({ startedAt, deadlineAt }: AdmittedRequest, delayMs: number): boolean {
    return delayMs <= (deadlineAt - startedAt) * WAIT_TIMEOUT_RATIO;
  }

  /** `needed` keeps a forwarder from trying a second coordinator. */
  static rejection(self: string, delayMs: number): Failed {
    const detail =
      `node ${self} is slowing down writes until its background work or eviction catches up, ` +
      "and this write cannot wait that long: write less, or see the backlog in gramme status";
    const retryAfterMs = Math.max(1, Math.ceil(delayMs));
    return failed("OVERLOADED", detail, { needed: 1, retryAfterMs });
  }

  start(now: Instant): void {
    if (now >= this.admitted.runsAt) return this.onDeadline(now);
    this.env.deadlines.set(this.deadline, this.admitted.runsAt);
  }

  onDeadline(now: Instant): void {
    const { env, admitted } = this;
    if (now >= admitted.deadlineAt || this.#cancelWait !== undefined) return this.expire(now);
    const limit = env.sizeLimits.ofWrite(admitted.request);
    if (limit?.mustWait(admitted.request) !== true) return env.restart(now, admitted.id, RUN);
    const { startedAt, deadlineAt } = admitted;
    const giveUpAt = startedAt + (deadlineAt - startedAt) * WAIT_TIMEOUT_RATIO;
    if (now >= giveUpAt) return this.expire(now);
    env.deadlines.set(this.deadline, giveUpAt);
    this.#cancelWait = limit.wait(now, admitted.request, (at) => env.restart(at, admitted.id, RUN));
  }

  expire(now: Instant): void {
    const { env, admitted } = this;
    this.respond(now, StalledWrite.rejection(env.self, admitted.runsAt - now));
    this.close(now);
  }

  override abandon(now: Instant): void {
    this.expire(now);
  }

  onLost(): void {}

  protected abandonPending(): void {
    this.#totals.count--;
    this.#totals.bytes -= this.admitted.bytes;
    this.#cancelWait?.();
  }
}
