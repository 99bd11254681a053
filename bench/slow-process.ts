/**
 * Throttles another process by alternating SIGSTOP and SIGCONT, so that the target runs for only a
 * given fraction of the time.
 *
 *     node slow-process.js PID 0.1      sends { share: 0.098 } over IPC when it is stopped
 *
 *     run  ██__________________██__________________██___      2 ms of 20
 *
 * At 0.1 the target behaves as on a machine that is ten times slower. The length of each pause
 * follows from how long the target actually ran, which compensates for late wakeups. This process
 * sleeps with `Atomics.wait` because timers have only millisecond resolution, so it sees a stop
 * message only between batches of rounds.
 */
const RUN_MS = 2;
const LISTEN_EVERY = 5;

const pid = Number(process.argv[2]);
const targetShare = Number(process.argv[3]);
const sleeper = new Int32Array(new SharedArrayBuffer(4));
let ranMs = 0;
let stoppedMs = 0;
let isDone = false;

// Resume the target however this process exits.
process.once("exit", resume);
process.once("disconnect", () => (isDone = true));
process.once("message", () => (isDone = true));
rounds();

function rounds(): void {
  for (let round = 0; round < LISTEN_EVERY; round++) {
    ranMs += sleepMs(RUN_MS);
    process.kill(pid, "SIGSTOP");
    // Pause for long enough to restore the requested share over the whole run.
    stoppedMs += sleepMs(Math.max(0, ranMs / targetShare - ranMs - stoppedMs));
    resume();
  }
  if (!isDone) return void setImmediate(rounds);
  // Disconnect afterwards, because an open IPC channel keeps both processes alive.
  const share = ranMs / (ranMs + stoppedMs);
  if (process.connected) process.send!({ share }, () => process.disconnect());
}

function sleepMs(ms: number): number {
  const from = performance.now();
  Atomics.wait(sleeper, 0, 0, ms);
  return performance.now() - from;
}

function resume(): void {
  try {
    process.kill(pid, "SIGCONT");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}
