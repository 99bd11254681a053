/**
 * Sends malformed and abusive input to a node's port. The node must limit the resources it spends
 * and keep running.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteWriter } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import { LAYOUT_REQUEST } from "#src/core/cluster/rebalance/messages.ts";
import { contextOf } from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { CausalRecord, EXPIRING, MARKER, REGISTER } from "#src/core/model/causality/record.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { Message } from "#src/core/node/messages.ts";
import type { RequestSettings } from "#src/server/config/replication-settings.ts";
import { forwardRequest } from "#src/core/protocol/messages.ts";
import { clientRequest, commandRequest, type ClientRequest } from "#src/core/protocol/requests.ts";
import { encodeStatusRequest } from "#src/core/wire/admin.ts";
import type { BulkResponse } from "#src/core/wire/bulk-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "#src/core/wire/frame.ts";
import { encodeHandshake } from "#src/core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "#src/core/wire/message-codec.ts";
import { decodeRejection } from "#src/core/wire/rejection.ts";
import { callOf } from "#src/core/commands/command.ts";
import { CLAIM } from "#src/core/commands/list-claims.ts";
import { RPUSH } from "#src/core/commands/lists.ts";
import { POP, STORE_PARTS, READ_PARTS } from "#src/core/commands/parts.ts";
import { commandItem } from "#src/core/protocol/atomic-batch.ts";
import type { Host } from "#src/server/runtime/host.ts";
import { done, LocalCluster, put, until } from "../../support/clusters/local-cluster.ts";
import { CLIENT, encodeFrame, NODE, RawConnection } from "../../support/raw-connection.ts";

const BYTES = new Uint8Array([1, 2, 3]);

async function lone(
  options: Parameters<typeof LocalCluster.start>[0] = {},
): Promise<{ readonly cluster: LocalCluster; readonly address: string }> {
  const cluster = await LocalCluster.start({ count: 1, ...options });
  return { cluster, address: cluster.addresses[0]! };
}

test("untrusted input: random bytes close only their connection", async () => {
  const { cluster, address } = await lone();
  const random = new Random(7);
  for (let round = 0; round < 100; round++) {
    const raw = new RawConnection(address);
    if (round % 2 === 0) raw.sendHandshake();
    const noise = new Uint8Array(random.between(6, 5_000));
    for (let i = 0; i < noise.length; i++) noise[i] = random.integer(256);
    if (round % 4 === 0) noise.set([0, 0, 0, noise.length - 4]);
    raw.write(noise);
    raw.socket.end();
    await until("closed", () => raw.isClosed);
  }
  await put(cluster.nodes[0]!.host, "a", BYTES);
  await cluster.stop();
});

test("untrusted input: peer-only or invalid frames close a client connection", async () => {
  const { cluster, address } = await lone();
  const bodies: ((writer: ByteWriter) => void)[] = [
    (writer) => encodeMessage(writer, { kind: "write-ack", id: 1 }),
    (writer) => encodeHandshake(writer, CLIENT),
    (writer) => endFrame(writer, beginFrame(writer, 99 as never)),
    (writer) => {
      const frame = beginFrame(writer, FRAME_KIND.statusRequest);
      writer.u8(1);
      endFrame(writer, frame);
    },
  ];
  for (const body of bodies) {
    const raw = new RawConnection(address);
    raw.sendHandshake();
    raw.send(body);
    await until("closed", () => raw.isClosed);
  }
  await until("events", () => cluster.eventsOf(0, "client-closed").length === bodies.length);
  await cluster.stop();
});

test("untrusted input: a malformed peer message closes the connection and emits peer-lost", async () => {
  const cluster = await LocalCluster.start({ count: 2 });
  await cluster.nodes[0]!.stop();
  const layout = cluster.nodes[1]!.host.layout();
  const raw = new RawConnection(cluster.addresses[1]!);
  raw.sendHandshake({
    ...NODE,
    nodeId: layout.nodes[0]!.id,
    generation: Date.now() + 1_000_000,
    layoutEpoch: 1,
    layoutFingerprint: layout.fingerprint(),
  });
  await until("connected", () => cluster.eventsOf(1, "peer-connected").length === 2);
  raw.send((writer) => {
    const frame = beginFrame(writer, FRAME_KIND.write);
    writer.u64(7);
    endFrame(writer, frame);
  });
  await until("closed", () => raw.isClosed);
  await until("goodbye", () => cluster.eventsOf(1, "peer-lost").length === 2);
  assert.match(
    cluster.eventsOf(1, "peer-connection-closed").at(-1)!.reason,
    /malformed frame of kind 16/,
  );
  await cluster.stop();
});

test("untrusted input: a connection without a timely handshake is closed", async () => {
  const { cluster, address } = await lone({ settings: { limits: { handshakeTimeoutMs: 50 } } });
  const silent = new RawConnection(address);
  const slow = new RawConnection(address);
  slow.write(new Uint8Array([0, 0]));
  await until("closed", () => silent.isClosed && slow.isClosed);
  assert.match(cluster.eventsOf(0, "handshake-failed")[0]!.reason, /no handshake within 50 ms/);
  await cluster.stop();
});

test("untrusted input: a frame above 1 KiB before the handshake closes the connection", async () => {
  const { cluster, address } = await lone();
  const raw = new RawConnection(address);
  raw.write(new Uint8Array([0, 0x10, 0, 0, FRAME_KIND.handshake]));
  await until("closed", () => raw.isClosed);
  assert.match(cluster.eventsOf(0, "handshake-failed")[0]!.reason, /frame-too-long.*1024/);
  await cluster.stop();
});

test("untrusted input: an unsupported protocol version is rejected with both ranges", async () => {
  const { cluster, address } = await lone();
  const raw = new RawConnection(address);
  raw.sendHandshake({ protocolMin: 7, protocolMax: 9 });
  await until("closed", () => raw.isClosed);
  const { kind, body } = raw.frames.at(-1)!;
  assert.equal(kind, FRAME_KIND.rejection);
  const rejection = decodeRejection(body, 0, body.length)!;
  assert.equal(rejection.code, "WRONG_VERSION");
  assert.match(rejection.message, /7 to 9/);
  await cluster.stop();
});

test("untrusted input: a client over the connection limit is rejected until another leaves", async () => {
  const { cluster, address } = await lone({ settings: { limits: { clientConnectionsMax: 2 } } });
  const clients = [new RawConnection(address), new RawConnection(address)];
  for (const client of clients) client.sendHandshake();
  await until("handshake", () => clients.every(({ frames }) => frames.length === 1));
  const third = new RawConnection(address);
  third.sendHandshake();
  await until("rejected", () => third.isClosed);
  const { body } = third.frames.at(-1)!;
  assert.equal(decodeRejection(body, 0, body.length)!.code, "BUSY");
  clients[0]!.close();
  await until("left", () => cluster.eventsOf(0, "client-closed").length === 1);
  const fourth = new RawConnection(address);
  fourth.sendHandshake();
  fourth.send(encodeStatusRequest);
  await until("served", () => fourth.frames.some(({ kind }) => kind === FRAME_KIND.statusResponse));
  fourth.close();
  clients[1]!.close();
  await cluster.stop();
});

test("untrusted input: an idle client is disconnected", async () => {
  const { cluster, address } = await lone({ settings: { limits: { clientIdleMs: 50 } } });
  const raw = new RawConnection(address);
  raw.sendHandshake();
  await until("closed", () => raw.isClosed);
  assert.match(cluster.eventsOf(0, "client-closed")[0]!.reason, /idle for 50 ms/);
  await cluster.stop();
});

test("untrusted input: layout requests in one packet are coalesced", async () => {
  const { cluster, address } = await lone({ settings: { partitions: 16_384 } });
  const raw = new RawConnection(address);
  raw.sendHandshake();
  raw.send((writer) => {
    for (let count = 0; count < 1_000; count++) encodeMessage(writer, LAYOUT_REQUEST);
    encodeStatusRequest(writer);
  });
  await until("response", () => raw.frames.some(({ kind }) => kind === FRAME_KIND.statusResponse));
  const responses = raw.frames.filter(({ kind }) => kind === FRAME_KIND.layoutResponse);
  assert.ok(
    responses.length >= 1 && responses.length <= 2,
    `received ${responses.length} responses`,
  );
  const { kind, body } = responses[0]!;
  const message = decodeMessage(kind, body, 0, body.length);
  assert.ok(message?.kind === "layout-response");
  assert.equal(message.layout.fingerprint(), cluster.nodes[0]!.host.layout().fingerprint());
  raw.close();
  await cluster.stop();
});

test("untrusted input: the node stops reading from a client that does not read its responses", async (t) => {
  const { cluster, address } = await lone({
    // The last requests wait for 50 MiB of responses, and must not expire meanwhile.
    settings: { request: { timeoutMs: 30_000 }, limits: { clientOutboundBytesMax: 1024 * 1024 } },
  });
  t.after(() => cluster.stop());
  await put(cluster.nodes[0]!.host, "large", new Uint8Array(512 * 1024));
  const raw = new RawConnection(address);
  t.after(() => raw.close());
  raw.sendHandshake();
  await until("handshake", () => raw.frames.length === 1);
  raw.socket.pause();
  const before = process.memoryUsage().arrayBuffers;
  for (let round = 0; round < 10; round++) {
    raw.send((writer) => {
      for (let id = 0; id < 10; id++) encodeMessage(writer, getOf("large", round * 10 + id));
    });
    await new Promise((resolve) => setTimeout(resolve, 5));
    const held = process.memoryUsage().arrayBuffers - before;
    // Buffering all responses would take 50 MiB.
    assert.ok(held < 20 * 1024 * 1024, `${held} bytes`);
  }
  raw.socket.resume();
  await until("every request eventually gets a response", () => outcomesOf(raw).length === 100);
  assert.deepEqual(new Set(outcomesOf(raw)), new Set(["found"]));
});

test("untrusted input: responses beyond the outbound limit are replaced by OVERLOADED", async (t) => {
  const cluster = await LocalCluster.start({
    settings: {
      replicas: 1,
      // The 50 MiB of responses first cross a peer connection, which must not drop or expire them.
      request: { timeoutMs: 30_000 },
      limits: { clientOutboundBytesMax: 1024 * 1024, outboundBytesMax: 256 * 1024 * 1024 },
    },
  });
  t.after(() => cluster.stop());
  await put(cluster.nodes[0]!.host, "large", new Uint8Array(256 * 1024));
  // A replica knows the size of the row and stops reading requests in time. Another node does not.
  const { host, address } = cluster.nodes.find(
    (node) => node.host.row(keyOf("default", "large")) === undefined,
  )!;
  const raw = new RawConnection(address);
  t.after(() => raw.close());
  raw.sendHandshake();
  await until("handshake", () => raw.frames.length === 1);
  raw.socket.pause();
  raw.send((writer) => {
    for (let id = 0; id < 200; id++) encodeMessage(writer, getOf("large", id));
  });
  await until("request sent", () => host.node.openRequests > 0);
  await until("response", () => host.node.openRequests === 0);
  raw.socket.resume();
  await until("every request gets a response", () => outcomesOf(raw).length === 200);
  assert.deepEqual(new Set(outcomesOf(raw)), new Set(["found", "OVERLOADED"]));
});

const LIST = keyOf("default", "list");
const POP_ITEM = commandItem(LIST, callOf(POP, { dataType: "list", from: 1, count: 1 }));

function push(count: number): ClientRequest {
  return commandRequest(LIST, callOf(RPUSH, Array(count).fill(BYTES)));
}

function putAt(path: string): ClientRequest {
  const parts = [[path, BYTES]] as const;
  return commandRequest(LIST, callOf(STORE_PARTS, { dataType: "text", parts, mode: "replace" }));
}

for (const [description, invalid] of Object.entries<ClientRequest>({
  "a claim of 2^53 - 1 ms": commandRequest(
    LIST,
    callOf(CLAIM, { from: "first", count: 1, claimMs: 2 ** 53 - 1 }),
  ),
  "a put at the path of a marker": putAt("#l"),
  "a put at the path of the TTL": putAt("!"),
  "more than 65,536 members": push(65_537),
  "more than 1,000 pops": clientRequest({
    operation: "batch",
    key: LIST,
    body: { checks: [], items: Array(1_001).fill(POP_ITEM) },
  }),
  "the operation of a read": clientRequest({ ...push(1), operation: "query" }),
})) {
  test(`untrusted input: a write with ${description} is rejected`, async (t) => {
    const { cluster, address } = await lone();
    t.after(() => cluster.stop());
    const raw = new RawConnection(address);
    t.after(() => raw.close());
    raw.sendHandshake();
    for (const [index, request] of [push(1), invalid].entries()) {
      raw.send((writer) => encodeMessage(writer, forwardRequest(request)));
      await until("response", () => outcomesOf(raw).length > index);
    }
    assert.equal(outcomesOf(raw)[1], "INVALID_REQUEST");
  });
}

test("untrusted input: a query that names more than 65,536 members is rejected", async (t) => {
  const { cluster } = await lone();
  t.after(() => cluster.stop());
  const body = callOf(READ_PARTS, { dataType: "set", names: Array<string>(65_537).fill("a") });
  const key = keyOf("default", "set");
  const outcome = await done(cluster.nodes[0]!.host, { operation: "query", key, body });
  assert.equal(outcome.kind === "failed" && outcome.code, "INVALID_REQUEST");
});

test("untrusted input: a restored record that no coordinator could write is malformed", async (t) => {
  const { cluster } = await lone();
  t.after(() => cluster.stop());
  const node = cluster.nodes[0]!;
  const key = keyOf("default", "scores");
  const valid = { high: 1, low: 2, epoch: 3, n: 1, kind: REGISTER, path: "sa", payload: BYTES };
  const records = [
    valid,
    { ...valid, kind: 0 },
    { ...valid, kind: EXPIRING },
    { ...valid, kind: MARKER, path: "#" },
    { ...valid, path: "!" },
    { ...valid, n: 2 ** 53 - 1 },
  ].map((dot) => ({ key, record: encodeRecord(new CausalRecord(contextOf([dot]), [dot])) }));
  const response = await new Promise<BulkResponse>((respond) => {
    const request = { kind: "merge-request", id: 1, epoch: node.layout().epoch, records } as const;
    node.handleBulkRequest(request, { tokenName: undefined, respond });
  });
  assert.ok(response.kind === "merge-response");
  assert.deepEqual(response.results, ["held", ...Array<string>(5).fill("malformed")]);
});

function getOf(name: string, id: number): Message {
  return forwardRequest(clientRequest({ operation: "get", key: keyOf("default", name), id }));
}

/** Returns the outcome kind or error code of each response received. */
function outcomesOf(raw: RawConnection): readonly string[] {
  return raw.frames.flatMap(({ kind, body }) => {
    const message = decodeMessage(kind, body, 0, body.length);
    if (message?.kind !== "forward-response") return [];
    const { outcome } = message;
    return [outcome.kind === "failed" ? outcome.code : outcome.kind];
  });
}

test("untrusted input: the node stops reading from a client with too many open requests", async () => {
  const cluster = await LocalCluster.start({
    count: 2,
    proxied: true,
    settings: {
      request: { w: "all" },
      limits: { clientInFlightMax: 10, peerTimeoutMs: 60_000 },
    },
  });
  cluster.proxies[1]!.goDead();
  const raw = new RawConnection(cluster.nodes[0]!.address);
  raw.sendHandshake();
  await until("handshake", () => raw.frames.length === 1);
  const { host } = cluster.nodes[0]!;
  let highest = 0;
  for (let id = 0; id < 50; id++) {
    const key = keyOf("default", `k${id}`);
    // The first requests must stay open until the limit is reached.
    const timeoutMs = id < 10 ? 3_000 : 150;
    const request = clientRequest({ operation: "put", key, value: BYTES, id, timeoutMs });
    raw.send((writer) => encodeMessage(writer, forwardRequest(request)));
    await new Promise((resolve) => setTimeout(resolve, 2));
    highest = Math.max(highest, host.node.openRequests);
  }
  assert.equal(highest, 10);
  await until("every request eventually gets a response", () => outcomesOf(raw).length === 50);
  raw.close();
  await cluster.stop();
});

test("untrusted input: the requests of a disconnected client release their permits", async () => {
  const { cluster, host } = await stuck({ r: "all", timeoutMs: 30_000 }, 5);
  const raw = new RawConnection(cluster.nodes[0]!.address);
  raw.sendHandshake();
  await until("handshake", () => raw.frames.length === 1);
  raw.send((writer) => {
    for (let id = 0; id < 20; id++) encodeMessage(writer, getOf("a", id));
  });
  await until(
    "the client reaches its in-flight limit",
    () => host.subsystems.load.report(performance.now()).inFlight === 5,
  );
  raw.close();
  await until(
    "the requests are canceled",
    () => host.subsystems.load.report(performance.now()).inFlight === 0,
  );
  await cluster.stop();
});

test("untrusted input: queued requests are rejected if expired and started otherwise", async () => {
  const { cluster } = await stuck({ r: "all", timeoutMs: 50 }, 5);
  const raw = new RawConnection(cluster.nodes[0]!.address);
  raw.sendHandshake();
  await until("handshake", () => raw.frames.length === 1);
  raw.send((writer) => {
    for (let id = 0; id < 20; id++) {
      const timeoutMs = id < 5 ? 400 : id < 15 ? 0 : 1_500;
      const key = keyOf("default", "a");
      encodeMessage(
        writer,
        forwardRequest(clientRequest({ operation: "get", key, id, timeoutMs })),
      );
    }
  });
  await until("every request gets a response", () => outcomesOf(raw).length === 20);
  const outcomes = outcomesOf(raw);
  const count = (code: string): number => outcomes.filter((each) => each === code).length;
  assert.deepEqual([count("QUORUM_NOT_MET"), count("OVERLOADED")], [10, 10]);
  raw.close();
  await cluster.stop();
});

/**
 * Starts two nodes with a per-client request limit. The first gets no responses from the second.
 */
async function stuck(
  request: Partial<RequestSettings>,
  clientInFlightMax: number,
): Promise<{ readonly cluster: LocalCluster; readonly host: Host }> {
  const cluster = await LocalCluster.start({
    count: 2,
    proxied: true,
    settings: { request, limits: { clientInFlightMax, peerTimeoutMs: 60_000 } },
  });
  cluster.proxies[1]!.goDead();
  return { cluster, host: cluster.nodes[0]!.host };
}

test("untrusted input: frames are decoded regardless of packet boundaries", async () => {
  const { cluster, address } = await lone();
  const raw = new RawConnection(address);
  raw.socket.setNoDelay(true);
  const key = keyOf("default", "a");
  const bytes = encodeFrame((writer) => {
    encodeHandshake(writer, CLIENT);
    encodeMessage(
      writer,
      forwardRequest(clientRequest({ operation: "put", key, id: 1, value: BYTES })),
    );
    encodeMessage(writer, forwardRequest(clientRequest({ operation: "get", key, id: 2 })));
  });
  for (const byte of bytes) {
    raw.write(new Uint8Array([byte]));
    await new Promise((resolve) => setImmediate(resolve));
  }
  await until("response", () => raw.frames.length === 3);
  raw.close();
  await cluster.stop();
});
