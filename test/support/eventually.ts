/** Retries an asynchronous function until it succeeds or the time limit passes. */
import { setTimeout as sleep } from "node:timers/promises";

export async function eventually<T>(
  description: string,
  attempt: () => Promise<T>,
  withinMs = 20_000,
  intervalMs = 100,
): Promise<T> {
  for (const end = performance.now() + withinMs; ; await sleep(intervalMs)) {
    try {
      return await attempt();
    } catch (cause) {
      if (performance.now() > end) {
        throw new Error(`${description}: not within ${withinMs} ms`, { cause });
      }
    }
  }
}
