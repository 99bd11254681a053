/** Tests restarts with new addresses. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { GrowingCluster, putAndGet } from "../../support/clusters/growing-cluster.ts";
import { waitForPeers } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const WITHIN_MS = 60_000;

test("restarts: new addresses in --peers are used after the layout has changed", async (context) => {
  const cluster = await GrowingCluster.start(3, 3);
  context.after(() => cluster.end());
  await cluster.apply(["--remove", "n2", "--replicas", "2"]);
  await cluster.settled();
  await Promise.all([0, 1].map((index) => cluster.running(index).stop()));
  cluster.addresses = (await freePorts(3)).map(at);
  await Promise.all([0, 1].map((index) => cluster.start(index)));
  await putAndGet(cluster.addresses.slice(0, 2), 10);
});

test("restarts: most voters find each other at new addresses through one seed", async (context) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-restarts-"));
  const addresses = (await freePorts(9)).map(at);
  const nodes: RunningNode[] = [];
  context.after(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
    rmSync(root, { recursive: true });
  });
  const start = async (index: number, listen: string, seeds: readonly string[]): Promise<void> => {
    const own = { id: `n${index}`, listen, dataDir: join(root, `${index}`) };
    const shared = { bootstrapExpect: 5, partitions: 16, storage: { reserveBytes: 65_536 } };
    const signal = AbortSignal.timeout(WITHIN_MS);
    nodes[index] = await startNode({ ...own, ...shared, seeds }, { signal });
  };
  const initial = addresses.slice(0, 5);
  await Promise.all(initial.map((listen, index) => start(index, listen, initial)));
  assert.equal(nodes[0]!.host.layout().voters.flat().length, 5);
  await Promise.all(nodes.slice(1).map((node) => node.stop()));
  const moved = addresses.slice(5);
  await Promise.all(moved.map((listen, index) => start(index + 1, listen, [initial[0]!])));
  for (const node of nodes) assert.ok(await waitForPeers(node, WITHIN_MS));
});
