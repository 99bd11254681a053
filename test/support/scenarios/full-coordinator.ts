/** For tests of a coordinator with a full disk, which keeps its role only as the last resort. */
import type { TestContext } from "node:test";
import { SlowNodes } from "#src/core/replication/admission/slow-nodes.ts";

/** Until the test ends, a node does not hand over its roles after a rejected write. */
export function keepFullCoordinator(t: TestContext): void {
  t.mock.method(SlowNodes.prototype, "onWriteRejected", () => {});
}
