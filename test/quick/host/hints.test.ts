/** Tests the hints admin methods over a client connection, including invalid requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { decodeAdmin, encodeAdmin } from "#src/core/wire/admin.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { done, LocalCluster, put, until } from "../../support/clusters/local-cluster.ts";
import { RawConnection } from "../../support/raw-connection.ts";

const BYTES = new Uint8Array(100);
const LIST = { method: "hints.list", json: "{}" };
const TIMEOUT_MS = 5_000;

test("host: hints.list reports a node's hints, and fails for a down or unknown node", async () => {
  const cluster = await LocalCluster.start({ settings: { hints: { deliveryDelayMs: 1 } } });
  const client = await RemoteClient.connect(cluster.addresses);
  try {
    await cluster.nodes[2]!.stop();
    await until("n3 is reported lost", () => cluster.eventsOf(0, "peer-lost").length > 0);
    for (let i = 0; i < 20; i++) {
      const key = keyOf("default", `k${i}`);
      await done(cluster.nodes[0]!.host, { operation: "put", key, value: BYTES });
    }
    const list = await client.admin(nodeId("n1"), "hints.list", {}, TIMEOUT_MS);
    assert.ok(!("kind" in list));
    const hints = list.targets.find(({ target }) => target === nodeId("n3"));
    assert.ok(hints?.keys === 20 && hints.downMs !== undefined, JSON.stringify(list));
    assert.ok(cluster.nodes[0]!.status().hints >= 20);
    const down = await client.admin(nodeId("n3"), "hints.list", {}, TIMEOUT_MS);
    assert.ok("kind" in down && down.code === "UNAVAILABLE");
    const unreachable = await client.admin(nodeId("n9"), "hints.list", {}, TIMEOUT_MS);
    assert.ok(
      "kind" in unreachable && /no known address or connection for n9/.test(unreachable.detail),
    );
    await cluster.startNode(2);
    await until("all hints are delivered", () => cluster.nodes[0]!.status().hints === 0);
  } finally {
    await client.close();
    await cluster.stop();
  }
});

test("host: an invalid admin request closes the connection without a response", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  for (const [method, json] of [
    ["hints.drop", "{}"],
    ["hints.list", "{"],
    ["constructor", "{}"],
  ] as const) {
    const raw = new RawConnection(cluster.addresses[0]!);
    raw.sendHandshake();
    raw.send((writer) => encodeAdmin(writer, "adminRequest", { id: 7, method, json }));
    await until("closed", () => raw.isClosed);
    assert.ok(!raw.frames.some(({ kind }) => kind === FRAME_KIND.adminResponse));
  }
  await put(cluster.nodes[0]!.host, "a", BYTES);
  await cluster.stop();
});

test("host: a client that stops reading admin responses is served again when it resumes", async () => {
  const limits = { clientOutboundBytesMax: 64 * 1024 };
  const cluster = await LocalCluster.start({ count: 1, settings: { limits } });
  const raw = new RawConnection(cluster.addresses[0]!);
  raw.sendHandshake();
  await until("handshake", () => raw.frames.length > 0);
  raw.socket.pause();
  const asked = 200_000;
  raw.send((writer) => {
    for (let id = 1; id <= asked; id++) encodeAdmin(writer, "adminRequest", { ...LIST, id });
  });
  await put(cluster.nodes[0]!.host, "a", BYTES);
  raw.socket.resume();
  const hasResponse = (id: number): boolean => {
    const last = raw.frames.findLast(({ kind }) => kind === FRAME_KIND.adminResponse);
    return (
      last !== undefined && decodeAdmin("adminResponse", last.body, 0, last.body.length)?.id === id
    );
  };
  for (let id = asked + 1; !hasResponse(id - 1); id++) {
    raw.send((writer) => encodeAdmin(writer, "adminRequest", { ...LIST, id }));
    await new Promise((resolve) => setTimeout(resolve, 50));
    assert.ok(id < asked + 200, "the node has not recovered");
  }
  assert.equal(raw.isClosed, false);
  raw.close();
  await cluster.stop();
});
