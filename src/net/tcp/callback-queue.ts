/**
 * Defers callers' callbacks to the end of the tick.
 *
 * A callback may submit requests, throw, or run for a long time, so it must not run while internal
 * state is being updated. An error thrown by a callback is rethrown as an uncaught exception, and
 * the remaining callbacks still run.
 */
import { throwLater } from "./throw-later.ts";

interface QueuedCallback<Outcome> {
  readonly id: number;
  /** Undefined after cancellation. */
  callback: ((outcome: Outcome) => void) | undefined;
  readonly outcome: Outcome;
}

/**
 * Uses arrays, because a `Map` would promote every request to V8's old generation (see `IdTable`).
 */
export class CallbackQueue<Outcome> {
  #queued: QueuedCallback<Outcome>[] = [];
  #running: QueuedCallback<Outcome>[] = [];

  push(id: number, callback: (outcome: Outcome) => void, outcome: Outcome): void {
    this.#queued.push({ id, callback, outcome });
  }

  /** Cancels the callback with this ID, unless it has already run. */
  cancel(id: number): void {
    const matches = (entry: QueuedCallback<Outcome>): boolean => entry.id === id;
    const found = this.#queued.find(matches) ?? this.#running.find(matches);
    if (found !== undefined) found.callback = undefined;
  }

  /**
   * Runs the queued callbacks. Those that they add wait for the next run, which prevents
   * starvation.
   */
  run(): void {
    if (this.isEmpty) return;
    this.#running = this.#queued;
    this.#queued = [];
    for (const { callback, outcome } of this.#running) {
      try {
        callback?.(outcome);
      } catch (error) {
        throwLater(error);
      }
    }
    this.#running.length = 0;
  }

  get isEmpty(): boolean {
    return this.#queued.length === 0;
  }
}
