/**
 * Callbacks of callers, kept for a moment when nothing of ours runs.
 *
 * A caller may ask again, throw, or take long. Called in the middle of things it would meet them
 * half done, so what it waits for is put here, and all are called one after the other at the end of
 * the turn. What one throws is its own mistake: it goes to the process's handler, and the next is
 * called.
 */
import { throwLater } from "./throw-later.ts";

interface QueuedCallback<Outcome> {
  readonly id: number;
  /** None once it is cancelled. */
  callback: ((outcome: Outcome) => void) | undefined;
  readonly outcome: Outcome;
}

/** Lists, where a `Map` would carry every request into the old generation (`numbered.ts`). */
export class CallbackQueue<Outcome> {
  #queued: QueuedCallback<Outcome>[] = [];
  #running: QueuedCallback<Outcome>[] = [];

  push(id: number, callback: (outcome: Outcome) => void, outcome: Outcome): void {
    this.#queued.push({ id, callback, outcome });
  }

  /** The callback of this number, if it was not called yet, never will be. */
  cancel(id: number): void {
    const matches = (entry: QueuedCallback<Outcome>): boolean => entry.id === id;
    const found = this.#queued.find(matches) ?? this.#running.find(matches);
    if (found !== undefined) found.callback = undefined;
  }

  /** Calls as many as are here now: what they push may wait, or a caller could keep us for ever. */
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
