/**
 * The virtual time that the membership, Kademlia and Paxos simulators run on. It has no disks,
 * history or trace, so it is light enough for 10,000 nodes.
 */
import type { Instant } from "../../core/base/instant.ts";
import { Scheduler } from "../cluster/scheduler.ts";

export class EventLoop {
  readonly #scheduler: Scheduler = new Scheduler();

  get now(): Instant {
    return this.#scheduler.now;
  }

  /** The number of actions that have run. */
  get events(): number {
    return this.#scheduler.executed;
  }

  after(delayMs: number, action: () => void): void {
    this.#scheduler.schedule(delayMs, action);
  }

  /** Runs for `ms` of virtual time, or until `isDone` returns true before an action. */
  runFor(ms: number, isDone: () => boolean = () => false): void {
    const until = this.now + ms;
    while (!isDone()) {
      const event = this.#scheduler.next(until);
      if (event === undefined) return;
      event.action!();
    }
  }
}

/** Wakes a state machine at its earliest deadline. */
export class WakeTimer {
  readonly #loop: EventLoop;
  readonly #onWake: () => void;
  #wakeAt: Instant = Number.POSITIVE_INFINITY;

  constructor(loop: EventLoop, onWake: () => void) {
    this.#loop = loop;
    this.#onWake = onWake;
  }

  /** Sets the timer, unless it is already set to fire by this deadline. */
  wakeBy(deadline: Instant | undefined): void {
    if (deadline === undefined || deadline >= this.#wakeAt) return;
    this.#wakeAt = deadline;
    this.#loop.after(Math.max(deadline - this.#loop.now, 0), () => {
      // The scheduler cannot remove an action, so a replaced or canceled one is ignored here.
      if (this.#wakeAt !== deadline) return;
      this.cancel();
      this.#onWake();
    });
  }

  cancel(): void {
    this.#wakeAt = Number.POSITIVE_INFINITY;
  }
}
