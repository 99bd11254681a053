/** Checks the fields of `gramme status --json` against a real cluster and the CLI reference. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";

test("status: the fields are accurate and documented", async () => {
  const cluster = await DurableCluster.start({ args: [...SMALL_RESERVE, "--partitions", "16"] });
  const fetchStatus = async (): Promise<StatusDocument> => {
    const args = ["status", "--partitions", "--json", "--node", cluster.addresses[0]!];
    return JSON.parse((await gramme(args)).stdout) as StatusDocument;
  };
  try {
    const store = await cluster.connect();
    const before = await fetchStatus();
    for (let i = 0; i < 20; i++) await store.put(`${i}`, "x".repeat(1_000), { w: 2 });
    const after = await fetchStatus();
    const { clusterId, epoch, strategy, virtualNodes, replicas, partitions, nodes } = after;
    assert.deepEqual(
      [clusterId, epoch, strategy, virtualNodes, replicas, partitions],
      ["gramme", 1, "balanced", 0, 3, 16],
    );
    for (const [index, node] of nodes.entries()) {
      const { id, address, state, restoreCheck, pid, layoutEpoch, generation, storage } = node;
      assert.deepEqual(
        [id, address, state, restoreCheck, pid, layoutEpoch],
        [
          `n${index}`,
          cluster.addresses[index],
          "running",
          null,
          cluster.running(index).process.pid,
          1,
        ],
      );
      const { dir, engine, sync, boot, findings } = storage!;
      assert.ok(generation > 0);
      assert.ok(
        storage!.disk!.freeBytes > 0 && storage!.disk!.freeBytes < storage!.disk!.sizeBytes,
      );
      assert.deepEqual(
        [dir, engine, sync, boot, findings],
        [cluster.directory(index), "log", "always", "first", ""],
      );
      assert.ok(node.uptimeMs > before.nodes[index]!.uptimeMs);
      assert.match(node.version, /^\d+\.\d+\.\d+/);
      assert.equal(node.repair.pairs, 32);
      assert.equal(node.clusterId, clusterId);
      assert.ok(node.cpuMs > 0 && node.residentBytes > 0);
      const { memory } = node;
      assert.ok(memory.rowBytes > 0 && memory.rowBytes < memory.rowBytesMax);
      assert.ok(memory.rowBytesMax < memory.limitBytes);
      assert.ok(memory.bufferBytes < memory.bufferBytesMax && memory.evictedConnections === 0);
      assert.ok(node.clients >= 1, "the status command is a client");
      assert.ok(node.log!.segments >= 1 && !node.log!.isFull);
    }
    const sum = (of: (node: NodeStatus) => number, { nodes: all }: StatusDocument): number =>
      all.reduce((total, node) => total + of(node), 0);
    assert.ok(sum(({ keys }) => keys, after) - sum(({ keys }) => keys, before) >= 40);
    assert.ok(sum(({ bytes }) => bytes, after) - sum(({ bytes }) => bytes, before) >= 40_000);
    const growth = (of: (node: NodeStatus) => number): number => sum(of, after) - sum(of, before);
    assert.ok(growth(({ log }) => log!.rowsWritten) >= 40);
    assert.ok(growth(({ requests }) => requests.writes) >= 20);
    assert.ok(growth(({ requests }) => requests.durations.reduce((all, each) => all + each)) >= 20);
    assert.equal(
      growth(({ requests }) => requests.reads + requests.failed),
      0,
    );
    assert.equal(
      growth(({ requests }) => requests.readLatency.count),
      0,
    );
    assert.ok(growth(({ requests }) => requests.writeLatency.totalMs) > 0);
    const summary = after.cluster.totals;
    assert.deepEqual([summary.availability, after.cluster.unavailablePartitions], [1, []]);
    assert.ok(summary.requests - before.cluster.totals.requests >= 20);
    assert.equal(summary.failedRequests, before.cluster.totals.failedRequests);
    assert.ok(summary.meanReadMs! > 0 && summary.meanWriteMs! > 0);
    assert.equal(
      summary.storedBytes,
      sum(({ bytes }) => bytes, after),
    );

    await cluster.kill(2);
    for (let i = 0; i < 20; i++) await store.put(`${i}`, "y", { w: 2 });
    const { nodes: left, cluster: degraded } = await fetchStatus();
    assert.deepEqual([degraded.totals.availability, degraded.unavailablePartitions], [2 / 3, []]);
    assert.ok(degraded.totals.cacheHitRate! > 0, "an overwrite reads a recent row");
    const { state, lastSeenMs } = degraded.nodes[2]!;
    assert.ok(state === "down" && lastSeenMs! > 0 && lastSeenMs! < left[0]!.uptimeMs);
    const { stdout } = await gramme(["status", "--details", "--node", cluster.addresses[0]!]);
    assert.match(stdout, /^n2 +\S+ +down( +-){5}$[^]*^n2 +\d+ m?s ago +- +- +-$/m);
    const { reason, ...down } = left[2] as object as { readonly reason: string };
    assert.deepEqual(down, { id: "n2", address: cluster.addresses[2], state: "down" });
    assert.match(reason, /127\.0\.0\.1/);
    assert.ok(left[0]!.hints + left[1]!.hints >= 20);
    const lost = left[0]!.peers.find(({ id }) => id === "n2")!;
    assert.notEqual(lost.state, "connected");
    assert.notEqual(lost.problem, "");
    assert.equal(lost.address, cluster.addresses[2]);
    await store.close();
    await cluster.start(2);
    const again = (await fetchStatus()).nodes[2]!;
    assert.equal(again.storage!.boot, "unclean");
    assert.ok(again.generation > nodes[2]!.generation);

    const reference = /^## status\n[^]*?^## /m.exec(readFileSync("docs/reference/cli.md", "utf8"))!;
    for (const field of [...Object.keys(after), ...Object.keys(again)]) {
      assert.match(reference[0], RegExp(`\`${field}(\\[\\])?\``), `${field} is not documented`);
    }
  } finally {
    await cluster.end();
  }
});

interface StatusDocument {
  readonly clusterId: string;
  readonly epoch: number;
  readonly strategy: string;
  readonly virtualNodes: number;
  readonly replicas: number;
  readonly partitions: number;
  readonly cluster: ClusterView;
  readonly nodes: readonly NodeStatus[];
}
