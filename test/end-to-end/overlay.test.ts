/**
 * Tests the overlay store's guarantees and its handling of untrusted input. All nodes run in this
 * process and use real sockets.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  GrammeError,
  openOverlay,
  text,
  type OverlayEvent,
  type OverlayOptions,
  type OverlayStore,
} from "gramme";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { FRAME_KIND, beginFrame, endFrame } from "#src/core/wire/frame.ts";
import { decodeRejection } from "#src/core/wire/rejection.ts";
import { fileEngine } from "../../examples/file-engine.ts";
import { until } from "../support/local-cluster.ts";
import { at, freePorts } from "../support/ports.ts";
import { RawConnection } from "../support/raw-connection.ts";

const OVERLAY = { clusterId: "overlay.open" };

async function openNodes(
  context: TestContext,
  count: number,
  options: OverlayOptions = {},
): Promise<readonly OverlayStore[]> {
  const nodes: OverlayStore[] = [];
  context.after(() => Promise.all(nodes.map((node) => node.close())));
  for (let index = 0; index < count; index++) {
    const seeds = nodes.slice(0, 1).map((node) => node.status().address);
    nodes.push(await openOverlay({ listen: at(0), seeds, ...options }));
  }
  return nodes;
}

test("overlay: every node and client reads the writes of the others", async (context) => {
  const nodes = await openNodes(context, 8);
  const [first, second, third] = nodes as [OverlayStore, OverlayStore, OverlayStore];
  await using client = await openOverlay({ seeds: [first.status().address] });
  const { receipt } = await second.put("motto", { text: "all nodes will do" });
  assert.ok(receipt.needed === 2 && receipt.stored >= 2);
  for (const store of [...nodes, client]) {
    assert.deepEqual(await store.get("motto"), { text: "all nodes will do" });
  }
  await client.update("count", () => 1);
  assert.equal(await third.get("count"), 1);
  assert.equal(await third.delete("motto"), true);
  assert.equal(await client.delete("motto"), false);
  assert.equal(await client.get("motto"), undefined);
  assert.equal(client.status().records, 0);
  assert.ok(
    nodes.every((node) => node.status().contacts <= 7),
    "the client is not a contact of any node",
  );
});

test("overlay: siblings remain until a write's context covers them", async (context) => {
  const nodes = await openNodes(context, 5);
  const carts = nodes.map((node) => node.bucket("carts", text, { mode: "siblings" }));
  await carts[0]!.put("alice", "book");
  const { context: seenByOne } = await carts[1]!.put("alice", "pen");
  const both = await carts[2]!.getSiblings("alice");
  assert.deepEqual(both.values.toSorted(), ["book", "pen"]);
  await carts[1]!.put("alice", "ink", { context: seenByOne });
  assert.deepEqual((await carts[3]!.getSiblings("alice")).values.toSorted(), ["book", "ink"]);
  const { context: seen } = await carts[3]!.getSiblings("alice");
  await carts[4]!.put("alice", "all of it", { context: seen });
  assert.deepEqual((await carts[0]!.getSiblings("alice")).values, ["all of it"]);
  await assert.rejects(
    carts[0]!.put("bob", "x", { context: seen }),
    /^GrammeError: CONTEXT_INVALID/,
  );
});

test("overlay: unsupported or unsatisfiable requests are rejected with a reason", async (context) => {
  const [only] = (await openNodes(context, 1)) as [OverlayStore];
  const rejected: readonly [string, () => Promise<unknown>, RegExp][] = [
    ["QUORUM_NOT_MET", () => only.put("k", 1), /needed 2, got 1/],
    ["QUORUM_NOT_MET", () => only.get("k"), /needed 2, got 1/],
    ["INVALID_REQUEST", () => only.get("k", { r: 4 }), /requested 4 replicas, .* has only 3/],
    ["INVALID_REQUEST", () => only.get("k", { session: true }), /session requires a cluster/],
    ["INVALID_REQUEST", () => only.put("k", 1, { ttlMs: 5 }), /ttlMs requires a cluster/],
    ["INVALID_REQUEST", () => only.put("k", 1, { pw: 1 }), /pw require a cluster/],
    ["INVALID_REQUEST", () => only.memberSet("k").members(), /sets and maps require a cluster/],
    ["INVALID_REQUEST", () => only.counter("k").add(), /counters, sets and maps require/],
    [
      "VALUE_TOO_LARGE",
      () => only.put("k", "x".repeat(65_536), { w: 1 }),
      /has 655.* the limit is 65536/,
    ],
  ];
  for (const [code, call, message] of rejected) {
    await assert.rejects(call(), (error) => {
      assert.ok(GrammeError.is(error), String(error));
      assert.equal(error.code, code);
      assert.match(error.message, message);
      return true;
    });
  }
  assert.equal(await only.get("k", { r: 1 }), undefined, "nothing was written");
  await only.put("k", 1, { w: 1 });
  assert.equal(await only.get("k", { r: 1 }), 1);
});

test("overlay: a closing node hands off its records", async (context) => {
  const nodes = await openNodes(context, 9);
  const keys = Array.from({ length: 100 }, (_, index) => `key ${index}`);
  await Promise.all(keys.map((key, index) => nodes[index % 9]!.put(key, index)));
  for (const node of nodes.slice(0, 6)) await node.close();
  for (const [index, key] of keys.entries()) assert.equal(await nodes[8]!.get(key), index, key);
});

test("overlay: a node keeps its records in a custom engine", async (context) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-overlay-"));
  context.after(() => rmSync(dataDir, { recursive: true }));
  const options = { listen: at(0), dataDir, storage: { engine: fileEngine } };
  await using first = await openOverlay(options);
  await first.put("key", "value", { w: 1 });
  await first.close();
  await using second = await openOverlay(options);
  assert.equal(second.status().storage?.engine, `custom-${fileEngine.name}`);
  assert.equal(await second.get("key", { r: 1 }), "value");
});

test("overlay: an unreachable address does not become a contact", async (context) => {
  const [first] = (await openNodes(context, 1)) as [OverlayStore];
  const [silent] = await freePorts(1);
  const { address, id } = first.status();
  const met: OverlayEvent[] = [];
  const onEvent = (event: OverlayEvent): unknown =>
    event.kind === "contact-added" && met.push(event);
  await using second = await openOverlay({ listen: at(0), seeds: [at(silent!), address], onEvent });
  assert.deepEqual(met, [{ kind: "contact-added", node: id }]);
  assert.equal(second.status().contacts, 1);
});

test("overlay: nodes of another overlay and cluster clients are rejected", async (context) => {
  const [node] = (await openNodes(context, 1)) as [OverlayStore];
  const { address } = node.status();
  const rejections: string[] = [];
  const onEvent = (event: OverlayEvent): void => {
    if (event.kind === "connection-rejected") rejections.push(event.code);
  };
  await using other = await openOverlay({
    name: "other",
    listen: at(0),
    seeds: [address],
    onEvent,
  });
  assert.equal(other.status().contacts, 0);
  assert.ok(rejections.includes("WRONG_CLUSTER"));
  const client = new RawConnection(address);
  client.sendHandshake({ clusterId: "" });
  await until("the client is rejected", () => client.isClosed);
  const { kind, body } = client.frames.at(-1)!;
  assert.equal(kind, FRAME_KIND.rejection);
  assert.match(
    decodeRejection(body, 0, body.length)!.message,
    /belongs to overlay\.open, not to a cluster/,
  );
});

test("overlay: a connection over the limit is rejected with BUSY", async (context) => {
  const [node] = (await openNodes(context, 1)) as [OverlayStore];
  const { address } = node.status();
  const crowd = Array.from({ length: 513 }, () => new RawConnection(address));
  context.after(() => crowd.forEach((connection) => connection.close()));
  for (const connection of crowd) connection.sendHandshake(OVERLAY);
  await until("one connection is rejected", () => crowd.some(({ isClosed }) => isClosed));
  const rejected = crowd.filter(({ isClosed }) => isClosed);
  assert.equal(rejected.length, 1);
  const { body } = rejected[0]!.frames.at(-1)!;
  assert.equal(decodeRejection(body, 0, body.length)?.code, "BUSY");
});

test("overlay: malformed input closes only its connection", async (context) => {
  const [node] = (await openNodes(context, 2)) as [OverlayStore];
  const { address } = node.status();
  const payload = (body: readonly number[]) => (connection: RawConnection) =>
    connection.send((writer) => {
      const frame = beginFrame(writer, FRAME_KIND.overlayMessage);
      writer.raw(Uint8Array.from(body));
      endFrame(writer, frame);
    });
  const noises: readonly ((connection: RawConnection) => void)[] = [
    (connection) => connection.write(Uint8Array.of(0x7f, 0xff, 0xff, 0xff, 46)),
    (connection) => connection.write(Uint8Array.of(0, 0, 0, 0)),
    (connection) => connection.write(Uint8Array.of(0, 0, 0, 1, FRAME_KIND.layoutRequest)),
    payload([]),
    payload([99, 0, 0, 0, 1, 1, 0x61, 0]),
    // A client must not advertise an address.
    payload([1, 0, 0, 0, 1, 1, 0x61, 3, 0x62, 0x3a, 0x31]),
  ];
  const asNode = { role: "node", nodeId: nodeId("outsider"), address: "nowhere:1" } as const;
  for (const [index, sendInput] of noises.entries()) {
    for (const handshake of index < 5 ? [OVERLAY, { ...OVERLAY, ...asNode }] : [OVERLAY]) {
      const connection = new RawConnection(address);
      connection.sendHandshake(handshake);
      await until("the node sends its handshake", () => connection.frames.length > 0);
      sendInput(connection);
      await until(`input ${index} closes the connection`, () => connection.isClosed);
    }
  }
  await node.put("k", 1);
  assert.equal(await node.get("k"), 1);
  assert.equal(node.status().contacts, 1);
});
