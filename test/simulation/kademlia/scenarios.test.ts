/** Scripted Kademlia overlay scenarios in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  overlayIdOfNode,
  overlayIdOfPartition,
  overlayIdOfRecord,
} from "#src/core/kademlia/overlay-id.ts";
import { planLayout } from "#src/core/model/ring/placement/placement.ts";
import { positionsIn } from "#src/core/model/ring/positions.ts";
import { xorPlacement } from "#src/core/model/ring/placement/token-placement.ts";
import { OverlayCluster } from "#src/sim/subsystems/overlay-cluster.ts";
import { measureOverlay } from "../../support/scenarios/overlay-experiments.ts";

test("overlay: lookups succeed with a mean node lifetime of ten minutes (1,000 nodes)", (t) => {
  const metrics = measureOverlay({
    seed: 1,
    count: 1_000,
    seconds: 30,
    lookupsPerSecond: 20,
    lossRate: 0.01,
    sessionMs: 600_000,
  });
  t.diagnostic(JSON.stringify(metrics));
  assert.ok(metrics.foundReplicas > 0.98, `${metrics.foundReplicas} of lookups found all replicas`);
  assert.ok(metrics.hopsMean < 3 && metrics.contactsMean < 160);
});

test("overlay: lookups succeed after all nodes join through seeds at once (300 nodes)", () => {
  const metrics = measureOverlay({
    seed: 1,
    count: 300,
    seconds: 20,
    lookupsPerSecond: 20,
    lossRate: 0,
    sessionMs: Number.POSITIVE_INFINITY,
    isCold: true,
  });
  assert.ok(
    metrics.foundReplicas > 0.995,
    `${metrics.foundReplicas} of lookups found all replicas`,
  );
});

test("overlay: a client with three seeds finds the owners of every partition (300 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 2, count: 300, clients: 1 });
  const client = cluster.processes.at(-1)!;
  const nodes = cluster.processes
    .slice(0, -1)
    .map(({ contact: { node, address } }) => ({ id: node, address, weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 1_024 };
  const layout = planLayout(xorPlacement(1), { ...head, nodes });
  assert.ok(!("problem" in layout));
  const positions = positionsIn(layout);
  for (const process of cluster.processes) {
    const { node } = process.contact;
    process.contact = { ...process.contact, id: overlayIdOfNode(node, positions.get(node)) };
  }
  cluster.startWarm({ isRestart: true });
  cluster.join(client);
  for (let partition = 0; partition < head.partitionCount; partition++) {
    const request = { kind: "find-node", target: overlayIdOfPartition(partition, 1_024) } as const;
    let found: string[] = [];
    cluster.run(client, (overlay, now) => {
      overlay.lookup(
        now,
        request,
        3,
        (_, { closest }) => (found = closest.map(({ node }) => node)),
      );
    });
    while (found.length === 0 && cluster.now < 1e6) cluster.runFor(50);
    assert.deepEqual(found, layout.owners(partition), `partition ${partition}`);
  }
});

test("overlay: a new node receives the records that are close to it at once (60 nodes)", () => {
  const key = overlayIdOfRecord("greeting");
  const cluster = new OverlayCluster({ seed: 6, count: 60, clients: 1, config: { bucketSize: 8 } });
  cluster.startWarm();
  cluster.run(cluster.processes.at(-1)!, (overlay, now) => overlay.store(now, key, "hi", () => {}));
  cluster.runFor(5_000);
  const holders = cluster.closest(key, 8);
  const process = cluster.processes.find((each) => !holders.includes(each))!;
  for (let boots = 0; boots < 200 && !cluster.closest(key, 3).includes(process); boots++) {
    cluster.crash(process);
    cluster.join(process);
  }
  cluster.runFor(5_000);
  assert.equal(process.overlay.records.get(cluster.now, key)?.value, "hi");
});
