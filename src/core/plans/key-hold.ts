/**
 * Makes the other writes of some keys wait while a plan works on them over several turns. The plan
 * would otherwise start again after each of those writes, and might never end. A hold is not needed
 * for safety, because every plan checks the versions of its keys before it commits.
 *
 * A plan holds keys only while it computes, and never while it waits for a key. The keys keep
 * their reference to an inactive hold, so it ends and resumes at the same cost for any number.
 */
import { Deadline, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";

/** How long a program holds the keys that its caller may not write. */
const READ_HOLD_MS = 200;

type Callback = (now: Instant) => void;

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

  constructor(arrival: number) {
    this.arrival = arrival;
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
  enqueue(resume: Callback): void {
    this.#waiters.push(resume);
  }

  release(now: Instant): void {
    this.isActive = false;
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
  #isRenewed = false;

  constructor(deadlines: DeadlineWheel, arrival: number) {
    this.#deadlines = deadlines;
    this.#hold = new KeyHold(arrival);
    this.#readHold = new KeyHold(arrival);
  }

  /** Makes the other writes of the plan's keys wait until its next step. */
  renew(isOfRunningProgram: boolean): KeyHold {
    this.#isRenewed = true;
    this.#hold.activate(isOfRunningProgram);
    return this.#hold;
  }

  /** Starts the holds for a run of a program. They still have the keys of its earlier runs. */
  startRun(now: Instant): void {
    this.renew(true);
    this.#readHold.activate(true);
    this.#deadlines.set(this.#readHoldEnd, now + READ_HOLD_MS);
  }

  /**
   * Returns the hold for a key or range of a running program. It is brief unless the caller may
   * write those keys, or a client that may only read them could keep their writers waiting.
   */
  holdFor(mayWrite: boolean): KeyHold {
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
