/**
 * A timing wheel that holds all deadlines of a node. The host keeps a single platform timer for the
 * earliest one.
 *
 * Nearly every deadline is canceled long before it is due, because its request completes. Setting
 * and canceling must therefore be cheap: each relinks one list entry, and the wheel releases a
 * canceled entry immediately. A heap with lazy deletion would keep a second's worth of completed
 * requests and their values alive, which is expensive for the garbage collector.
 *
 *     cell = due millisecond mod 1024        an entry due in a later rotation stays until then
 *
 * `earliest` is a lower bound, because canceling does not raise it. A node that wakes early finds
 * nothing due and computes the next deadline.
 */
import { assert } from "./assert.ts";
import type { Instant } from "./instant.ts";

const CELLS = 1024;

export interface DeadlineTarget {
  onDeadline(now: Instant): void;
}

/** An entry in the wheel. It can be set and canceled any number of times. */
export class Deadline {
  readonly target: DeadlineTarget;
  /** Rounded up to whole milliseconds, so that a deadline never fires early. */
  dueMs = 0;
  prev: Deadline | undefined = undefined;
  next: Deadline | undefined = undefined;
  isSet = false;

  constructor(target: DeadlineTarget) {
    this.target = target;
  }
}

export class DeadlineWheel {
  readonly #first: (Deadline | undefined)[] = new Array<undefined>(CELLS).fill(undefined);
  readonly #last: (Deadline | undefined)[] = new Array<undefined>(CELLS).fill(undefined);
  #count = 0;
  #earliest = Number.POSITIVE_INFINITY;
  /** All deadlines up to this time have fired. */
  #firedUpToMs = 0;
  #deferred: DeadlineTarget[] = [];
  readonly #slices: DeadlineTarget[] = [];
  #deferredAt = Number.POSITIVE_INFINITY;

  get count(): number {
    return this.#count;
  }

  get earliest(): Instant | undefined {
    if (this.#deferred.length + this.#slices.length > 0) return this.#deferredAt;
    return this.#count === 0 ? undefined : this.#earliest;
  }

  /** Returns how late the earliest deadline is, which is not positive if none is due. */
  lateMs(now: Instant): number {
    return this.#count === 0 ? 0 : now - this.#earliest;
  }

  /** Calls the target in the next `advance`, even if that is in the same millisecond. */
  defer(now: Instant, target: DeadlineTarget): void {
    this.#deferredAt = now;
    this.#deferred.push(target);
  }

  /** Like `defer`, for a slice of a large write. Each `advance` runs only the oldest of these. */
  deferSlice(now: Instant, target: DeadlineTarget): void {
    this.#deferredAt = now;
    this.#slices.push(target);
  }

  set(deadline: Deadline, at: Instant): void {
    if (deadline.isSet) this.cancel(deadline);
    const dueMs = Math.max(Math.ceil(at), this.#firedUpToMs + 1);
    deadline.dueMs = dueMs;
    deadline.isSet = true;
    const cell = dueMs % CELLS;
    const last = this.#last[cell];
    deadline.prev = last;
    deadline.next = undefined;
    if (last === undefined) this.#first[cell] = deadline;
    else last.next = deadline;
    this.#last[cell] = deadline;
    if (this.#count++ === 0 || dueMs < this.#earliest) this.#earliest = dueMs;
  }

  cancel(deadline: Deadline): void {
    if (!deadline.isSet) return;
    const { prev, next } = deadline;
    const cell = deadline.dueMs % CELLS;
    if (prev === undefined) this.#first[cell] = next;
    else prev.next = next;
    if (next === undefined) this.#last[cell] = prev;
    else next.prev = prev;
    deadline.prev = undefined;
    deadline.next = undefined;
    deadline.isSet = false;
    this.#count--;
  }

  /**
   * Fires all due deadlines, ordered by due time and then by the order in which they were set. The
   * targets that were deferred before this call follow.
   */
  advance(now: Instant): void {
    const deferred = this.#deferred;
    this.#deferred = [];
    const slice = this.#slices.shift();
    const nowMs = Math.floor(now);
    while (this.#count > 0 && this.#earliest <= nowMs) {
      const tick = this.#earliest;
      this.#firedUpToMs = Math.max(this.#firedUpToMs, tick);
      this.#fireCell(tick, now);
      this.#earliest = this.#nextAfter(tick);
    }
    this.#firedUpToMs = Math.max(this.#firedUpToMs, nowMs);
    for (const target of deferred) target.onDeadline(now);
    slice?.onDeadline(now);
  }

  #fireCell(tick: number, now: Instant): void {
    // A target may set or cancel deadlines in this cell, so restart from the head after each call.
    for (;;) {
      let entry = this.#first[tick % CELLS];
      while (entry !== undefined && entry.dueMs > tick) entry = entry.next;
      if (entry === undefined) return;
      assert(entry.dueMs === tick, "deadline {} was skipped before tick {}", entry.dueMs, tick);
      this.cancel(entry);
      entry.target.onDeadline(now);
    }
  }

  #nextAfter(tick: number): number {
    if (this.#count === 0) return Number.POSITIVE_INFINITY;
    for (let ahead = tick + 1; ahead <= tick + CELLS; ahead++) {
      for (let entry = this.#first[ahead % CELLS]; entry !== undefined; entry = entry.next) {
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
