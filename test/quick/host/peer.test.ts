/**
 * Tests one peer over a real connection: which messages are sent or dropped, and how its input is
 * handled.
 */
import assert from "node:assert/strict";
import { createServer, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { ByteWriter } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import { membershipEnvelope, probeNack } from "#src/core/cluster/membership/messages.ts";
import { LAYOUT_REQUEST, layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { NAMED_LEVELS } from "#src/core/model/buckets/level.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import {
  forwardResponse,
  forwardRequest,
  readResponse,
  read,
  rejected,
  readRepair,
  digestMatch,
  write,
  writeAck,
} from "#src/core/protocol/messages.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { antiEntropyEnvelope } from "#src/core/repair/anti-entropy/messages.ts";
import { FrameReader } from "#src/core/wire/frame.ts";
import { encodeHandshake } from "#src/core/wire/handshake.ts";
import { encodeMessage } from "#src/core/wire/message-codec.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import { LIMITS, type ServerLimits } from "#src/server/config/server-limits.ts";
import { validate } from "#src/server/config/setting.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import type { OutcomeHandler } from "#src/server/runtime/host-requests.ts";
import { TrafficStats } from "#src/server/runtime/traffic-stats.ts";
import { createLookup, DnsResolver } from "#src/server/transport/dns-resolver.ts";
import { Peer } from "#src/server/transport/peer.ts";
import { LocalCluster, put, until } from "../../support/clusters/local-cluster.ts";
import { encodeFrame, NODE, RawConnection } from "../../support/raw-connection.ts";
import { PEER_MESSAGES } from "#src/core/wire/peer-messages.ts";

const KEY = keyOf("default", "a");
const KIB = 1024;

interface Wire {
  readonly peer: Peer;
  readonly received: Message[];
  readonly events: NodeEvent[];
  /** The remote end, which sends its handshake and then stops reading. */
  readonly far: Socket;
}

async function wire(t: TestContext, changes: Partial<ServerLimits>): Promise<Wire> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.pause();
    socket.write(encodeFrame((writer) => encodeHandshake(writer, NODE)));
    sockets.push(socket);
  });
  await new Promise<void>((resolve) => {
    server.listen({ port: 0, host: "127.0.0.1" }, resolve);
  });
  const bound = server.address();
  assert.ok(typeof bound === "object" && bound !== null);
  const received: Message[] = [];
  const events: NodeEvent[] = [];
  const peer = new Peer(nodeId("n9"), {
    clusterTime: 0,
    gossipedBoot: () => undefined,
    id: nodeId("n1"),
    limits: { ...validate(LIMITS, {}), ...changes },
    socketEnv: { tick: new Tick(), pool: new WriterPool() },
    lookup: createLookup(new DnsResolver()),
    traffic: new TrafficStats(),
    onPeerConnected: () => {},
    onEndpoints: () => {},
    onFormatVersion: () => {},
    localHandshake: () => ({ ...NODE, nodeId: nodeId("n1") }),
    connectedAt: () => undefined,
    receive: (_from, message) => received.push(message),
    emit: (event) => events.push(event),
  });
  peer.addAsMember(`127.0.0.1:${bound.port}`);
  t.after(() => {
    peer.abort("done");
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await until("connected", () => peer.state === "connected" && sockets.length === 1);
  return { peer, received, events, far: sockets[0]! };
}

const endOfTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("peer: read repairs to a slow peer are dropped first, then all messages", async (t) => {
  const outboundBytesMax = 256 * KIB;
  const { peer, events } = await wire(t, { outboundBytesMax });
  const bytes = new Uint8Array(16 * KIB);
  while (peer.outboundBytes < outboundBytesMax / 2) {
    peer.send(write(1, 1, 0, 100, KEY, bytes));
    await endOfTick();
  }
  assert.equal(peer.droppedCount, 0);
  peer.send(readRepair(1, 0, KEY, bytes));
  assert.equal(peer.droppedCount, 1);
  peer.send(write(1, 1, 0, 100, KEY, bytes));
  assert.equal(peer.droppedCount, 1);
  for (let count = 0; count < 100; count++) peer.send(write(1, 1, 0, 100, KEY, bytes));
  assert.ok(peer.droppedCount > 80, "droppedCount");
  assert.ok(peer.outboundBytes < outboundBytesMax + 2 * bytes.length);
  // A run of drops emits one event, not one per message.
  assert.equal(events.filter(({ kind }) => kind === "sends-dropped").length, 1);
});

test("peer: membership messages overtake megabytes queued for a slow reader", async (t) => {
  const { peer, far } = await wire(t, {});
  const listed = { key: keyOf("b", "k".repeat(KIB - 5)), state: "recent" } as const;
  const page = {
    from: 0,
    covered: 1,
    isLast: true,
    keys: Array.from({ length: 256 }, () => listed),
  };
  for (let count = 0; count < 60; count++) {
    peer.send(antiEntropyEnvelope({ kind: "leaf-keys-response", id: count, ...page }));
    await endOfTick();
  }
  assert.ok(
    (peer.queuedBytes["anti-entropy"] ?? 0) > 4 * 1024 * KIB,
    JSON.stringify(peer.queuedBytes),
  );
  peer.send(
    membershipEnvelope(probeNack({ cluster: 1, generation: 1, boot: 1, incarnation: 0 }, 77)),
  );
  const kinds: number[] = [];
  let before = 0;
  const reader = new FrameReader(1024 * KIB);
  far.on("data", (chunk: Uint8Array) => {
    reader.push(chunk, (kind) => {
      kinds.push(kind);
      if (kind === PEER_MESSAGES.codes()["membership"]) before = kinds.length;
      return true;
    });
  });
  far.resume();
  await until("everything", () => kinds.length >= 61);
  // Bytes already in the kernel go first, but the probe overtakes the messages still queued here.
  assert.ok(before > 0 && before < 61, `the probe arrived at position ${before}`);
  assert.equal(peer.outboundBytes, 0);
  assert.equal(peer.droppedCount, 0);
});

test("peer: a message too large for a frame is dropped, and the connection stays open", async (t) => {
  const { peer, far } = await wire(t, { frameBytesMax: 128 * KIB });
  let arrived = 0;
  far.on("data", (chunk: Uint8Array) => (arrived += chunk.length));
  far.resume();
  await until("the handshake", () => arrived > 0);
  const before = arrived;
  peer.send(readResponse(1, new Uint8Array(200 * KIB)));
  assert.equal(peer.droppedCount, 1);
  peer.send(readResponse(1, new Uint8Array(100 * KIB)));
  await until("arrived", () => arrived - before > 100 * KIB);
  assert.ok(arrived < 110 * KIB);
  assert.equal(peer.state, "connected");
});

test("peer: messages sent in one tick are written together and in order", async (t) => {
  const { peer, far } = await wire(t, {});
  const chunks: Uint8Array[] = [];
  far.on("data", (chunk: Uint8Array) => chunks.push(chunk));
  far.resume();
  await until("the handshake", () => chunks.length === 1);
  for (let id = 1; id <= 1_000; id++) peer.send(writeAck(id));
  assert.equal(chunks.length, 1);
  const expected = new ByteWriter();
  for (let id = 1; id <= 1_000; id++) encodeMessage(expected, writeAck(id));
  await until(
    "the remaining frames",
    () => Buffer.concat(chunks.slice(1)).length >= expected.length,
  );
  assert.deepEqual(new Uint8Array(Buffer.concat(chunks.slice(1))), expected.finish());
  assert.ok(chunks.length <= 3, `${chunks.length} pieces`);
});

test("peer: delivers hello on connect and goodbye on loss, and drops sends while disconnected", async (t) => {
  const { peer, received, far } = await wire(t, {});
  assert.deepEqual(received, [
    {
      kind: "hello",
      generation: 1,
      layoutEpoch: 0,
      gcEpoch: 0,
      clock: { clockMs: 0, agreedMs: 0 },
    },
  ]);
  far.destroy();
  await until("lost", () => received.length >= 2);
  assert.equal(received[1]!.kind, "goodbye");
  const { droppedCount } = peer;
  if (peer.state !== "connected") {
    peer.send(writeAck(1));
    assert.equal(peer.droppedCount, droppedCount + 1);
  }
});

test("peer: no message from a peer can crash a node", async (t) => {
  const cluster = await LocalCluster.start({ count: 2 });
  t.after(() => cluster.stop());
  await cluster.nodes[0]!.stop();
  const { host } = cluster.nodes[1]!;
  const fatal: unknown[] = [];
  host.onFatal((error) => fatal.push(error));
  const layout = host.layout();
  const random = new Random("frames of a peer");
  const bytes = (): Uint8Array => {
    const some = new Uint8Array(random.integer(64));
    for (let i = 0; i < some.length; i++) some[i] = random.integer(256);
    return some;
  };
  // The encoding of a numeric level starts after the default and the named levels.
  const largest = Number.MAX_SAFE_INTEGER - 1 - NAMED_LEVELS.length;
  const number = (): number => random.pick([0, 1, 2, 7, 1_000, 2 ** 32, largest]);
  const digest = { high: 1, low: 2 };
  const kinds: (() => Message)[] = [
    () => write(number(), number(), number(), number(), KEY, bytes()),
    () => writeAck(number()),
    () => read(number(), number(), number(), KEY, digest),
    () => digestMatch(number()),
    () => readResponse(number(), bytes()),
    () => rejected(number(), random.pick(["not-owner", "stale-epoch", "damaged"]), number()),
    () => readRepair(number(), number(), KEY, bytes()),
    () => {
      const operation = random.pick(["get", "put", "delete"] as const);
      const forwarded = random.chance(0.5);
      const levels = { r: number(), w: number(), pr: number(), pw: number() };
      const timeoutMs = number();
      const fields = { operation, key: KEY, forwarded, timeoutMs, ...levels, id: number() };
      return forwardRequest(clientRequest({ ...fields, value: bytes(), context: bytes() }));
    },
    () => forwardResponse(number(), failed("DAMAGED", "reported by the peer")),
    () => LAYOUT_REQUEST,
    () => layoutResponse(layout),
  ];
  const connect = (generation: number): RawConnection => {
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
  for (let round = 0; round < 200; round++) {
    const raw = connect(Date.now() + 1_000_000 + round);
    const frames = encodeFrame((writer) => {
      for (let count = 0; count < 50; count++) encodeMessage(writer, random.pick(kinds)());
    });
    // Half of the rounds are well formed, and the others have one corrupted byte.
    if (round % 2 === 0) frames[random.integer(frames.length)] = random.integer(256);
    raw.write(frames);
    raw.socket.end();
    await until("closed", () => raw.isClosed);
  }
  const connectedCount = cluster.eventsOf(1, "peer-connected").length;
  assert.ok(connectedCount >= 200, `connected ${connectedCount} times`);
  assert.deepEqual(fatal, []);
  assert.equal(host.state, "running");
  const own = {
    submit: (request: ClientRequest, settle: OutcomeHandler) =>
      host.submit({ ...request, w: "one" }, settle),
  };
  await put(own, "b", new Uint8Array(1));
});

test("peer: an address where another member is connected is not dialed", async () => {
  const events: NodeEvent[] = [];
  const peer = new Peer(nodeId("n9"), {
    clusterTime: 0,
    gossipedBoot: () => undefined,
    id: nodeId("n1"),
    limits: validate(LIMITS, {}),
    socketEnv: { tick: new Tick(), pool: new WriterPool() },
    lookup: createLookup(new DnsResolver()),
    traffic: new TrafficStats(),
    onPeerConnected: () => {},
    onEndpoints: () => {},
    onFormatVersion: () => {},
    localHandshake: () => ({ ...NODE, nodeId: nodeId("n1") }),
    connectedAt: () => nodeId("n5"),
    receive: () => {},
    emit: (event) => events.push(event),
  });
  peer.addAsMember("127.0.0.1:9");
  assert.deepEqual([peer.state, peer.problem], ["down", "n5 is at 127.0.0.1:9"]);
  peer.abort("done");
  assert.deepEqual(events, []);
});
