/** For scenarios in which the wall times of the nodes must differ. */
import type { TestContext } from "node:test";
import { useOwnClocks } from "../simulator/bugs/own-clocks.ts";

/**
 * Makes every node use its own clock until the test ends. Wall times do differ, by the tolerance or
 * across a network partition, and this lets a scenario choose a difference that is easy to observe.
 */
export function trustOwnClocks(t: TestContext): void {
  t.after(useOwnClocks());
}
