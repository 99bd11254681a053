/**
 * One at a time per key, in the order of arrival.
 *
 *     enter a ──▶ inside at once          leave a ──▶ the first of those who wait is inside
 *     enter a ──▶ waits; its signal or its deadline may end the waiting
 *
 * Nothing is kept for a key that nobody is inside of or waits for.
 */
import { aborted } from "../request/call.ts";
import type { GrammeError } from "../request/gramme-error.ts";
import { timedOut } from "../request/time-budget.ts";

interface Waiter {
  readonly admit: () => void;
}

export class KeyQueue {
  /** Whoever waits for a key; an empty list says that somebody is inside and nobody waits. */
  readonly #waiters: Map<string, Waiter[]> = new Map();

  get size(): number {
    return this.#waiters.size;
  }

  /** Whether somebody is inside. */
  isLocked(key: string): boolean {
    return this.#waiters.size > 0 && this.#waiters.has(key);
  }

  /**
   * Undefined when the way is free: then the caller is inside already. `deadlineAt` is an instant,
   * or Infinity.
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
      const timer =
        deadlineAt === Infinity
          ? undefined
          : setTimeout(() => abandon(timedOut()), Math.max(0, deadlineAt - performance.now()));
      const stopWaiting = (): void => {
        clearTimeout(timer);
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
