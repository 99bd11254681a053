import assert from "node:assert/strict";
import { test } from "node:test";
import { layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { contextOf, createEntry } from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { CausalRecord, REGISTER, deleteDelta } from "#src/core/model/causality/record.ts";
import { registerPayload } from "#src/core/model/causality/register.ts";
import { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import type { Message } from "#src/core/node/messages.ts";
import { NO_BALLOT } from "#src/core/protocol/ballot.ts";
import { GOODBYE, hello, read, readRepair, write } from "#src/core/protocol/messages.ts";
import { SIBLINGS_MAX } from "#src/core/protocol/outcomes.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

const ABSENT = { high: 0, low: 0 };

test("node: a write rejected for a stale epoch continues once the coordinator has the new layout", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "v");
  cluster.receive("c", "b", layoutResponse(cluster.layout(2, ["a", "b", "c"], 3)));
  cluster.complete();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("w"), w: 3 });
  cluster.deliver({ kind: "write" });
  assert.equal(cluster.waiting({ kind: "rejected", from: "b" }).length, 1);
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  for (const name of ["a", "b", "c"]) assert.equal(cluster.at(name).node.layout.epoch, 2, name);
  assert.deepEqual(valuesOf(cluster.get("c")), ["w"]);
  cluster.finish();
});

test("node: a put completes its second commit while its bucket closes for a move", () => {
  const cluster = new SmallCluster();
  cluster.putWithoutA("missed");
  const id = cluster.submit("a", { operation: "put", value: bytesOf("new"), w: "all" });
  const catalogue = Catalogue.EMPTY.withPlacement("default", {
    move: {
      partition: 5,
      group: "main",
      newKind: undefined,
      ifEmpty: false,
      stage: "closed",
      startedAt: 2,
      stageAt: 2,
    },
  });
  const { data } = cluster.layout(2, ["a", "b", "c"], 3);
  cluster.receive("c", "a", layoutResponse(new Layout({ ...data, catalogue })));
  cluster.complete();
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  assert.deepEqual(cluster.at("b").values(), ["new"]);
  assert.equal(kindOrCode(cluster.put("a", "later")), "OVERLOADED");
});

test("node: a get fails if a merged row has more siblings than a response can hold", () => {
  const cluster = new SmallCluster();
  const actor = { high: 1, low: 1, epoch: 1 };
  const dots = Array.from({ length: SIBLINGS_MAX + 1 }, (_, index) => {
    const payload = registerPayload({ ms: 0, tick: 0 }, bytesOf(`${index}`));
    return { ...actor, n: index + 1, kind: REGISTER, path: "", payload };
  });
  const record = encodeRecord(new CausalRecord(contextOf(dots), dots));
  cluster.receive("b", "a", readRepair(1, 0, KEY, record));
  const id = cluster.submit("a", { operation: "get" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "VALUE_TOO_LARGE");
});

test("node: a replica with an older layout buffers a write until it has the new layout", () => {
  const cluster = new SmallCluster();
  cluster.receive("c", "a", layoutResponse(cluster.layout(2, ["a", "b", "c"], 3)));
  cluster.complete();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("w"), w: 3 });
  cluster.deliver({ kind: "write" });
  assert.equal(cluster.waiting({ kind: "rejected" }).length, 0);
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  assert.equal(cluster.at("b").node.layout.epoch, 2);
  cluster.finish();
});

test("node: requests the layout when a hello announces a newer epoch", () => {
  const cluster = new SmallCluster();
  cluster.receive("c", "a", layoutResponse(cluster.layout(7, ["b", "c", "a"], 3)));
  cluster.complete();
  cluster.connect("a", "b");
  cluster.run();
  assert.deepEqual(
    ["a", "b", "c"].map((name) => cluster.at(name).node.layout.epoch),
    [7, 7, 1],
  );
  assert.deepEqual(cluster.at("b").eventsOf("layout-adopted"), [
    { kind: "layout-adopted", epoch: 7 },
  ]);
});

test("node: requests the layout when a rejected vote or anti-entropy round reveals a newer epoch", () => {
  // No member resends a layout to the leading voter, and an idle node gets no other messages.
  const vote = { id: 1, epoch: 7, ballot: NO_BALLOT, promise: NO_BALLOT };
  const rejections: readonly Message[] = [
    { kind: "rebalance", payload: { kind: "vote-rejected", reason: "stale-epoch", ...vote } },
    {
      kind: "anti-entropy",
      payload: { kind: "round-rejected", reason: "stale-epoch", id: 1, epoch: 7 },
    },
  ];
  for (const rejection of rejections) {
    const cluster = new SmallCluster();
    cluster.receive("c", "b", layoutResponse(cluster.layout(7, ["a", "b", "c"], 3)));
    cluster.complete();
    cluster.drop();
    cluster.receive("b", "a", rejection);
    cluster.run();
    assert.equal(cluster.at("a").node.layout.epoch, 7, rejection.kind);
  }
});

test("rule G11: a new disk does not store a write from before the GC epoch of its peers", () => {
  const cluster = new SmallCluster();
  cluster.submit("a", { operation: "put", value: bytesOf("deleted and collected since") });
  const late = cluster.drop({ to: "c" });
  assert.ok(late.length > 0);
  const deliverLate = (): void => {
    for (const { message } of late) cluster.receive("a", "c", message);
    assert.deepEqual(cluster.at("c").values(), []);
  };
  // Node c is in GC epoch 0, like any new disk, and cannot judge the write before the hello.
  cluster.disconnect("a", "c");
  deliverLate();
  cluster.receive("a", "c", hello(1, 1, 5));
  deliverLate();
});

test("node: does not adopt a layout with an older or equal epoch, or from another cluster", () => {
  const cluster = new SmallCluster();
  const current = cluster.layout(5, ["a", "b", "c"], 3);
  cluster.receive("b", "a", layoutResponse(current));
  cluster.complete();
  for (const epoch of [4, 5]) {
    cluster.receive("b", "a", layoutResponse(cluster.layout(epoch, ["c", "b", "a"], 2)));
    cluster.complete();
  }
  const foreign = cluster.layout(9, ["a", "b", "c"], 3, "other");
  cluster.receive("b", "a", layoutResponse(foreign));
  cluster.complete();
  assert.equal(cluster.at("a").node.layout, current);
});

test("node: rejects replica reads and writes for partitions that it does not own", () => {
  const cluster = new SmallCluster({ others: 1 });
  const delta = encodeRecord(deleteDelta([createEntry({ high: 1, low: 1, epoch: 1 }, 1)]));
  for (const message of [read(1, 1, 100, KEY, ABSENT), write(2, 1, 0, 100, KEY, delta)]) {
    cluster.receive("a", "x", message);
  }
  const answers = cluster.drop({ from: "x" }).map(({ message }) => message);
  assert.deepEqual(
    answers.map((message) => message.kind === "rejected" && message.reason),
    ["not-owner", "not-owner"],
  );
  cluster.receive("a", "x", readRepair(1, 0, KEY, delta));
  assert.deepEqual(
    cluster
      .at("x")
      .eventsOf("message-dropped")
      .map(({ reason }) => reason),
    ["not-owner"],
  );
  assert.equal(cluster.at("x").record().context.length, 0);
});

test("node: drops expired and invalid messages and emits an event for each", () => {
  const cluster = new SmallCluster();
  const delta = encodeRecord(deleteDelta([createEntry({ high: 1, low: 1, epoch: 1 }, 1)]));
  const table: readonly [Message, string][] = [
    [read(1, 1, 0, KEY, ABSENT), "expired"],
    [write(1, 1, 0, 0, KEY, delta), "expired"],
    [write(1, 1, 0, 9, KEY, Uint8Array.of(1, 2, 3)), "malformed"],
    [write(1, 1, 0, 9, KEY, new Uint8Array(0)), "malformed"],
    [readRepair(1, 0, KEY, Uint8Array.of(9)), "malformed"],
    [{ kind: "write-ack", id: 5 }, "unknown-id"],
    [{ kind: "digest-match", id: 5 }, "unknown-id"],
    [{ kind: "read-response", id: 5, record: delta, hasChunks: false }, "unknown-id"],
    [{ kind: "rejected", id: 5, reason: "full", epoch: 1 }, "unknown-id"],
    [hello(0, 1, 0), "old-generation"],
  ];
  for (const [message, reason] of table) {
    cluster.receive("b", "a", message);
    assert.equal(cluster.at("a").eventsOf("message-dropped").at(-1)?.reason, reason, message.kind);
  }
  assert.equal(cluster.at("a").eventsOf("message-dropped").length, table.length);
  assert.equal(cluster.at("a").record().context.length, 0);
});

test("node: ignores a response whose kind does not match the request", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "v");
  const id = cluster.submit("a", { operation: "get", r: 3 });
  const sent = cluster.drop({ kind: "read" });
  const [first] = sent;
  assert.ok(first?.message.kind === "read");
  cluster.receive("b", "a", { kind: "write-ack", id: first.message.id });
  cluster.receive("c", "a", {
    kind: "forward-response",
    id: first.message.id,
    outcome: cluster.get("b"),
  });
  assert.ok(!cluster.replies.has(id));
  cluster.transit.push(...sent);
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["v"]);
  cluster.finish();
});

test("node: uses a peer again after it reconnects", () => {
  const cluster = new SmallCluster();
  for (const other of ["b", "c"]) cluster.disconnect("a", other);
  assert.equal(kindOrCode(cluster.put("a", "v")), "QUORUM_NOT_MET");
  cluster.connect("a", "c");
  assert.equal(kindOrCode(cluster.put("a", "v")), "stored");
  assert.deepEqual(valuesOf(cluster.get("c")), ["v"]);
  const { events } = cluster.at("a");
  const peerEvents = events.flatMap((event) =>
    event.kind === "peer-connected" || event.kind === "peer-lost"
      ? [`${event.kind} ${event.peer}`]
      : [],
  );
  assert.deepEqual(peerEvents, [
    "peer-connected b",
    "peer-connected c",
    "peer-lost b",
    "peer-lost c",
    "peer-connected c",
  ]);
  cluster.finish();
});

test("node: request IDs start at a random number", () => {
  const numbers = ["a", "b", "c"].map((at) => {
    const cluster = new SmallCluster();
    cluster.submit(at, { operation: "put" });
    const { message } = cluster.waiting({ kind: "write" })[0]!;
    assert.ok(message.kind === "write");
    return message.id;
  });
  assert.equal(new Set(numbers).size, 3);
  assert.ok(numbers.every((id) => Number.isSafeInteger(id) && id < 2 ** 48 + 10));
});

test("node: tolerates a duplicate goodbye and one from an unknown node", () => {
  const cluster = new SmallCluster();
  cluster.receive("nobody", "a", GOODBYE);
  cluster.receive("b", "a", GOODBYE);
  cluster.receive("b", "a", GOODBYE);
  assert.equal(kindOrCode(cluster.put("a", "v")), "stored", "c is still connected");
  cluster.finish();
});
