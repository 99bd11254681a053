/**
 * A read that this owner would answer alone, while the others may go by a later layout than it
 * does. Nobody would contradict it if the key has come to other owners since, so it waits.
 *
 *     a later layout is known of, and not here yet ──adopted──▶ read, here or at who owns it now
 *     just started, and has heard nobody ──────────heard─────▶
 */
import type { Instant } from "../../base/instant.ts";
import { failed } from "../../protocol/outcomes.ts";
import { Operation } from "./operation.ts";

const LOOK_EVERY_MS = 5;

export class EarlyRead extends Operation {
  start(now: Instant): void {
    const { deadlines } = this.desk;
    deadlines.set(this.deadline, Math.min(now + LOOK_EVERY_MS, this.admitted.deadlineAt));
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    if (this.desk.mayBeBehind(now)) return this.start(now);
    this.desk.beginAnew(now, this.admitted.id);
  }

  expire(now: Instant): void {
    this.#fail(now, "this node must hear from another member who owns the key: start one");
  }

  override abandon(now: Instant): void {
    this.#fail(now, "its client is gone");
  }

  onLost(): void {}

  protected giveUpOnSilent(): void {}

  #fail(now: Instant, detail: string): void {
    const { readNeeded: needed } = this.admitted;
    this.answerWith(now, failed("QUORUM_NOT_MET", detail, { needed, got: 0 }));
    this.close(now);
  }
}
