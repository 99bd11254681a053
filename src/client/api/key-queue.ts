/**
 * A first-in, first-out lock per key, which serializes the `update` calls of one store.
 *
 * A waiter leaves the queue when its signal is aborted or its deadline passes. An unlocked key uses
 * no memory.
 */
import { aborted } from "../request/call.ts";
import { type ClientClock, SYSTEM_CLOCK } from "../request/clock.ts";
import type { GrammeError } from "../request/gramme-error.ts";
import { timedOut } from "../request/time-budget.ts";

interface Waiter {
  readonly admit: () => void;
}

export class KeyQueue {
  /**
   * The waiters of each locked key. An empty list means that the key is locked and has no waiters.
   */
  readonly #waiters: Map<string, Waiter[]> = new Map();
  readonly #clock: ClientClock;

  constructor(clock: ClientClock = SYSTEM_CLOCK) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#waiters.size;
  }

  isLocked(key: string): boolean {
    return this.#waiters.size > 0 && this.#waiters.has(key);
  }

  /**
   * Acquires the lock. Returns undefined if it was free, and otherwise a promise that resolves once
   * it is acquired. `deadlineAt` is a time on the queue's clock, or Infinity.
   */
  acquire(
    key: string,
    signal: AbortSignal | undefined,
    deadlineAt: number,
  ): Promise<void> | undefined {
    const waiters = this.#waiters.get(key);
    if (waiters === undefined) {
      this.#waiters.set(key, []);
      return undefined;
    }
    return new Promise((resolve, reject) => {
      const abandon = (error: GrammeError): void => {
        waiters.splice(waiters.indexOf(waiter), 1);
        stopWaiting();
        reject(error);
      };
      const onAbort = (): void => abandon(aborted(signal!));
      const cancelTimeout =
        deadlineAt === Infinity
          ? undefined
          : this.#clock.after(Math.max(0, deadlineAt - this.#clock.now()), () =>
              abandon(timedOut()),
            );
      const stopWaiting = (): void => {
        cancelTimeout?.();
        signal?.removeEventListener("abort", onAbort);
      };
      const waiter: Waiter = {
        admit: () => {
          stopWaiting();
          resolve();
        },
      };
      waiters.push(waiter);
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  }

  release(key: string): void {
    const next = this.#waiters.get(key)?.shift();
    if (next === undefined) this.#waiters.delete(key);
    else next.admit();
  }
}
