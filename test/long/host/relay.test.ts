/** Tests relayed connections without TLS, for a client that knows only a forwarded port. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createConnection } from "node:net";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { ByteWriter } from "#src/core/base/bytes.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { clientHandshake, encodeHandshake } from "#src/core/wire/handshake.ts";
import { encodeRouting } from "#src/core/wire/routing-codec.ts";
import { connect } from "#src/index.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import {
  type NodeQuery,
  OneShotRequest,
  type QueryResult,
} from "#src/server/transport/one-shot-request.ts";
import { done, LocalCluster, until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";

test("relay: carries large responses, and releases its connections with the client", async () => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  const [port = 0] = await freePorts(1);
  const proxy = await TcpProxy.start(port, Number(cluster.addresses[0]!.split(":")[1]));
  const db = await connect([at(port)], { requestTimeoutMs: 10_000 });
  const keys = Array.from({ length: 600 }, (_, index) => `${index}`.padEnd(4_000, "x"));
  for (const key of keys) await db.put(key, "v");
  for (let round = 0; round < 2; round++) {
    const listed: unknown[] = [];
    for await (const key of db.keys({ r: "all" })) listed.push(key);
    assert.equal(listed.length, keys.length);
    proxy.cut();
  }
  await db.close();
  await until("no clients", () => cluster.nodes.every((node) => node.status().clients === 0));
  assert.equal(cluster.nodes[0]!.host.memory.buffers.usedBytes, 0);
  proxy.close();
  await cluster.stop();
});

test("relay: an unrelated node at an advertised loopback address gets no requests", async () => {
  const [published = 0, inner = 0, advertised = 0] = await freePorts(3);
  const real = await startNode({ id: "n0", listen: at(inner), advertise: at(advertised) });
  const unrelated = await startNode({ id: "n0", listen: at(advertised) });
  const proxy = await TcpProxy.start(published, inner);
  const client = await RemoteClient.connect([at(published)], { requestTimeoutMs: 300 });
  const write = { operation: "put", key: keyOf("test", "a"), timeoutMs: 10_000 } as const;
  assert.equal((await done(client, write)).kind, "stored");
  proxy.close();
  assert.ok("code" in (await client.status(nodeId("n0"))));
  assert.ok("code" in (await client.status(nodeId("n0"))));
  const outcome = await done(client, { operation: "get", key: keyOf("test", "a") });
  assert.equal(outcome.kind === "failed" && outcome.code, "UNAVAILABLE");
  assert.equal(unrelated.status().clients, 0);
  await client.close();
  await Promise.all([real.stop(), unrelated.stop()]);
});

test("relay: relays have their own limit, and an unused one is closed", async (t) => {
  const limits = { clientConnectionsMax: 4, handshakeTimeoutMs: 1_500 };
  const cluster = await LocalCluster.start({ count: 2, settings: { partitions: 16, limits } });
  t.after(() => cluster.stop());
  const node = cluster.nodes[0]!;
  const query: NodeQuery<boolean> = {
    encode: (writer) => encodeRouting(writer, { kind: "relay-request", member: nodeId("n2") }),
    decode: (kind) => kind === FRAME_KIND.relayAccepted,
  };
  const port = Number(node.address.split(":")[1]);
  const options = { socketEnv: node.socketEnv, clusterId: "", timeoutMs: 10_000 };
  const requestRelay = (): Promise<QueryResult<boolean>> =>
    new OneShotRequest(query, { host: "127.0.0.1", port }, options).result;
  const writer = new ByteWriter(new Uint8Array(256));
  encodeHandshake(writer, clientHandshake(""));
  query.encode(writer);
  const unused = createConnection(port, "127.0.0.1");
  const closed = once(unused, "close");
  unused.write(writer.finish());
  const accepted = new ByteWriter(new Uint8Array(16));
  encodeRouting(accepted, { kind: "relay-accepted" });
  let received = Buffer.alloc(0);
  unused.on("data", (chunk: Buffer) => (received = Buffer.concat([received, chunk])));
  const frame = Buffer.from(accepted.finish());
  await until("the relay is accepted", () => received.subarray(-frame.length).equals(frame));
  assert.match(JSON.stringify(await requestRelay()), /BUSY.*limit of 1 relayed connections/);
  await closed;
  await until("no clients", () => node.status().clients === 0);
  assert.deepEqual(await requestRelay(), { response: true });
});
