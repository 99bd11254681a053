/** Waits a bounded time for pending work to finish during shutdown. */
export class Drain {
  #finish: (() => void) | undefined = undefined;

  /** Resolves on the next `finish`, or after `budgetMs`. */
  wait(budgetMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, budgetMs);
      this.#finish = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** Signals that no work is pending. It has no effect without a waiter. */
  finish(): void {
    this.#finish?.();
  }
}
