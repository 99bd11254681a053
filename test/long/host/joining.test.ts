/** Tests embedded members that join with `join` and are later removed. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { balanceOf } from "#src/core/model/ring/placement/balance.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { LayoutCommandResult } from "#src/core/cluster/rebalance/admin.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { targetLayoutOf } from "#src/core/model/ring/placement/desired-layout.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import {
  type RunningNode,
  startNode,
  StartupAbortedError,
} from "#src/server/lifecycle/start-node.ts";
import {
  get,
  LocalCluster,
  put,
  QUICK_LIMITS,
  until,
} from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const FEW = { partitions: 16 } as const;
const BYTES = Uint8Array.of(1, 2, 3);
const TIMEOUT_MS = 10_000;

async function joiner(cluster: LocalCluster): Promise<NodeSettings> {
  const [port = 0] = await freePorts(1);
  const join = [cluster.addresses[2]!, cluster.addresses[0]!];
  return { id: "n4", listen: at(port), join, limits: QUICK_LIMITS };
}

test("joining: a node adds itself, serves requests, and is notified of its removal", async () => {
  const cluster = await LocalCluster.start({ settings: FEW });
  const client = await RemoteClient.connect(cluster.addresses.slice(0, 1));
  const events: NodeEvent[] = [];
  const onEvent = (event: NodeEvent): void => void events.push(event);
  const node = await startNode({ ...(await joiner(cluster)), autoJoin: true }, { onEvent });
  try {
    const isSettled = (): boolean => cluster.nodes[0]!.host.layout().change === undefined;
    await until("the new node owns its partitions", isSettled, 30_000);
    assert.equal(balanceOf(node.host.layout()).perNode.get(nodeId("n4"))!.partitions, 12);
    await put(node.host, "a", BYTES);
    assert.deepEqual(await get(cluster.nodes[1]!.host, "a"), BYTES);
    const removeNode = async (): Promise<LayoutCommandResult | { readonly kind: "failed" }> => {
      const layout = cluster.nodes[0]!.host.layout();
      const target = targetLayoutOf(layout);
      const nodes = target.nodes.filter(({ id }) => id !== nodeId("n4"));
      const change = { baseEpoch: layout.epoch, target: { ...target, nodes } };
      return client.admin(nodeId("n1"), "layout.change", change, TIMEOUT_MS);
    };
    const responses = await Promise.all([removeNode(), removeNode()]);
    assert.ok(
      responses.every(({ kind }) => kind === "agreed" || kind === "outdated"),
      JSON.stringify(responses),
    );
    assert.ok(
      responses.some(({ kind }) => kind === "agreed"),
      "at least one of two identical changes is accepted",
    );
    const isRemoved = (): boolean => events.some(({ kind }) => kind === "removed");
    await until("the node learns of its removal", isRemoved, 30_000);
    assert.deepEqual(await get(cluster.nodes[1]!.host, "a"), BYTES);
  } finally {
    await node.stop();
    await client.close();
    await cluster.stop();
  }
});

test("joining: a node that waits to be added can be aborted and leaves nothing open", async () => {
  const cluster = await LocalCluster.start({ settings: FEW });
  const stop = new AbortController();
  const waits: string[] = [];
  const settings = await joiner(cluster);
  const onEvent = (event: NodeEvent): void => {
    if (event.kind === "join-waiting") waits.push(event.reason);
  };
  const starting = startNode(settings, { onEvent, signal: stop.signal });
  const rejected = assert.rejects(starting, StartupAbortedError);
  await until("the node waits", () => waits.length > 0);
  assert.match(waits[0]!, /^n4 is not a member of cluster gramme yet; .* --add n4=127/);
  stop.abort();
  await rejected;
  await cluster.stop();
});

test("joining: the id of a running member is rejected, and that member keeps running", async () => {
  const cluster = await LocalCluster.start({ settings: FEW });
  try {
    const twin = startNode({ ...(await joiner(cluster)), id: "n2" });
    await assert.rejects(twin, /n2 is already a member and is running at 127/);
    assert.equal(cluster.nodes[1]!.host.state, "running");
  } finally {
    await cluster.stop();
  }
});

test("joining: a node that waits for an unresponsive member can be aborted immediately", async () => {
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
  assert.ok(performance.now() < stoppedAt + 1_000, "the abort does not wait for the response");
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
    await until("the new node owns its partitions", isSettled, 30_000);
    const layout = cluster.nodes[0]!.host.layout();
    const target = targetLayoutOf(layout);
    const nodes = target.nodes.filter(({ id }) => id === nodeId("n4"));
    const change = { baseEpoch: layout.epoch, target: { ...target, nodes } };
    const response = await client.admin(undefined, "layout.change", change, TIMEOUT_MS);
    assert.equal(response.kind, "agreed", JSON.stringify(response));
    // The first node must learn the new layout, because it sends the layout to its clients.
    const isAlone = ({ host }: RunningNode): boolean => host.layout().nodes.length === 1;
    const isKnown = (): boolean => [node, cluster.nodes[0]!].every(isAlone);
    await until("the first node is removed", isKnown, 30_000);
    await cluster.nodes[0]!.stop();
    assert.deepEqual(await get(idle, "a"), BYTES);
  } finally {
    await node.stop();
    await Promise.all([idle.close(), client.close()]);
    await cluster.stop();
  }
});
