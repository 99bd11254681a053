/**
 * The deadline of a background subsystem, which computes from its state when it next has work.
 *
 * The subsystem calls `update` after each input that can make work due sooner. Work that becomes
 * due later needs no call, because the timer then fires early and is set again. That includes
 * `BackgroundJob.readyAt`, which other subsystems can only postpone.
 *
 * Work that is already due runs in the next call of `DeadlineWheel.advance`, without the wheel's
 * rounding. On an idle node, one slice therefore follows another without a pause.
 */
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "./deadlines.ts";
import type { Instant } from "./instant.ts";

export interface TimedWork {
  /** Returns the time of the next work, which may be in the past, or Infinity if there is none. */
  dueAt(): Instant;
  /** Does the work that is due. It may be called early. */
  run(now: Instant): void;
}

/** No call can make the timer fire sooner: it is not started, is deferred, or is firing. */
const HELD = Number.NEGATIVE_INFINITY;

export class WorkTimer implements DeadlineTarget {
  readonly #deadlines: DeadlineWheel;
  readonly #work: TimedWork;
  readonly #deadline: Deadline = new Deadline(this);
  #firesAt: Instant = HELD;

  constructor(deadlines: DeadlineWheel, work: TimedWork) {
    this.#deadlines = deadlines;
    this.#work = work;
  }

  /** No work runs before this call. */
  start(now: Instant): void {
    this.#firesAt = Number.POSITIVE_INFINITY;
    this.update(now);
  }

  update(now: Instant): void {
    if (this.#firesAt !== HELD) this.fireBy(now, this.#work.dueAt());
  }

  /** Like `update`, for a caller that knows when its new work is due. */
  fireBy(now: Instant, at: Instant): void {
    if (at >= this.#firesAt) return;
    this.#firesAt = at > now ? at : HELD;
    if (at > now) return this.#deadlines.set(this.#deadline, at);
    this.#deadlines.cancel(this.#deadline);
    this.#deadlines.defer(now, this);
  }

  onDeadline(now: Instant): void {
    this.#firesAt = HELD;
    this.#work.run(now);
    this.start(now);
  }
}
