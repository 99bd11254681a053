/**
 * Waits for a request to stop the process. Only the first signal is handled, so a second Ctrl-C
 * terminates the process immediately.
 */

/** A node reloads its settings on SIGHUP. Every other command stops when its terminal closes. */
export const NODE_STOP_SIGNALS: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM"];

export function waitForStopSignal(
  signals: readonly NodeJS.Signals[] = [...NODE_STOP_SIGNALS, "SIGHUP"],
): Promise<void> {
  return new Promise((resolve) => {
    const onSignal = (): void => {
      for (const signal of signals) process.off(signal, onSignal);
      resolve();
    };
    for (const signal of signals) process.on(signal, onSignal);
  });
}

/** Resolves when the IPC channel to the parent process closes. Never resolves without a channel. */
export function waitForParentExit(): Promise<void> {
  return new Promise((resolve) => {
    if (process.send === undefined) return;
    if (process.connected) process.once("disconnect", resolve);
    else resolve();
  });
}
