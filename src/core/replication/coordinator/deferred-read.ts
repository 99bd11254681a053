/**
 * A read that this owner would answer alone, while the others may go by a later layout than it
 * does. Nobody would contradict it if the key has come to other owners since, so it waits.
 *
 *     a later layout is known of, and not here yet ──adopted──▶ read, here or at who owns it now
 *     just started, and has heard nobody ──────────heard─────▶
 */
import type { Instant } from "../../base/instant.ts";
import { failed } from "../../protocol/outcomes.ts";
import { CoordinatorOperation } from "./operation.ts";

const POLL_INTERVAL_MS = 5;

export class DeferredRead extends CoordinatorOperation {
  start(now: Instant): void {
    const { deadlines } = this.env;
    deadlines.set(this.deadline, Math.min(now + POLL_INTERVAL_MS, this.admitted.deadlineAt));
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    if (this.env.mayBeBehind(now)) return this.start(now);
    this.env.restart(now, this.admitted.id);
  }

  expire(now: Instant): void {
    this.#fail(now, "this node must hear from another member who owns the key: start one");
  }

  override abandon(now: Instant): void {
    this.#fail(now, "its client is gone");
  }

  onLost(): void {}

  protected abandonPending(): void {}

  #fail(now: Instant, detail: string): void {
    const { readNeeded: needed } = this.admitted;
    this.respond(now, failed("QUORUM_NOT_MET", detail, { needed, got: 0 }));
    this.close(now);
  }
}
