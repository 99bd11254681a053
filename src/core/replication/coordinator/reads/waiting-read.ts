/**
 * Delays a quorum read while its key has open proposals. The other replicas store those first, so
 * the read would find different digests, and write its result back.
 */
import type { Instant } from "../../../base/instant.ts";
import { failed } from "../../../protocol/outcomes.ts";
import { CoordinatorOperation } from "../operation.ts";
import type { KeyWaiter } from "../writes/proposals.ts";

export class WaitingRead extends CoordinatorOperation implements KeyWaiter {
  readonly rank = 0;

  start(now: Instant): void {
    const { env, admitted } = this;
    admitted.timer.begin(now, "replicas");
    env.proposals.wait(admitted.rowId.key, this);
    const waitMs = Math.min(env.config.fallbackDelayMs, (admitted.deadlineAt - now) / 2);
    env.deadlines.set(this.deadline, now + Math.max(0, waitMs));
  }

  onKeyFree(now: Instant): void {
    if (this.hasResponded) return;
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    const changes = { runsHere: true, skipsHandover: true, hasAwaitedKey: true };
    this.env.restart(now, this.admitted.id, changes);
  }

  onDeadline(now: Instant): void {
    this.onKeyFree(now);
  }

  expire(now: Instant): void {
    const detail = "too few replicas responded before the timeout";
    this.respond(now, failed("QUORUM_NOT_MET", detail, { needed: this.admitted.readNeeded }));
    this.close(now);
  }

  onLost(): void {}

  protected abandonPending(): void {}
}
