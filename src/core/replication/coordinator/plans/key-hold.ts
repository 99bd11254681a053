/**
 * Makes the other writes of some keys wait while a plan works on them over several turns. The plan
 * would otherwise start again after each of those writes, and might never end. A hold is not needed
 * for safety, because every plan checks the versions of its keys before it commits.
 *
 * A plan holds keys only while it computes, and never while it waits for a key.
 */
import type { Instant } from "../../../base/instant.ts";

type Callback = (now: Instant) => void;

export class KeyHold {
  /**
   * Other programs pass the hold of a running one. `plan-queues.ts` orders them already, and the
   * running one may be waiting for their memory.
   */
  isOfRunningProgram = false;
  #keys: { hold: KeyHold | undefined }[] = [];
  readonly #waiters: Callback[] = [];

  /** A key that another plan holds stays with that plan. */
  add(key: { hold: KeyHold | undefined }): void {
    if (key.hold !== undefined) return;
    key.hold = this;
    this.#keys.push(key);
  }

  /** Calls `resume` at the release, in the order of these calls. */
  enqueue(resume: Callback): void {
    this.#waiters.push(resume);
  }

  /** The writes of the `kept` keys wait again. */
  release(now: Instant, kept: readonly { hold: KeyHold | undefined }[] = []): void {
    for (const key of this.#keys) key.hold = undefined;
    this.#keys = [];
    for (const key of kept) this.add(key);
    for (const resume of this.#waiters.splice(0)) resume(now);
  }
}
