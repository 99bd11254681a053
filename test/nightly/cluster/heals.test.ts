/** Replaces nodes of several processes, embedded nodes, and several nodes of a large cluster. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { open } from "gramme";
import { connect, GrammeError, text } from "gramme/client";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { GrowingCluster, output } from "../../support/clusters/growing-cluster.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { expectMembers, expectRows, KEYS, ownArgs, WITHIN_MS } from "../../long/cluster/healing.ts";

// Most of their time is the replacement time, so they wait together.
test("replacement: a replaced node joins again", { concurrency: true }, async (t) => {
  await Promise.all([
    t.test("with its processes, if it wakes up while it is leaving", returnWhileLeaving),
    t.test("when an application opens it in memory", returnEmbedded),
    t.test("while the store of an application stays open", returnWhileOpen),
  ]);
});

async function returnWhileLeaving(t: TestContext): Promise<void> {
  const cluster = await GrowingCluster.start(3, 3, [], { ownArgs });
  t.after(() => cluster.end());
  cluster.addresses = [...cluster.addresses, at(await freeBasePort(2))];
  const node = cluster.launch(3, ["--processes", "2"]);
  await eventually("n3 waits", () => output(node, /n3 is not a member/), WITHIN_MS);
  await cluster.apply(["--add", `n3=${cluster.addresses[3]}/2`]);
  const client = await RemoteClient.connect([cluster.addresses[0]!]);
  const processes = await Promise.all(["n3", "n3~p1"].map((id) => client.status(nodeId(id))));
  await client.close();
  const pids = (processes as NodeStatus[]).map(({ pid }) => pid);
  for (const pid of pids) process.kill(pid, "SIGSTOP");
  try {
    await eventually("n3 leaves", () => output(cluster.running(0), /It removes n3/), WITHIN_MS);
  } finally {
    for (const pid of pids) process.kill(pid, "SIGCONT");
  }
  await expectMembers(cluster, 0, "n0 n1 n2 n3~2");
  await output(node, /joins again[^]*^ready n3 /m);
  assert.equal(await node.stop(), 0);
}

async function returnEmbedded(t: TestContext): Promise<void> {
  const cluster = await GrowingCluster.start(4, 4, [], { ownArgs, isDurable: false });
  t.after(() => cluster.end());
  await cluster.apply(["--weight", "n3=2"]);
  await cluster.running(3).stop("SIGKILL");
  await expectMembers(cluster, 0, "n0 n1 n2");
  const peers = cluster.addresses.map((address, index) => ({ id: `n${index}`, address }));
  const node = { id: "n3", listen: cluster.addresses[3]!, peers, partitions: 16 };
  const store = await open({ node, connectTimeoutMs: WITHIN_MS });
  t.after(() => store.close());
  await expectMembers(cluster, 0, "n0 n1 n2 n3~2");
  assert.equal(store.layout().nodes[3]!.weight, 2);
}

async function returnWhileOpen(t: TestContext): Promise<void> {
  const cluster = await GrowingCluster.start(4, 6, [], { ownArgs });
  t.after(() => cluster.end());
  await cluster.layout(["maintenance", "on"]);
  await cluster.running(3).stop();
  const [listen, http, redis] = cluster.addresses.slice(3);
  const peers = cluster.addresses
    .slice(0, 4)
    .map((address, index) => ({ id: `n${index}`, address }));
  const options = {
    node: { id: "n3", listen, peers, partitions: 16, dataDir: cluster.directory(3) },
    http: { listen: http },
    redis: { listen: redis },
  };
  const program = fileURLToPath(
    new URL("../../support/clusters/embedded-member.js", import.meta.url),
  );
  const app = await RunningProcess.start([JSON.stringify(options)], {}, undefined, program);
  t.after(() => app.kill("SIGKILL"));
  app.kill("SIGSTOP");
  await cluster.layout(["maintenance", "off"]);
  await expectMembers(cluster, 0, "n0 n1 n2");
  app.kill("SIGCONT");
  await expectMembers(cluster, 0, "n0 n1 n2 n3~2");
  await output(app, /n3~2 lists 2 keys/);
  await eventually("n3 is ready", async () => assert.ok((await fetch(`http://${http}/readyz`)).ok));
  assert.equal(await app.stop(), 0);
}

test("replacement: nine nodes under load lose four and gain three, without a command", async (t) => {
  const cluster = await GrowingCluster.start(9, 12, [], { ownArgs });
  t.after(() => cluster.end());
  const store = await connect(cluster.addresses.slice(0, 9));
  t.after(() => store.close());
  const bucket = store.bucket("items", text, { quorums: "strict" });
  const values = new Map<string, string>();
  const stopped = new AbortController();
  const load = async (first: number): Promise<void> => {
    for (let turn = first; !stopped.signal.aborted; turn += 4) {
      const key = `k${turn % KEYS}`;
      assert.equal(await bucket.get(key), values.get(key));
      // A put that is in flight on the killed node has an unknown outcome.
      await bucket.put(key, `v${turn}`).catch((error: unknown) => {
        if (!GrammeError.is(error, "OUTCOME_UNKNOWN")) throw error;
        return bucket.put(key, `v${turn}`);
      });
      values.set(key, `v${turn}`);
      await sleep(50);
    }
  };
  const loads = Promise.allSettled([0, 1, 2, 3].map(load));
  try {
    const members = new Set([0, 1, 2, 3, 4, 5, 6, 7, 8]);
    for (const [dead, standby] of [[1, 9], [7, 10], [0, 11], [4]]) {
      if (standby !== undefined) {
        await output(cluster.launch(standby), /is not a member/);
        members.add(standby);
      }
      await cluster.running(dead!).stop("SIGKILL");
      members.delete(dead!);
      const ids = [...members].map((index) => `n${index}`);
      await expectMembers(cluster, 8, ids.sort().join(" "));
    }
  } finally {
    stopped.abort();
  }
  for (const result of await loads) if (result.status === "rejected") throw result.reason;
  await expectRows(cluster, 8, 3 * values.size);
  for (const [key, value] of values) assert.equal(await bucket.get(key, { r: "all" }), value);
});
