/** `--trust-restored-data` on a node without a data directory. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { at, freePorts } from "../../support/ports.ts";
import { until } from "../../support/clusters/local-cluster.ts";

test("refill: trustRestoredData ends the waits of an in-memory node", async () => {
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => ({ id: `n${index}`, address: at(port) }));
  const storage = { trustRestoredData: true };
  const node = await startNode({ id: "n0", listen: at(ports[0]!), peers, storage });
  try {
    await until("the refill has ended", () => node.status().refill.remaining === 0);
    assert.equal(node.status().storage, null);
  } finally {
    await node.stop();
  }
});
