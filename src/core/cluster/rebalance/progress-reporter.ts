/**
 * Schedules the progress reports that a member sends to the voters.
 *
 *     scheduleNow      there is new progress: report immediately
 *     scheduleRepeat   a voter seems to have missed a report: report at the regular interval
 *
 * Voters with a later layout respond to every outdated report with that layout. If each response
 * triggered an immediate report to all voters, the number of messages would grow fivefold with
 * every layout while layouts follow each other quickly.
 */
import type { Instant } from "../../base/instant.ts";

const NEVER = Number.POSITIVE_INFINITY;

export class ProgressReporter {
  readonly #intervalMs: number;
  #nextAt: Instant = NEVER;
  #lastAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  get nextAt(): Instant {
    return this.#nextAt;
  }

  scheduleNow(now: Instant): void {
    this.#nextAt = Math.min(this.#nextAt, now);
  }

  scheduleRepeat(now: Instant): void {
    this.#nextAt = Math.min(this.#nextAt, Math.max(now, this.#lastAt + this.#intervalMs));
  }

  /** Records that a report was sent, and schedules another if `isRepeated` is set. */
  onReported(now: Instant, isRepeated: boolean): void {
    this.#lastAt = now;
    this.#nextAt = isRepeated ? now + this.#intervalMs : NEVER;
  }
}
