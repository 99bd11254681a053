/** Tests hosts over real sockets: connecting, reconnecting, rejecting peers and shutting down. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { decodeRejection } from "#src/core/wire/rejection.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import {
  done,
  get,
  LocalCluster,
  put,
  until,
  waitForPeers,
} from "../../support/clusters/local-cluster.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";
import { at, freePorts } from "../../support/ports.ts";
import { NODE, RawConnection } from "../../support/raw-connection.ts";

const BYTES = new Uint8Array([1, 2, 3]);

test("host: a value stored through one node is readable through the others", async () => {
  const cluster = await LocalCluster.start();
  const [first, second, third] = cluster.nodes;
  await put(first!.host, "a", BYTES);
  assert.deepEqual(await get(second!.host, "a"), BYTES);
  assert.deepEqual(await get(third!.host, "a"), BYTES);
  const status = first!.status();
  assert.deepEqual(
    status.peers.map(({ id, state }) => `${id} ${state}`),
    ["n2 connected", "n3 connected"],
  );
  assert.equal(status.keys, 1);
  assert.equal(status.state, "running");
  await cluster.stop();
});

test("host: a stopping node responds to a request that is already in transit", async () => {
  const cluster = await LocalCluster.start({ count: 4 });
  const { host } = cluster.nodes[3]!;
  const keys = Array.from({ length: 64 }, (_, number) => keyOf("default", `k${number}`));
  const key = keys.find((each) => !host.layout().ownersOf(each).includes(host.id))!;
  let stopped: Promise<void> | undefined;
  host.onEvent((event) => {
    if (event.kind !== "request-forwarded") return;
    stopped ??= cluster.nodes.find((node) => node.host.id === event.to)!.stop();
  });
  const outcome = await done(host, { operation: "put", key, value: BYTES });
  assert.equal(outcome.kind, "stored", JSON.stringify(outcome));
  assert.ok(stopped !== undefined);
  await stopped;
  await cluster.stop();
});

test("host: a put with w=all on two nodes waits until the other node has stored it", async () => {
  const cluster = await LocalCluster.start({ count: 2, settings: { request: { w: "all" } } });
  await put(cluster.nodes[0]!.host, "a", BYTES);
  assert.equal(cluster.nodes[1]!.status().keys, 1);
  await cluster.stop();
});

test("host: a cut connection is reestablished, and connect and loss events alternate", async () => {
  const cluster = await LocalCluster.start({ proxied: true });
  for (let round = 1; round <= 3; round++) {
    for (const proxy of cluster.proxies) proxy.cut();
    await until("all nodes report the loss", () =>
      [0, 1, 2].every((index) => cluster.eventsOf(index, "peer-lost").length >= 2 * round),
    );
    await cluster.connected();
    await put(cluster.nodes[0]!.host, `a${round}`, BYTES);
  }
  for (const events of cluster.events) {
    for (const peer of ["n1", "n2", "n3"]) {
      const peerEvents = events.filter((event) => "peer" in event && event.peer === peer);
      const kinds = peerEvents
        .map(({ kind }) => kind)
        .filter((kind) => kind === "peer-connected" || kind === "peer-lost");
      const alternating = kinds.map((_, index) =>
        index % 2 === 0 ? "peer-connected" : "peer-lost",
      );
      assert.deepEqual(kinds, alternating);
    }
  }
  await cluster.stop();
});

test("host: an unresponsive peer is disconnected and later reconnected", async () => {
  const cluster = await LocalCluster.start({
    proxied: true,
    settings: { limits: { peerTimeoutMs: 100 } },
  });
  cluster.proxies[2]!.goDead();
  // A response must be outstanding, because an idle connection does not indicate a failure.
  await done(cluster.nodes[0]!.host, {
    operation: "put",
    key: keyOf("default", "a"),
    value: BYTES,
  });
  await until("n1 disconnects n3", () =>
    cluster
      .eventsOf(0, "peer-connection-closed")
      .some(({ peer, reason }) => peer === "n3" && /unresponsive/.test(reason)),
  );
  await put(cluster.nodes[0]!.host, "b", BYTES);
  cluster.proxies[2]!.revive();
  await cluster.connected();
  await cluster.stop();
});

test("host: an idle peer stays connected", async () => {
  const cluster = await LocalCluster.start({ settings: { limits: { peerTimeoutMs: 100 } } });
  await new Promise((resolve) => setTimeout(resolve, 500));
  for (const index of [0, 1, 2]) {
    assert.deepEqual(cluster.eventsOf(index, "peer-connection-closed"), []);
  }
  await cluster.stop();
});

test("host: a node of another cluster is rejected, and both sides report it", async () => {
  const cluster = await LocalCluster.start({ count: 2 });
  const [port] = await freePorts(1);
  const outsider = { id: "n0", address: at(port!) };
  const peers = [outsider, { id: "n1", address: cluster.addresses[0]! }];
  const events: string[] = [];
  const other = await startNode(
    { id: "n0", listen: outsider.address, peers, clusterId: "elsewhere" },
    { onEvent: (event) => events.push(JSON.stringify(event)) },
  );
  await until("a rejection", () => events.some((event) => event.includes("WRONG_CLUSTER")));
  await until(
    "a rejection on the other side",
    () => cluster.eventsOf(0, "connection-rejected").length > 0,
  );
  const [rejection] = cluster.eventsOf(0, "connection-rejected");
  assert.equal(rejection!.code, "WRONG_CLUSTER");
  assert.match(rejection!.message, /elsewhere/);
  assert.match(rejection!.message, /gramme/);
  assert.equal(await waitForPeers(other, 10), false);
  await other.stop();
  await cluster.stop();
});

test("host: nodes with different layouts reject each other", async () => {
  const [first, second] = await freePorts(2);
  const peers = [
    { id: "n1", address: at(first!) },
    { id: "n2", address: at(second!) },
  ];
  const events: string[] = [];
  const one = await startNode(
    { id: "n1", listen: at(first!), peers },
    { onEvent: (event) => events.push(JSON.stringify(event)) },
  );
  const other = await startNode({ id: "n2", listen: at(second!), peers, replicas: 1 });
  await until("a rejection", () => events.some((event) => event.includes("LAYOUT_DIFFERS")));
  await Promise.all([one.stop(), other.stop()]);
});

test("host: a newer boot of a node replaces an older one, never the reverse", async () => {
  const cluster = await LocalCluster.start({ count: 2 });
  const { host } = cluster.nodes[1]!;
  const layout = host.layout();
  const as = (generation: number): RawConnection => {
    const raw = new RawConnection(cluster.addresses[1]!);
    const layoutFingerprint = layout.fingerprint();
    raw.sendHandshake({
      ...NODE,
      nodeId: nodeId("n1"),
      generation,
      layoutEpoch: 1,
      layoutFingerprint,
    });
    return raw;
  };
  const older = as(1);
  await until("the older boot is rejected", () => older.isClosed);
  const output = older.frames.find(({ kind }) => kind === FRAME_KIND.rejection);
  const rejection = decodeRejection(output!.body, 0, output!.body.length)!;
  assert.equal(rejection.code, "OLDER_BOOT");
  assert.ok(rejection.knownGeneration! > 1);
  assert.ok(rejection.knownForMs! <= performance.now() - cluster.nodes[0]!.host.startedAt);
  assert.equal(cluster.eventsOf(1, "peer-lost").length, 0);

  const younger = as(Date.now() + 1_000_000);
  await until(
    "the newer boot is accepted",
    () => cluster.eventsOf(1, "peer-connected").length === 2,
  );
  assert.equal(cluster.eventsOf(1, "peer-lost").length, 1);
  assert.equal(younger.isClosed, false);
  await until("the replaced boot receives OLDER_BOOT", () =>
    cluster.eventsOf(0, "connection-rejected").some(({ code }) => code === "OLDER_BOOT"),
  );
  younger.close();
  await cluster.stop();
});

test("host: a node that is not in the layout is rejected", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const raw = new RawConnection(cluster.addresses[0]!);
  raw.sendHandshake({ ...NODE, layoutEpoch: 0 });
  await until("rejected", () => raw.isClosed);
  assert.equal(cluster.eventsOf(0, "connection-rejected")[0]!.code, "NOT_MEMBER");
  await cluster.stop();
});

test("host: values of several megabytes arrive intact", async () => {
  const cluster = await LocalCluster.start();
  const value = new Uint8Array(5 * 1024 * 1024);
  for (let at4k = 0; at4k < value.length; at4k += 4_093) value[at4k] = at4k % 251;
  await put(cluster.nodes[0]!.host, "large", value);
  await put(cluster.nodes[0]!.host, "small", BYTES);
  assert.deepEqual(await get(cluster.nodes[2]!.host, "large"), value);
  assert.deepEqual(await get(cluster.nodes[1]!.host, "small"), BYTES);
  await cluster.stop();
});

test("host: messages beyond a peer's outbound limit are dropped and counted", async () => {
  const cluster = await LocalCluster.start({
    proxied: true,
    settings: { limits: { outboundBytesMax: 64 * 1024, peerTimeoutMs: 60_000 } },
  });
  cluster.proxies[2]!.goDead();
  const value = new Uint8Array(256 * 1024);
  for (let round = 0; round < 40; round++) {
    const request = { operation: "put", key: keyOf("default", `k${round}`), value } as const;
    const outcome = await done(cluster.nodes[0]!.host, request);
    assert.equal(outcome.kind, "stored");
  }
  const n3 = cluster.nodes[0]!.status().peers.find(({ id }) => id === "n3")!;
  assert.ok(n3.droppedCount > 0, `${n3.droppedCount} dropped`);
  assert.ok(n3.outboundBytes < 1024 * 1024, `${n3.outboundBytes} bytes are queued`);
  assert.ok(cluster.eventsOf(0, "sends-dropped").length > 0);
  await cluster.stop();
});

test("host: stopping completes open requests and fails later ones", async () => {
  const cluster = await LocalCluster.start({ settings: { limits: { drainMs: 30_000 } } });
  const { host } = cluster.nodes[0]!;
  const outcomes: Outcome[] = [];
  for (let index = 0; index < 100; index++) {
    const key = keyOf("default", `k${index}`);
    const request = clientRequest({ operation: "put", key, value: BYTES, timeoutMs: 30_000 });
    host.submit(request, (outcome) => outcomes.push(outcome));
  }
  const stopped = cluster.nodes[0]!.stop();
  assert.equal(cluster.nodes[0]!.status().state, "stopping");
  const late = await done(host, { operation: "get", key: keyOf("default", "k1") });
  assert.deepEqual([late.kind, late.kind === "failed" && late.code], ["failed", "UNAVAILABLE"]);
  await stopped;
  assert.equal(outcomes.length, 100);
  assert.ok(outcomes.every(({ kind }) => kind === "stored"));
  const later = await done(host, { operation: "get", key: keyOf("default", "k1") });
  assert.equal(later.kind === "failed" && later.code, "QUORUM_NOT_MET");
  await assert.rejects(fetch(`http://${cluster.addresses[0]}/`));
  await cluster.stop();
});

test("host: peers reconnect to a restarted node without waiting for their backoff", async () => {
  const limits = { reconnectDelayMsMin: 60_000, reconnectDelayMsMax: 60_000 };
  const cluster = await LocalCluster.start({ settings: { limits } });
  await put(cluster.nodes[0]!.host, "a", BYTES);
  await cluster.nodes[1]!.stop();
  await put(cluster.nodes[0]!.host, "b", BYTES);
  await cluster.startNode(1);
  await cluster.connected();
  assert.deepEqual(await get(cluster.nodes[1]!.host, "b"), BYTES);
  await cluster.stop();
});

test("host: a port in use fails with EADDRINUSE and leaves nothing running", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const listen = cluster.addresses[0]!;
  await assert.rejects(startNode({ id: "n2", listen }), { code: "EADDRINUSE" });
  await cluster.stop();
});

test("host: a standalone node picks a free port and reports it", async () => {
  const node = await startNode({ id: "alone", listen: "127.0.0.1:0" });
  assert.notEqual(node.address, "127.0.0.1:0");
  assert.equal(node.host.layout().nodes[0]!.address, node.address);
  assert.equal(await waitForPeers(node, 0), true);
  await put(node.host, "a", BYTES);
  await node.stop();
});

test("host: a node reports that all replicas of its partitions were down at once", async (t) => {
  const cluster = await LocalCluster.start({ count: 3, settings: { replicas: 2 } });
  t.after(() => cluster.stop());
  const restart = async (...indexes: number[]): Promise<void> => {
    for (const index of indexes) await cluster.nodes[index]!.stop();
    await until("the connections are closed", () => {
      const { peers } = cluster.nodes[0]!.status();
      return peers.filter(({ state }) => state !== "connected").length === indexes.length;
    });
    for (const index of indexes) await cluster.startNode(index);
    await cluster.connected();
    for (const index of indexes) assert.ok(await cluster.nodes[index]!.readiness.wait(10_000));
  };
  const isReported = (): boolean =>
    cluster.events.flat().some(({ kind }) => kind === "partitions-lost");
  await restart(1);
  await restart(2);
  assert.ok(!isReported());
  await restart(1, 2);
  await until("the loss is reported", isReported);
});

/** Restarts the node with a clock that is an hour ahead, stops it, and returns that time. */
async function bootAhead(t: TestContext, cluster: LocalCluster, index: number): Promise<number> {
  await cluster.nodes[index]!.stop();
  const aheadMs = Date.now() + 3_600_000;
  const clock = t.mock.method(Date, "now", () => aheadMs);
  await cluster.startNode(index);
  clock.mock.restore();
  await cluster.connected();
  await until("the boot is gossiped", () => knowsBoot(cluster, index));
  await cluster.nodes[index]!.stop();
  return aheadMs;
}

/** Whether the failure detector of each node has the latest boot of this one. */
function knowsBoot({ nodes }: LocalCluster, index: number): boolean {
  const { id, generation } = nodes[index]!.host;
  return nodes.every(({ host }) => host.subsystems.membership.view(id)?.generation === generation);
}

/** Starts a node that has no working address for n3, and one that n3 does not know. */
async function startHidden(
  cluster: LocalCluster,
  index: number,
  ports: readonly number[],
): Promise<void> {
  const peers = ports.map((port, each) => ({ id: `n${each + 1}`, address: at(port) }));
  const { address } = peers[index]!;
  await cluster.startNode(index, { listen: address, advertise: address, peers });
}

test("host: a node without a data directory returns after a boot whose clock was ahead", async (t) => {
  const cluster = await LocalCluster.start();
  t.after(() => cluster.stop());
  for (const index of [0, 2]) {
    const aheadMs = await bootAhead(t, cluster, index);
    await cluster.startNode(index);
    await cluster.connected();
    assert.ok(cluster.nodes[index]!.host.generation > aheadMs);
  }
});

test("host: it also returns if it has first refilled from a peer that has restarted", async (t) => {
  const cluster = await LocalCluster.start();
  t.after(() => cluster.stop());
  const aheadMs = await bootAhead(t, cluster, 0);
  await cluster.nodes[1]!.stop();
  const ports = await freePorts(3);
  for (const index of [0, 1]) await startHidden(cluster, index, ports);
  assert.ok(await cluster.nodes[0]!.readiness.wait(10_000));
  const proxy = await TcpProxy.start(ports[2]!, Number(cluster.addresses[2]!.split(":")[1]));
  t.after(() => proxy.close());
  await until("n1 exceeds that boot", () => cluster.nodes[0]!.host.generation > aheadMs);
  await cluster.connected();
});

test("host: it also returns if its peers know that boot only from gossip", async (t) => {
  const cluster = await LocalCluster.start();
  t.after(() => cluster.stop());
  const aheadMs = await bootAhead(t, cluster, 0);
  for (const index of [1, 2]) {
    await cluster.nodes[index]!.stop();
    await cluster.startNode(index);
    await until("the boot is gossiped", () => knowsBoot(cluster, 0));
  }
  await cluster.startNode(0);
  await until("n1 exceeds that boot", () => cluster.nodes[0]!.host.generation > aheadMs);
  await cluster.connected();
});

for (const [knownForMs, hasMetAll, when] of [
  [0, false, "that has started later"],
  [3_600_000, true, "after it has met all members"],
] as const) {
  test(`host: a node with data but no directory does not displace a boot ${when}`, async (t) => {
    const cluster = await LocalCluster.start();
    t.after(() => cluster.stop());
    if (hasMetAll) {
      await cluster.nodes[2]!.stop();
      await until("n3 is lost", () => cluster.eventsOf(0, "peer-lost").length > 0);
    } else {
      await cluster.stop();
      for (const index of [0, 1]) await cluster.startNode(index);
      assert.ok(await cluster.nodes[0]!.readiness.wait(10_000));
    }
    const { host } = cluster.nodes[0]!;
    const { generation } = host;
    const rejection = { code: "OLDER_BOOT", message: "", knownGeneration: generation + 1 };
    host.emit({ kind: "connection-rejected", by: "them", remote: "n3", ...rejection, knownForMs });
    assert.equal(host.generation, generation);
  });
}
