/**
 * Makes the other writes of some keys wait while a plan works on them over several turns. The plan
 * would otherwise start again after each of those writes, and might never end. A hold is not needed
 * for safety, because every plan checks the versions of its keys before it commits.
 *
 * A plan holds keys only while it computes, and never while it waits for a key. The keys keep
 * their reference to an inactive hold, so it ends and resumes at the same cost for any number.
 */
import type { Instant } from "../base/instant.ts";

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
