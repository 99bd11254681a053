/** Tests relayed connections without TLS, for a client that knows only a forwarded port. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { connect } from "#src/index.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { done, LocalCluster, put, until } from "../support/local-cluster.ts";
import { at, freePorts } from "../support/ports.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";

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
  await put(client, "a", Uint8Array.of(1));
  proxy.close();
  assert.ok("code" in (await client.status(nodeId("n0"))));
  assert.ok("code" in (await client.status(nodeId("n0"))));
  const outcome = await done(client, { operation: "get", key: keyOf("test", "a") });
  assert.equal(outcome.kind === "failed" && outcome.code, "UNAVAILABLE");
  assert.equal(unrelated.status().clients, 0);
  await client.close();
  await Promise.all([real.stop(), unrelated.stop()]);
});
