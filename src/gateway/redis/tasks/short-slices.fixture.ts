/** Lets a test count the pauses of a task, whatever the speed of the machine. */
import type { TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

/** Makes the clock so fast that every check finds the time slice over. */
export function shortenSlices(t: TestContext): void {
  let now = performance.now();
  // A mock would record every call.
  performance.now = () => (now += 1_000);
  t.after(async () => {
    await nextTurn();
    Reflect.deleteProperty(performance, "now");
  });
}
