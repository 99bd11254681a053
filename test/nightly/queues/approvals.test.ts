/** Runs examples/approvals while its processes and the nodes fail. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { test } from "node:test";
import { type App, runApprovals } from "../../long/docs/approvals-run.ts";
import { NODE_FAULTS, recovered } from "../../long/linearizability/exactly-once/run-faults.ts";
import { startDefaultNodes } from "../../long/linearizability/nodes.ts";

const NODES = 3;
const NODE_FAULT_MS = 2_000;
/** This is longer than the lease of the example's jobs. */
const PAUSE_MS = 7_000;

async function killApp(app: App): Promise<void> {
  assert.ok(await app.kill(), "a process of the example has exited");
  await app.start();
}

test("approvals: the expenses, totals and live lists are exact through 20 faults", async (t) => {
  const nodes = await startDefaultNodes(NODES, NODES);
  t.after(() => nodes.cluster.end());
  await recovered(nodes);
  const failNode = (kind: string) => async (): Promise<void> => {
    await NODE_FAULTS[kind]!(nodes.cluster, randomInt(NODES), NODE_FAULT_MS);
    await recovered(nodes);
  };
  const faults = ["kill", "pause", "partition", "restart", "cut-inbound"].flatMap((kind) => [
    failNode(kind),
    killApp,
    failNode("kill"),
    (app: App) => app.pause(PAUSE_MS),
  ]);
  t.diagnostic(await runApprovals(nodes.cluster.addresses, faults));
});
