/**
 * Limits the number of HTTP/2 calls that start in one tick of the event loop.
 *
 * Node.js delivers every stream that has arrived, and an HTTP/2 session cannot be paused. Without
 * this limit, a few connections that each open hundreds of streams would delay all other clients.
 * Connections with waiting calls take turns.
 */

const CALLS_PER_TICK = 32;

export class CallPacer {
  readonly #waiting: Map<object, (() => void)[]> = new Map();
  #startedCount = 0;
  #isScheduled = false;

  /** Returns whether a call may start now. If not, pass it to `defer`. */
  tryStart(): boolean {
    if (this.#startedCount >= CALLS_PER_TICK) return false;
    this.#startedCount++;
    this.#schedule();
    return true;
  }

  /** Starts the call at the end of this tick or a later one. */
  defer(connection: object, start: () => void): void {
    const calls = this.#waiting.get(connection);
    if (calls === undefined) this.#waiting.set(connection, [start]);
    else calls.push(start);
    this.#schedule();
  }

  /** Drops the waiting calls of a closed connection. */
  discard(connection: object): void {
    this.#waiting.delete(connection);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#onTickEnd);
  }

  readonly #onTickEnd = (): void => {
    this.#isScheduled = false;
    this.#startedCount = 0;
    // A connection that is inserted again is visited again, after the others.
    for (const [connection, calls] of this.#waiting) {
      if (!this.tryStart()) return;
      const start = calls.shift()!;
      this.#waiting.delete(connection);
      if (calls.length > 0) this.#waiting.set(connection, calls);
      start();
    }
  };
}
