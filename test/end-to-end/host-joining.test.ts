/** Members in a process that come by `join`, and what they hear when they are removed. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { balanceOf } from "#src/core/model/ring/balance.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { LayoutCommandResult } from "#src/core/cluster/rebalance/admin.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { targetLayoutOf } from "#src/core/model/ring/desired-layout.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import {
  type RunningNode,
  startNode,
  StartupAbortedError,
} from "#src/server/lifecycle/start-node.ts";
import { get, LocalCluster, put, QUICK_LIMITS, until } from "../support/local-cluster.ts";
import { at, freePorts } from "../support/ports.ts";

const FEW = { partitions: 16 } as const;
const BYTES = Uint8Array.of(1, 2, 3);
const TIMEOUT_MS = 10_000;

async function joiner(cluster: LocalCluster): Promise<NodeSettings> {
  const [port = 0] = await freePorts(1);
  const join = [cluster.addresses[2]!, cluster.addresses[0]!];
  return { id: "n4", listen: at(port), join, limits: QUICK_LIMITS };
}

test("joining: a member asks to be added, serves, and hears when it is one no more", async () => {
  const cluster = await LocalCluster.start({ settings: FEW });
  const client = await RemoteClient.connect(cluster.addresses.slice(0, 1));
  const events: NodeEvent[] = [];
  const onEvent = (event: NodeEvent): void => void events.push(event);
  const node = await startNode({ ...(await joiner(cluster)), autoJoin: true }, { onEvent });
  try {
    const isSettled = (): boolean => cluster.nodes[0]!.host.layout().change === undefined;
    await until("it has its share", isSettled, 30_000);
    assert.equal(balanceOf(node.host.layout()).perNode.get(nodeId("n4"))!.partitions, 12);
    await put(node.host, "a", BYTES);
    assert.deepEqual(await get(cluster.nodes[1]!.host, "a"), BYTES);
    const order = async (): Promise<LayoutCommandResult | { readonly kind: "failed" }> => {
      const layout = cluster.nodes[0]!.host.layout();
      const goal = targetLayoutOf(layout);
      const nodes = goal.nodes.filter(({ id }) => id !== nodeId("n4"));
      const change = { baseEpoch: layout.epoch, goal: { ...goal, nodes } };
      return client.admin(nodeId("n1"), "layout.change", change, TIMEOUT_MS);
    };
    const answers = await Promise.all([order(), order()]);
    assert.ok(
      answers.every(({ kind }) => kind === "agreed" || kind === "outdated"),
      JSON.stringify(answers),
    );
    assert.ok(
      answers.some(({ kind }) => kind === "agreed"),
      "of two who want the same, one at least",
    );
    const isRemoved = (): boolean => events.some(({ kind }) => kind === "removed");
    await until("it hears of it", isRemoved, 30_000);
    assert.deepEqual(await get(cluster.nodes[1]!.host, "a"), BYTES);
  } finally {
    await node.stop();
    await client.close();
    await cluster.stop();
  }
});

test("joining: who waits to be named can be stopped, and leaves nothing open", async () => {
  const cluster = await LocalCluster.start({ settings: FEW });
  const stop = new AbortController();
  const waits: string[] = [];
  const settings = await joiner(cluster);
  const onEvent = (event: NodeEvent): void => {
    if (event.kind === "join-waiting") waits.push(event.reason);
  };
  const starting = startNode(settings, { onEvent, signal: stop.signal });
  const rejected = assert.rejects(starting, StartupAbortedError);
  await until("it waits", () => waits.length > 0);
  assert.match(waits[0]!, /^n4 is not a member of cluster gramme yet; .* --add n4=127/);
  stop.abort();
  await rejected;
  await cluster.stop();
});

test("joining: under the id of a member that runs nobody comes, and the member stays", async () => {
  const cluster = await LocalCluster.start({ settings: FEW });
  try {
    const twin = startNode({ ...(await joiner(cluster)), id: "n2" });
    await assert.rejects(twin, /n2 is already a member and is running at 127/);
    assert.equal(cluster.nodes[1]!.host.state, "running");
  } finally {
    await cluster.stop();
  }
});

test("joining: who waits for an answer that does not come can be stopped at once", async () => {
  const silent = createServer(() => {});
  const [port = 0] = await freePorts(1);
  await new Promise<void>((resolve) => {
    silent.listen(port, "127.0.0.1", resolve);
  });
  const stop = new AbortController();
  const settings = { id: "n4", listen: "127.0.0.1:0", join: [at(port)] };
  const rejected = assert.rejects(
    startNode(settings, { signal: stop.signal }),
    StartupAbortedError,
  );
  await once(silent, "connection");
  const stoppedAt = performance.now();
  stop.abort();
  await rejected;
  assert.ok(performance.now() < stoppedAt + 1_000, "the answer is not waited for");
  silent.close();
});

test("joining: a client that was idle while all members were replaced finds the new ones", async () => {
  const cluster = await LocalCluster.start({ count: 1, settings: FEW });
  const idle = await RemoteClient.connect(cluster.addresses);
  const client = await RemoteClient.connect(cluster.addresses);
  const settings = { ...(await joiner(cluster)), join: [cluster.addresses[0]!], autoJoin: true };
  const node = await startNode(settings);
  try {
    await put(idle, "a", BYTES);
    const isSettled = (): boolean => cluster.nodes[0]!.host.layout().change === undefined;
    await until("it has its share", isSettled, 30_000);
    const layout = cluster.nodes[0]!.host.layout();
    const goal = targetLayoutOf(layout);
    const nodes = goal.nodes.filter(({ id }) => id === nodeId("n4"));
    const change = { baseEpoch: layout.epoch, goal: { ...goal, nodes } };
    const answer = await client.admin(undefined, "layout.change", change, TIMEOUT_MS);
    assert.equal(answer.kind, "agreed", JSON.stringify(answer));
    // The first has to know it itself: it is the one that tells its clients.
    const isAlone = ({ host }: RunningNode): boolean => host.layout().nodes.length === 1;
    const isKnown = (): boolean => [node, cluster.nodes[0]!].every(isAlone);
    await until("the first is removed", isKnown, 30_000);
    await cluster.nodes[0]!.stop();
    assert.deepEqual(await get(idle, "a"), BYTES);
  } finally {
    await node.stop();
    await Promise.all([idle.close(), client.close()]);
    await cluster.stop();
  }
});
