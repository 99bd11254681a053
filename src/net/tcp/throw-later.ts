/**
 * Reports an error from a user callback without interrupting the loop that runs other callbacks.
 */

/** Rethrows the error on an empty stack, where it becomes an uncaught exception. */
export function throwLater(error: unknown): void {
  setImmediate(() => {
    throw error;
  });
}
