/** For tests of a coordinator with a full disk, which coordinates only as the last resort. */
import type { TestContext } from "node:test";
import { SlowNodes } from "#src/core/routing/load/slow-nodes.ts";

/** Until the test ends, a node does not count as degraded after a rejected write. */
export function keepFullCoordinator(t: TestContext): void {
  t.mock.method(SlowNodes.prototype, "onWriteRejected", () => {});
}
