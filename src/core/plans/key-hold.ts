/**
 * Makes the other writes of some keys wait while a plan works on them over several turns. The plan
 * would otherwise start again after each of those writes, and might never end. A hold is not needed
 * for safety, because every plan checks the versions of its keys before it commits.
 *
 * A plan holds keys only while it computes, or while it waits for the brief hold of a reader, so
 * there is no deadlock. The keys keep their reference to an inactive hold, so it ends and resumes
 * at the same cost for any number. The turn of a client transaction has a hold too (`turns.ts`).
 */
import { Deadline, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";

/** The longest wait of a write for turns, or for a program whose caller may not write its key. */
export const BRIEF_HOLD_MS = 500;
/** After writes have waited for readers, they are undisturbed for this multiple of that time. */
const FREE_RATIO = 2;
/** How long before the end of that time a reader of several scopes may take a further turn. */
const ADVANCE_MS = FREE_RATIO * BRIEF_HOLD_MS;

type Callback = (now: Instant) => void;

/**
 * Limits the time for which the writes of a partition wait for readers to a third. No reader starts
 * a hold while a write waits for one, so overlapping holds cannot prolong that wait either.
 */
export class ReadBudget {
  #awaitedHolds = 0;
  #countedUntil: Instant = 0;
  #freeAt: Instant = -Infinity;

  /** Returns the earliest time for a new hold. It can still grow while it is in the future. */
  freeAt(now: Instant): Instant {
    this.count(now, 0);
    return this.#awaitedHolds > 0 ? Math.max(this.#freeAt, now + 1) : this.#freeAt;
  }

  /**
   * Like `freeAt`, for a reader whose turns in other scopes would expire while it waits. It takes
   * its time in advance, so the share of the writes stays the same.
   */
  advanceAt(now: Instant): Instant {
    return this.freeAt(now) - ADVANCE_MS;
  }

  /** Changes the number of holds for which writes wait. */
  count(now: Instant, change: number): void {
    const since = this.#countedUntil;
    if (this.#awaitedHolds > 0) {
      // Only a pause of this node makes a wait longer than a hold.
      const waitedMs = Math.min(now - since, BRIEF_HOLD_MS);
      this.#freeAt = Math.max(this.#freeAt, now - waitedMs) + (1 + FREE_RATIO) * waitedMs;
    }
    this.#countedUntil = now;
    this.#awaitedHolds += change;
  }
}

export class KeyHold {
  /** The position of the plan's write among the open writes of its coordinator. */
  readonly arrival: number;
  isActive = false;
  /**
   * Other programs pass the keys of a running one. `plan-queues.ts` orders them already, and the
   * running one may be waiting for their memory.
   */
  isOfRunningProgram = false;
  readonly #waiters: Callback[] = [];
  readonly #budget: ReadBudget | undefined;
  #delaysWrite = false;

  /** The hold of a reader has a `budget`. */
  constructor(arrival: number, budget?: ReadBudget) {
    this.arrival = arrival;
    this.#budget = budget;
  }

  get isOfReader(): boolean {
    return this.#budget !== undefined;
  }

  activate(isOfRunningProgram: boolean): void {
    this.isActive = true;
    this.isOfRunningProgram = isOfRunningProgram;
  }

  /** A key that another plan holds stays with that plan. */
  add(key: { hold: KeyHold | undefined }): void {
    if (key.hold?.isActive !== true) key.hold = this;
  }

  /** Calls `resume` at the release, in the order of these calls. */
  enqueue(now: Instant, resume: Callback, isWrite = true): void {
    this.#waiters.push(resume);
    if (isWrite && !this.#delaysWrite) this.#budget?.count(now, 1);
    this.#delaysWrite ||= isWrite;
  }

  release(now: Instant): void {
    this.isActive = false;
    if (this.#delaysWrite) this.#budget?.count(now, -1);
    this.#delaysWrite = false;
    for (const resume of this.#waiters.splice(0)) resume(now);
  }
}

/** The holds of one write. They end after each step of its plan that has not renewed them. */
export class PlanHolds {
  readonly #deadlines: DeadlineWheel;
  readonly #hold: KeyHold;
  /** The hold of the keys that the caller of a program may not write. */
  readonly #readHold: KeyHold;
  readonly #readHoldEnd: Deadline = new Deadline({
    onDeadline: (at) => this.#readHold.release(at),
  });
  readonly #budget: ReadBudget;
  #needsReadHold = false;
  #isRenewed = false;

  constructor(deadlines: DeadlineWheel, arrival: number, budget: ReadBudget) {
    this.#deadlines = deadlines;
    this.#budget = budget;
    this.#hold = new KeyHold(arrival);
    this.#readHold = new KeyHold(arrival, budget);
  }

  /** Makes the other writes of the plan's keys wait until its next step. */
  renew(isOfRunningProgram: boolean): KeyHold {
    this.#isRenewed = true;
    this.#hold.activate(isOfRunningProgram);
    return this.#hold;
  }

  /** Returns the earliest time at which a program gets all holds that its runs have needed. */
  nextRunAt(now: Instant): Instant {
    return this.#needsReadHold ? this.#budget.freeAt(now) : now;
  }

  /** Starts the holds for a run of a program. They still have the keys of its earlier runs. */
  startRun(now: Instant): void {
    this.renew(true);
    if (this.#budget.freeAt(now) > now) return;
    this.#readHold.activate(true);
    this.#deadlines.set(this.#readHoldEnd, now + BRIEF_HOLD_MS);
  }

  /**
   * Returns the hold for a key or range of a running program. It is brief unless the caller may
   * write those keys, or a client that may only read them could keep their writers waiting.
   */
  holdFor(mayWrite: boolean): KeyHold {
    this.#needsReadHold ||= !mayWrite;
    return mayWrite ? this.#hold : this.#readHold;
  }

  /** Lets the plan go on after its work, and then ends the hold unless the plan has renewed it. */
  whileHolding(now: Instant, proceed: () => void): void {
    this.#isRenewed = false;
    proceed();
    if (!this.#isRenewed) this.#release(now);
  }

  close(now: Instant): void {
    this.#deadlines.cancel(this.#readHoldEnd);
    // The waiting writes must not run within the step that ends this one.
    if (this.#isRenewed) this.#deadlines.defer(now, { onDeadline: (at) => this.#release(at) });
  }

  #release(now: Instant): void {
    this.#hold.release(now);
    this.#readHold.release(now);
  }
}
