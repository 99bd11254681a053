/**
 * Delays a write while background work cannot keep up (see `BackgroundScheduler`). Nothing has been
 * sent or stored yet, so a write that ends here has had no effect.
 */
import type { Instant } from "../../base/instant.ts";
import { type Failed, failed } from "../../protocol/outcomes.ts";
import { type AdmittedRequest, CoordinatorOperation } from "./operation.ts";

/** A write may wait for this fraction of its timeout. It needs the rest for replication. */
const WAIT_TIMEOUT_RATIO = 3 / 4;

export class StalledWrite extends CoordinatorOperation {
  /** Whether a write can wait this long and still meet its deadline. */
  static canWait({ startedAt, deadlineAt }: AdmittedRequest, delayMs: number): boolean {
    return delayMs <= (deadlineAt - startedAt) * WAIT_TIMEOUT_RATIO;
  }

  static rejection(self: string, delayMs: number): Failed {
    const detail =
      `node ${self} is slowing down writes until its background work catches up, and this ` +
      "write cannot wait that long: write less, or see the backlog in gramme status";
    return failed("OVERLOADED", detail, { retryAfterMs: Math.max(1, Math.ceil(delayMs)) });
  }

  start(): void {
    this.env.deadlines.set(this.deadline, this.admitted.runsAt);
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.env.runLocally(now, this.admitted.id);
  }

  expire(now: Instant): void {
    this.respond(now, StalledWrite.rejection(this.env.self, this.admitted.runsAt - now));
    this.close(now);
  }

  override abandon(now: Instant): void {
    this.expire(now);
  }

  onLost(): void {}

  protected abandonPending(): void {}
}
