/** What can be had soon: asked for again until there is an answer, for a bounded time. */
import { setTimeout as sleep } from "node:timers/promises";

export async function eventually<T>(
  description: string,
  ask: () => Promise<T>,
  withinMs = 20_000,
): Promise<T> {
  for (const end = performance.now() + withinMs; ; await sleep(100)) {
    try {
      return await ask();
    } catch (cause) {
      if (performance.now() > end) {
        throw new Error(`${description}: not within ${withinMs} ms`, { cause });
      }
    }
  }
}
