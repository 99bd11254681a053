/** The time, timers and randomness that the API uses. A simulated backend supplies its own. */
import { secureRandom } from "../../net/auth/secure-random.ts";

export interface ClientClock {
  /** Returns a monotonic time in milliseconds. */
  now(): number;
  /** Returns a uniform random number in [0, 1). Call IDs use it, so it must be unpredictable. */
  random(): number;
  /** Calls `action` after `ms` milliseconds. Returns a function that cancels the call. */
  after(ms: number, action: () => void): () => void;
}

export const SYSTEM_CLOCK: ClientClock = {
  now: () => performance.now(),
  random: secureRandom,
  after(ms, action) {
    const timer = setTimeout(action, ms);
    return () => clearTimeout(timer);
  },
};

export function sleep(ms: number, clock: ClientClock = SYSTEM_CLOCK): Promise<void> {
  return new Promise((resolve) => void clock.after(ms, resolve));
}
