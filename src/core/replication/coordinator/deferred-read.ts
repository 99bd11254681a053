/**
 * Delays a read with R = 1 while this node's layout may be out of date. Such a read involves no
 * other replica, so nothing would reveal that the key has moved.
 *
 *     a newer layout exists but is not here yet ──adopted──┬─▶ read, locally or at the new replicas
 *     just started, no member contacted yet ──────contact──┘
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
    this.#fail(
      now,
      "this node must reach another member to confirm that it still owns the key: start " +
        "another member",
    );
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
