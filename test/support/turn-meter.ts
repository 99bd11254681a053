/**
 * Measures the CPU time of the turns of this process's event loop. Other processes on a busy
 * machine do not add to it.
 */
import { existsSync, readFileSync } from "node:fs";

const SAMPLE_MS = 5;
/** Only Linux reports the time of one thread, without the helper threads of V8. */
const THREAD_TIMES = "/proc/thread-self/schedstat";
const hasThreadTimes = existsSync(THREAD_TIMES);

export function cpuMs(): number {
  if (hasThreadTimes) return Number.parseInt(readFileSync(THREAD_TIMES, "latin1"), 10) / 1e6;
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

export class TurnMeter implements Disposable {
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS);
  #sampledMs = cpuMs();
  #longestMs = 0;

  /** Returns the CPU time of the longest turn since the previous call. */
  takeLongestMs(): number {
    this.#sample();
    const longestMs = this.#longestMs;
    this.#longestMs = 0;
    return Math.round(longestMs);
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    const beforeMs = this.#sampledMs;
    this.#sampledMs = cpuMs();
    this.#longestMs = Math.max(this.#longestMs, this.#sampledMs - beforeMs);
  }
}
