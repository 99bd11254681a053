/**
 * The deadlines of a node: rows in a wheel, not timers of the platform. The host keeps one timer
 * for the earliest.
 *
 * Nearly every deadline is cancelled long before it is due (its request was answered), so setting
 * and cancelling are what must be cheap: both relink one row, and a cancelled row is unreachable at
 * once. A heap with late removal would keep the values of a second's worth of finished requests
 * alive, and that is what a garbage collector hates most.
 *
 *     slot = due millisecond mod 1024        a row that is rounds away stays until its own round
 *
 * `earliest` is a lower bound: cancelling does not raise it. A node woken early finds nothing due
 * and looks ahead.
 */
import { assert } from "./assert.ts";
import type { Instant } from "./instant.ts";

const SLOTS = 1024;

export interface DeadlineTarget {
  onDeadline(now: Instant): void;
}

/** A row of the wheel. Its owner keeps it and sets it again as often as it likes. */
export class Deadline {
  readonly target: DeadlineTarget;
  /** Whole milliseconds, rounded up: never early. */
  dueMs = 0;
  prev: Deadline | undefined = undefined;
  next: Deadline | undefined = undefined;
  isSet = false;

  constructor(target: DeadlineTarget) {
    this.target = target;
  }
}

export class DeadlineWheel {
  readonly #first: (Deadline | undefined)[] = new Array<undefined>(SLOTS).fill(undefined);
  readonly #last: (Deadline | undefined)[] = new Array<undefined>(SLOTS).fill(undefined);
  #count = 0;
  #earliest = Number.POSITIVE_INFINITY;
  /** Every deadline up to here has been called. */
  #firedUpToMs = 0;

  get count(): number {
    return this.#count;
  }

  get earliest(): Instant | undefined {
    return this.#count === 0 ? undefined : this.#earliest;
  }

  set(deadline: Deadline, at: Instant): void {
    if (deadline.isSet) this.cancel(deadline);
    const dueMs = Math.max(Math.ceil(at), this.#firedUpToMs + 1);
    deadline.dueMs = dueMs;
    deadline.isSet = true;
    const slot = dueMs % SLOTS;
    const last = this.#last[slot];
    deadline.prev = last;
    deadline.next = undefined;
    if (last === undefined) this.#first[slot] = deadline;
    else last.next = deadline;
    this.#last[slot] = deadline;
    if (this.#count++ === 0 || dueMs < this.#earliest) this.#earliest = dueMs;
  }

  cancel(deadline: Deadline): void {
    if (!deadline.isSet) return;
    const { prev, next } = deadline;
    const slot = deadline.dueMs % SLOTS;
    if (prev === undefined) this.#first[slot] = next;
    else prev.next = next;
    if (next === undefined) this.#last[slot] = prev;
    else next.prev = prev;
    deadline.prev = undefined;
    deadline.next = undefined;
    deadline.isSet = false;
    this.#count--;
  }

  /** Calls everything that is due, in order of due time, then of setting. */
  advance(now: Instant): void {
    const nowMs = Math.floor(now);
    while (this.#count > 0 && this.#earliest <= nowMs) {
      const tick = this.#earliest;
      this.#firedUpToMs = Math.max(this.#firedUpToMs, tick);
      this.#fireSlot(tick, now);
      this.#earliest = this.#nextAfter(tick);
    }
    this.#firedUpToMs = Math.max(this.#firedUpToMs, nowMs);
  }

  #fireSlot(tick: number, now: Instant): void {
    // A target may set and cancel deadlines, also in this slot: start over from the first after
    // every call.
    for (;;) {
      let entry = this.#first[tick % SLOTS];
      while (entry !== undefined && entry.dueMs > tick) entry = entry.next;
      if (entry === undefined) return;
      assert(entry.dueMs === tick, "deadline {} was passed over before {}", entry.dueMs, tick);
      this.cancel(entry);
      entry.target.onDeadline(now);
    }
  }

  #nextAfter(tick: number): number {
    if (this.#count === 0) return Number.POSITIVE_INFINITY;
    for (let ahead = tick + 1; ahead <= tick + SLOTS; ahead++) {
      for (let entry = this.#first[ahead % SLOTS]; entry !== undefined; entry = entry.next) {
        if (entry.dueMs === ahead) return ahead;
      }
    }
    let earliest = Number.POSITIVE_INFINITY;
    for (const first of this.#first) {
      for (let entry = first; entry !== undefined; entry = entry.next) {
        earliest = Math.min(earliest, entry.dueMs);
      }
    }
    return earliest;
  }
}
