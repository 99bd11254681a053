/**
 * Waits for a request to stop the process. Only the first signal is handled, so a second Ctrl-C
 * terminates the process immediately.
 */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export function waitForStopSignal(): Promise<void> {
  return new Promise((resolve) => {
    const onSignal = (): void => {
      for (const signal of SIGNALS) process.off(signal, onSignal);
      resolve();
    };
    for (const signal of SIGNALS) process.on(signal, onSignal);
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
