/**
 * Tests the remote client against real nodes: request routing, and errors after a connection or
 * node is lost.
 */
import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { connect } from "#src/client/connect.ts";
import { ConnectError } from "#src/client/remote/connect-error.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import { TURN_WAIT_MS_MAX } from "#src/core/protocol/atomic-batch.ts";
import { forwardResponse } from "#src/core/protocol/messages.ts";
import { failed, type Outcome } from "#src/core/protocol/outcomes.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { FakeNode } from "../../support/fake-node.ts";
import { done, get, LocalCluster, put, until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const BYTES = new Uint8Array([1, 2, 3]);
/** The work of starting a cluster grows with its partitions. */
const SMALL = { settings: { partitions: 16 } };
const QUICK = {
  reconnectDelayMsMin: 5,
  reconnectDelayMsMax: 20,
  // These requests are not retried, so they must outlast a pause of this process.
  requestTimeoutMs: 10_000,
  drainMs: 100,
};
/** For requests that are expected to time out. */
const EXPIRING = { timeoutMs: 300 };

/** Returns a key whose preferred coordinator is the given node. */
function keyCoordinatedBy(client: RemoteClient, node: string): Key {
  for (let number = 0; ; number++) {
    const key = keyOf("default", `k${number}`);
    if (client.layout().ownersOf(key)[0] === nodeId(node)) return key;
  }
}

test("remote client: one seed is enough to learn the layout and reach every node", async () => {
  const cluster = await LocalCluster.start(SMALL);
  const client = await RemoteClient.connect([cluster.addresses[1]!], QUICK);
  assert.equal(client.layout().fingerprint(), cluster.nodes[0]!.host.layout().fingerprint());
  for (let number = 0; number < 200; number++) await put(client, `k${number}`, BYTES);
  for (let number = 0; number < 200; number++) {
    assert.deepEqual(await get(client, `k${number}`), BYTES);
  }
  for (const node of client.layout().nodes) {
    const status = await client.status(node.id);
    assert.ok("pid" in status, JSON.stringify(status));
    assert.equal(status.id, node.id);
    assert.equal(status.address, node.address);
    assert.equal(status.keys, 200);
  }
  await client.close();
  await cluster.stop();
});

test("remote client: once connected, a request goes to the key's preferred coordinator", async () => {
  const cluster = await LocalCluster.start(SMALL);
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  for (const preferred of ["n1", "n2", "n3"]) {
    const key = keyCoordinatedBy(client, preferred);
    const outcome = await done(client, { operation: "put", key, value: BYTES });
    assert.ok(outcome.kind === "stored");
    await client.status(nodeId(preferred));
    const again = await done(client, { operation: "get", key });
    assert.ok(again.kind === "found");
    assert.equal(again.receipt.coordinator, preferred);
  }
  await client.close();
  await cluster.stop();
});

test("remote client: connects if at least one seed is up", async () => {
  const cluster = await LocalCluster.start(SMALL);
  const [unreachable] = await freePorts(1);
  const seeds = [at(unreachable!), cluster.addresses[0]!];
  const client = await RemoteClient.connect(seeds, QUICK);
  await put(client, "a", BYTES);
  await client.close();
  await cluster.stop();
});

test("remote client: fails immediately with the reasons when no node is reachable", async () => {
  const [first, second] = await freePorts(2);
  const startedAt = performance.now();
  await assert.rejects(
    RemoteClient.connect([at(first!), at(second!)], { connectTimeoutMs: 60_000 }),
    (error) => {
      assert.ok(error instanceof ConnectError);
      assert.equal(error.code, "UNAVAILABLE");
      assert.equal(error.attempts.length, 2);
      assert.match(error.attempts[0]!.reason, /ECONNREFUSED/);
      return true;
    },
  );
  assert.ok(performance.now() - startedAt < 20_000);
  await assert.rejects(RemoteClient.connect(["no address"]), { code: "INVALID_ADDRESS" });
});

test("remote client: connecting to an unresponsive listener times out", async () => {
  const server = createServer(() => {});
  await new Promise<void>((resolve) => {
    server.listen({ port: 0, host: "127.0.0.1" }, resolve);
  });
  const bound = server.address();
  assert.ok(typeof bound === "object" && bound !== null);
  const limits = { connectTimeoutMs: 100 };
  await assert.rejects(RemoteClient.connect([at(bound.port)], limits), { code: "UNAVAILABLE" });
  await assert.rejects(
    RemoteClient.connect([at(bound.port)], { handshakeTimeoutMs: 50 }),
    (error) => {
      assert.ok(error instanceof ConnectError);
      assert.match(error.attempts[0]!.reason, /no handshake within 50 ms/);
      return true;
    },
  );
  server.close();
});

test("remote client: a different cluster is rejected with WRONG_CLUSTER", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  await assert.rejects(RemoteClient.connect(cluster.addresses, { clusterId: "elsewhere" }), {
    code: "WRONG_CLUSTER",
  });
  await cluster.stop();
});

test("remote client: with one node down every key is still read and written", async () => {
  const cluster = await LocalCluster.start(SMALL);
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  for (const { id } of client.layout().nodes) await client.status(id);
  await cluster.nodes[2]!.stop();
  for (let number = 0; number < 100; number++) await put(client, `k${number}`, BYTES);
  for (let number = 0; number < 100; number++) await get(client, `k${number}`);
  await cluster.startNode(2);
  await cluster.connected();
  const key = keyCoordinatedBy(client, "n3");
  let coordinator = "";
  await until("requests go to n3 again", () => {
    client.submit(clientRequest({ operation: "get", key }), (outcome) => {
      if (outcome.kind !== "failed") coordinator = outcome.receipt.coordinator;
    });
    return coordinator === "n3";
  });
  await client.close();
  await cluster.stop();
});

test("remote client: after a lost connection a read is retried elsewhere and a write is unknown", async () => {
  const cluster = await LocalCluster.start({ ...SMALL, proxied: true });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  for (const { id } of client.layout().nodes) await client.status(id);
  const key = keyCoordinatedBy(client, "n1");
  assert.equal((await done(client, { operation: "put", key, value: BYTES })).kind, "stored");
  cluster.proxies[0]!.goDead();
  const read = done(client, { operation: "get", key, timeoutMs: 5_000 });
  const write = done(client, { operation: "put", key, value: BYTES, timeoutMs: 5_000 });
  await new Promise((resolve) => setTimeout(resolve, 20));
  cluster.proxies[0]!.cut();
  const outcome = await read;
  assert.equal(outcome.kind, "found");
  assert.notEqual(outcome.kind === "found" && outcome.receipt.coordinator, "n1");
  const written = await write;
  assert.equal(written.kind === "failed" && written.code, "OUTCOME_UNKNOWN");
  await client.close();
  await cluster.stop();
});

test("remote client: a write that reaches a node after its shutdown is resent", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  const key = keyOf("default", "a");
  const write = done(client, { operation: "put", key, value: BYTES, timeoutMs: 5_000 });
  // The node has no open requests, so it stops in this tick, before the write is sent.
  await cluster.nodes[0]!.stop();
  await cluster.startNode(0);
  const outcome = await write;
  assert.equal(outcome.kind, "stored", JSON.stringify(outcome));
  await client.close();
  await cluster.stop();
});

test("remote client: a write in progress when the node stops has an unknown outcome", async () => {
  const settings = { request: { w: "all" }, limits: { drainMs: 20 } } as const;
  const cluster = await LocalCluster.start({ count: 2, proxied: true, settings });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  for (const { id } of client.layout().nodes) await client.status(id);
  const key = keyCoordinatedBy(client, "n1");
  cluster.proxies[1]!.goDead();
  const write = done(client, { operation: "put", key, value: BYTES, timeoutMs: 5_000 });
  await until("the write has started", () => cluster.nodes[0]!.host.node.openRequests > 0);
  await cluster.nodes[0]!.stop();
  const outcome = await write;
  assert.equal(outcome.kind === "failed" && outcome.code, "OUTCOME_UNKNOWN");
  await client.close();
  await cluster.stop();
});

test("remote client: an unresponsive node fails only the write that cannot be resent", async () => {
  const cluster = await LocalCluster.start({ ...SMALL, proxied: true });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  for (const { id } of client.layout().nodes) await client.status(id);
  const key = keyCoordinatedBy(client, "n1");
  cluster.proxies[0]!.goDead();
  const startedAt = performance.now();
  const [read, write] = await Promise.all([
    done(client, { operation: "get", key, timeoutMs: 60_000 }),
    done(client, { operation: "put", key, value: BYTES, timeoutMs: 60_000 }),
  ]);
  assert.equal(read.kind, "not-found");
  assert.equal(write.kind === "failed" && write.code, "OUTCOME_UNKNOWN");
  assert.ok(performance.now() - startedAt < 20_000, "neither waits for its deadline");
  const again = await done(client, { operation: "put", key, value: BYTES });
  assert.equal(again.kind, "stored");
  await client.close();
  await cluster.stop();
});

test("remote client: a request times out with all nodes down, and succeeds when one returns", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const client = await RemoteClient.connect(cluster.addresses, { ...QUICK, requestTimeoutMs: 300 });
  await cluster.nodes[0]!.stop();
  const write = { operation: "put", key: keyOf("default", "a"), value: BYTES } as const;
  const lost = await done(client, write);
  assert.equal(lost.kind === "failed" && lost.code, "UNAVAILABLE");
  const status = await client.status(nodeId("n1"));
  assert.ok("code" in status && status.code === "UNAVAILABLE");
  const waiting = done(client, { ...write, timeoutMs: QUICK.requestTimeoutMs });
  await cluster.startNode(0);
  assert.equal((await waiting).kind, "stored");
  await client.close();
  await cluster.stop();
});

test("remote client: a canceled request never settles, and closing settles the others", async () => {
  const cluster = await LocalCluster.start({ count: 1, proxied: true });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  cluster.proxies[0]!.goDead();
  const settled: string[] = [];
  const submit = (name: string, operation: "get" | "put"): number =>
    client.submit(clientRequest({ operation, key: keyOf("default", name) }), (outcome) => {
      settled.push(`${name} ${outcome.kind === "failed" ? outcome.code : outcome.kind}`);
    });
  const cancelled = submit("a", "put");
  submit("b", "put");
  submit("c", "get");
  assert.deepEqual(settled, []);
  client.cancel(cancelled);
  client.cancel(12_345);
  await client.close();
  await until("settled", () => settled.length === 2);
  submit("d", "get");
  await until("settled", () => settled.length === 3);
  assert.deepEqual(settled.toSorted(inOrder), [
    "b OUTCOME_UNKNOWN",
    "c UNAVAILABLE",
    "d UNAVAILABLE",
  ]);
  cluster.proxies[0]!.revive();
  await cluster.stop();
});

test("remote client: oversized or invalid requests are rejected locally", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const client = await RemoteClient.connect(cluster.addresses, {
    ...QUICK,
    valueBytesMax: 1_000,
  });
  const key = keyOf("default", "a");
  const large = await done(client, { operation: "put", key, value: new Uint8Array(1_001) });
  assert.ok(large.kind === "failed");
  assert.deepEqual([large.code, large.needed, large.got], ["VALUE_TOO_LARGE", 1_000, 1_001]);
  const odd = await done(client, { operation: "get", key, r: -1 });
  assert.equal(odd.kind === "failed" && odd.code, "INVALID_REQUEST");
  await client.close();
  await cluster.stop();
});

test("remote client: an oversized response closes the connection, and the client keeps working", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const key = keyOf("default", "large");
  await done(cluster.nodes[0]!.host, { operation: "put", key, value: new Uint8Array(300_000) });
  const client = await RemoteClient.connect(cluster.addresses, {
    ...QUICK,
    frameBytesMax: 200_000,
  });
  const read = await done(client, { operation: "get", key, ...EXPIRING });
  assert.equal(read.kind === "failed" && read.code, "UNAVAILABLE");
  await put(client, "small", BYTES);
  await client.close();
  await cluster.stop();
});

test("remote client: a value above the node's limit is rejected, and the connection stays open", async () => {
  const cluster = await LocalCluster.start({
    count: 1,
    settings: { request: { valueBytesMax: 1_000 } },
  });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  const key = keyOf("default", "a");
  const large = await done(client, { operation: "put", key, value: new Uint8Array(1_000_000) });
  assert.equal(large.kind === "failed" && large.code, "VALUE_TOO_LARGE");
  assert.deepEqual(cluster.eventsOf(0, "client-closed"), []);
  await client.close();
  await cluster.stop();
});

test("remote client: an exception in a callback is uncaught and does not affect other requests", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const client = await RemoteClient.connect(cluster.addresses, QUICK);
  const thrown: unknown[] = [];
  const listeners = process.listeners("uncaughtException");
  process.removeAllListeners("uncaughtException");
  process.on("uncaughtException", (error) => thrown.push(error));
  client.submit(clientRequest({ operation: "get", key: keyOf("default", "a") }), () => {
    throw new Error("mine");
  });
  const outcome = await done(client, { operation: "get", key: keyOf("default", "a") });
  assert.equal(outcome.kind, "not-found");
  await until("thrown", () => thrown.length === 1);
  process.removeAllListeners("uncaughtException");
  for (const listener of listeners) process.on("uncaughtException", listener);
  await client.close();
  await cluster.stop();
});

test("remote client: NOT_OWNER triggers a layout refresh and a limited number of retries", async () => {
  let rejections = 1;
  const node = await FakeNode.start((message, layout) => {
    if (message.kind === "layout-request") return layoutResponse(layout);
    if (message.kind !== "forward-request") return undefined;
    const { id } = message.request;
    if (rejections-- > 0) {
      node.layout = node.layoutOf(layout.epoch + 1);
      return forwardResponse(id, failed("NOT_OWNER", "another layout"));
    }
    return forwardResponse(id, notFound(layout.epoch));
  });
  const client = await RemoteClient.connect([node.address], QUICK);
  const key = keyOf("default", "a");
  const outcome = await done(client, { operation: "put", key });
  assert.equal(outcome.kind, "not-found");
  assert.equal(client.layout().epoch, 2);

  rejections = 100;
  const rejected = await done(client, { operation: "put", key });
  assert.equal(rejected.kind === "failed" && rejected.code, "NOT_OWNER");
  assert.equal(rejections, 97);
  await client.close();
  await node.stop();
});

test("remote client: a coordinator that cannot reach a quorum is avoided for a while", async () => {
  const requestCounts = [0, 0];
  const { client, stop } = await connectToTwo((index, epoch) => {
    requestCounts[index]!++;
    return index === 0 ? failed("QUORUM_NOT_MET", "alone") : notFound(epoch);
  });
  const key = keyOf("default", "a");
  await until("both are ready", () => client.layout().nodes.length === 2);
  const first = await done(client, { operation: "get", key });
  for (let i = 0; i < 20; i++) await done(client, { operation: "get", key });
  assert.equal(first.kind === "failed" && first.code, "QUORUM_NOT_MET");
  assert.deepEqual(requestCounts, [1, 20]);
  await stop();
});

test("remote client: a stalled coordinator is avoided, and its keys go to another replica", async () => {
  const requestCounts = [0, 0];
  const { client, stop } = await connectToTwo((index, epoch) => {
    const isStill = requestCounts[index]!++ >= 10 && index === 0;
    return isStill ? undefined : notFound(epoch);
  });
  const key = keyOf("default", "a");
  const read = (): ReturnType<typeof done> =>
    done(client, { operation: "get", key, timeoutMs: 5_000 });
  for (let i = 0; i < 10; i++) await read();
  assert.deepEqual(requestCounts, [10, 0]);
  const write = done(client, { operation: "put", key, ...EXPIRING });
  const waiting = read();
  let isAnswered = false;
  await until("another replica responds", () => {
    void read().then(() => (isAnswered = true));
    return isAnswered;
  });
  assert.equal((await waiting).kind, "not-found", "a pending read is retried elsewhere");
  const written = await write;
  assert.equal(
    written.kind === "failed" && written.code,
    "OUTCOME_UNKNOWN",
    "a pending write is not retried",
  );
  const [preferredCount] = requestCounts;
  for (let i = 0; i < 20; i++) await read();
  assert.equal(requestCounts[0], preferredCount);
  await stop();
});

test("remote client: a write keeps waiting for a slow node that still responds", async () => {
  const { client, stop } = await connectToTwo(() => undefined);
  const outcome = await done(client, {
    operation: "put",
    key: keyOf("default", "a"),
    timeoutMs: 900,
  });
  assert.match(outcome.kind === "failed" ? outcome.detail : "", /did not respond within 900 ms/);
  await stop();
});

test("remote client: a graceful stop fails no write in either kind of bucket", async () => {
  const cluster = await LocalCluster.start(SMALL);
  const db = await connect(cluster.addresses, { requestTimeoutMs: QUICK.requestTimeoutMs });
  const named = db.bucket("linearizable");
  let [count, isStopped] = [0, false];
  const writers = Array.from({ length: 24 }, async (_, index) => {
    const bucket = index % 2 === 0 ? db : named;
    for (; !isStopped; count++) {
      await (index % 3 === 0 ? bucket.counter(`n${index}`).add() : bucket.put(`k${index}`, count));
    }
  });
  const stop = async (): Promise<void> => {
    await until("the writers are running", () => count > 200);
    await cluster.nodes[0]!.stop();
    isStopped = true;
  };
  await Promise.all([stop(), ...writers]).finally(() => (isStopped = true));
  await db.close();
  await cluster.stop();
});

const CALL = { timeMs: 1, nonce: 2, caller: 0, keyHash: 0, isResent: false, ageMs: 0 };
const WRITE = {
  operation: "put",
  key: keyOf("linearizable", "a"),
  call: CALL,
  timeoutMs: 10_000,
} as const;

test("remote client: a write with a call ID leaves a silent node, and later ones avoid it", async () => {
  const received: unknown[] = [];
  const { client, stop } = await connectToTwo((index, epoch, { call }) => {
    // The resent request has waited for the silent node.
    received.push([index, { ...call, ageMs: Math.min(call!.ageMs, call!.isResent ? 1 : 0) }]);
    return index === 0 ? undefined : notFound(epoch);
  });
  assert.equal((await done(client, WRITE)).kind, "not-found");
  await done(client, WRITE);
  assert.deepEqual(received, [
    [0, CALL],
    [1, { ...CALL, isResent: true, ageMs: 1 }],
    [1, CALL],
  ]);
  await stop();
});

test("remote client: a batch that may be waiting for its turn is not resent meanwhile", async () => {
  const times: number[] = [];
  const { client, stop } = await connectToTwo((index, epoch) => {
    times.push(performance.now());
    return index === 0 ? undefined : notFound(epoch);
  });
  const turn = { id: 1, isRerun: false, waitedMs: 0, turnMs: 50 };
  const body = { checks: [{ key: WRITE.key, version: ABSENT_VERSION }], items: [], turn };
  const sentAt = performance.now();
  await done(client, { operation: "batch", key: WRITE.key, call: CALL, body });
  assert.ok(times[1]! - sentAt > TURN_WAIT_MS_MAX);
  await stop();
});

test("remote client: a failure of a resent write is definite only if it is settled", async () => {
  for (const [failure, code] of [
    [failed("QUORUM_NOT_MET", "alone"), "OUTCOME_UNKNOWN"],
    [{ ...failed("CONFLICT", "changed"), isSettled: true }, "CONFLICT"],
  ] as const) {
    const { client, stop } = await connectToTwo((index) => (index === 0 ? undefined : failure));
    const outcome = await done(client, WRITE);
    assert.equal(outcome.kind === "failed" && outcome.code, code);
    await stop();
  }
});

test("remote client: learns the cluster's time before its first write", async (t) => {
  const node = await FakeNode.start((_, layout) => layoutResponse(layout));
  t.after(() => node.stop());
  for (const hours of [1, -1]) {
    node.clockOffsetMs = hours * 3_600_000;
    const client = await RemoteClient.connect([node.address]);
    await client.close();
    assert.equal(Math.round((client.wallMs() - Date.now()) / 3_600_000), hours);
  }
});

test("remote client: a pause of its own process causes no resend", async () => {
  const requestCounts = [0, 0];
  const { client, stop } = await connectToTwo((index, epoch) => {
    requestCounts[index]!++;
    return notFound(epoch);
  });
  const write = done(client, WRITE);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 150);
  await write;
  assert.deepEqual(requestCounts, [1, 0]);
  await stop();
});

test("remote client: a receipt with a later epoch triggers a layout refresh", async () => {
  const node = await FakeNode.start((message, layout) => {
    if (message.kind === "layout-request") return layoutResponse(layout);
    return message.kind === "forward-request"
      ? forwardResponse(message.request.id, notFound(layout.epoch))
      : undefined;
  });
  const client = await RemoteClient.connect([node.address], QUICK);
  const layoutRequests = (): number =>
    node.received.filter(({ kind }) => kind === "layout-request").length;
  await done(client, { operation: "get", key: keyOf("default", "a") });
  assert.equal(layoutRequests(), 1);
  node.layout = node.layoutOf(5);
  await done(client, { operation: "get", key: keyOf("default", "a") });
  await until("the new layout", () => client.layout().epoch === 5);
  await done(client, { operation: "get", key: keyOf("default", "a") });
  assert.equal(layoutRequests(), 2);
  await client.close();
  await node.stop();
});

/**
 * Connects to two fake nodes that own every key and respond with `outcomeOf`. The first is the
 * preferred coordinator.
 */
async function connectToTwo(
  outcomeOf: (index: number, epoch: number, request: ClientRequest) => Outcome | undefined,
): Promise<{ readonly client: RemoteClient; readonly stop: () => Promise<void> }> {
  const startOne = (index: number): Promise<FakeNode> =>
    FakeNode.start((message, layout) => {
      if (message.kind === "layout-request") return layoutResponse(layout);
      if (message.kind !== "forward-request") return undefined;
      const outcome = outcomeOf(index, layout.epoch, message.request);
      return outcome === undefined ? undefined : forwardResponse(message.request.id, outcome);
    }, `fake${index}`);
  const [preferred, other] = await Promise.all([startOne(0), startOne(1)]);
  const nodes = [preferred, other].map(({ id, address }) => ({ id, address, weight: 1, zone: "" }));
  const ownerIndexes = new Uint16Array(32).map((_, entry) => entry % 2);
  const { epoch, clusterId, strategy, partitionCount } = preferred.layout;
  const head = { epoch, clusterId, strategy, partitionCount, replicas: 2 };
  const layout = new Layout({ ...head, nodes, ownerIndexes });
  preferred.layout = layout;
  other.layout = layout;
  const client = await RemoteClient.connect([preferred.address, other.address], QUICK);
  const stop = async (): Promise<void> => {
    await client.close();
    await preferred.stop();
    await other.stop();
  };
  return { client, stop };
}

function inOrder(one: string, other: string): number {
  return one < other ? -1 : 1;
}

function notFound(epoch: number): Outcome {
  const coordinator = nodeId("fake");
  const receipt = { coordinator, epoch, needed: 1, answered: 1, stored: 1, hinted: 0, siblings: 0 };
  return { kind: "not-found", context: new Uint8Array(0), receipt };
}
