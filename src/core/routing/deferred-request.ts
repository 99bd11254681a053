/**
 * Delays an admitted request while a layout is on its way, and then routes it again.
 *
 * A read with R = 1 waits if a peer has reported a later layout. It involves no other replica, so
 * nothing would reveal that the key has moved.
 */
import type { Instant } from "../base/instant.ts";
import { failed } from "../protocol/outcomes.ts";
import { CoordinatorOperation } from "../quorum/operation.ts";

const POLL_INTERVAL_MS = 5;

export class DeferredRequest extends CoordinatorOperation {
  start(now: Instant): void {
    const { deadlines } = this.env;
    deadlines.set(this.deadline, Math.min(now + POLL_INTERVAL_MS, this.admitted.deadlineAt));
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    if (this.env.mayBeBehind()) return this.start(now);
    this.env.restart(now, this.admitted.id);
  }

  expire(now: Instant): void {
    this.#fail(now, "a change of the layout has not reached all nodes yet; repeat the request");
  }

  override abandon(now: Instant): void {
    this.#fail(now, "the client disconnected or canceled the request");
  }

  onLost(): void {}

  protected abandonPending(): void {}

  #fail(now: Instant, detail: string): void {
    const { readNeeded: needed } = this.admitted;
    this.respond(now, failed("QUORUM_NOT_MET", detail, { needed, got: 0 }));
    this.close(now);
  }
}
