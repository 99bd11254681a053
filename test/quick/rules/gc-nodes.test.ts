/** The rules of tombstone GC in which the rows, hints and messages of a node take part. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { canExpireWithout } from "#src/core/node/row-stores.ts";
import { hint, readRepair, write } from "#src/core/protocol/messages.ts";
import { COLLECTION_MS, GcNodes, type Hold } from "../../support/scenarios/gc-nodes.ts";
import { mutation, puts, QUERY } from "../../support/scenarios/large-collection.ts";
import { bytesOf, KEY, SmallCluster } from "../../support/scenarios/small-cluster.ts";

const PUT = { operation: "put", value: bytesOf("v") } as const;

function holdGc(nodes: GcNodes, kind: string, to: string): Hold {
  return nodes.hold((each) => {
    const { message } = each;
    return each.to === to && message.kind === "tombstone-gc" && message.payload.kind === kind;
  });
}

/** Puts and deletes `KEY`, and returns the record of the put. */
function deletedRecord(nodes: GcNodes): Uint8Array {
  nodes.do("a", PUT);
  const record = encodeRecord(nodes.cluster.at("a").record());
  nodes.do("a", { operation: "delete" });
  return record;
}

function sendHint({ cluster }: GcNodes, to: string, gcEpoch: number, record: Uint8Array): void {
  cluster.receive("a", to, hint(1, 1, gcEpoch, 1_000, nodeId("c"), KEY, record));
}

test("rule G1: a replica that has a value which the delete has not seen blocks the tombstone", () => {
  const nodes = new GcNodes();
  nodes.putAndDelete();
  const other = new SmallCluster();
  other.put("b", "unseen");
  nodes.cluster.receive("b", "c", readRepair(1, 0, KEY, encodeRecord(other.at("b").record())));
  nodes.runFor(2 * COLLECTION_MS);
  assert.equal(nodes.holders(), "abc");
});

for (const content of ["the deleted value", "the tombstone", "an unseen value"]) {
  test(`rule G2: a hint with ${content} blocks the tombstone`, () => {
    for (const holder of ["b", "x"]) {
      const nodes = new GcNodes();
      let record = deletedRecord(nodes);
      const other = new SmallCluster();
      other.put("b", "unseen");
      if (content === "the tombstone") record = encodeRecord(nodes.cluster.at("a").record());
      if (content === "an unseen value") record = encodeRecord(other.at("b").record());
      const delivery = nodes.hold(({ message }) => message.kind === "stream");
      sendHint(nodes, holder, 0, record);
      nodes.runFor(2 * COLLECTION_MS);
      assert.equal(nodes.holders(), "abc");
      delivery.release();
      if (content !== "an unseen value") assert.ok(nodes.collects(KEY, 4 * COLLECTION_MS));
    }
  });
}

test("rule G3: a hint that arrives during a round blocks the tombstone", () => {
  const nodes = new GcNodes();
  const record = deletedRecord(nodes);
  nodes.runUntil(() => nodes.gcEpochOf("x") === 1, COLLECTION_MS);
  nodes.hold(({ message }) => message.kind === "stream");
  sendHint(nodes, "x", 0, record);
  assert.ok(!nodes.collects());
});

test("rule G3: a write to one replica during a round blocks the tombstone on all of them", () => {
  const nodes = new GcNodes();
  nodes.putAndDelete();
  nodes.runUntil(() => nodes.gcEpochOf("c") === 1, COLLECTION_MS);
  nodes.hold(({ message }) => ["write", "hint", "stream"].includes(message.kind));
  nodes.cluster.submit("c", { ...PUT, w: 1 });
  nodes.runFor(COLLECTION_MS);
  assert.equal(nodes.holders(), "abc");
});

test("rule G10: a write, hint or read repair from before the collection stores nothing", () => {
  const nodes = new GcNodes();
  const { cluster } = nodes;
  const record = deletedRecord(nodes);
  assert.ok(nodes.collects());
  cluster.receive("a", "b", write(1, 1, 0, 1_000, KEY, record));
  cluster.receive("a", "c", readRepair(1, 0, KEY, record));
  sendHint(nodes, "x", 0, record);
  nodes.runFor(COLLECTION_MS);
  assert.deepEqual([nodes.holders(), cluster.at("x").eventsOf("hint-stored")], ["", []]);
});

test("rule G10: a delayed block of a delivered hint stores nothing after the collection", () => {
  const nodes = new GcNodes();
  const blocks = nodes.hold(({ message }) => {
    return message.kind === "stream" && message.payload.kind === "stream-block";
  });
  sendHint(nodes, "x", 0, deletedRecord(nodes));
  assert.ok(nodes.runUntil(() => blocks.held.length > 0, COLLECTION_MS));
  const [block] = blocks.held;
  // The epochs pass while the receiver still waits for this block.
  const notice = { kind: "gc-epoch-notice", gcEpoch: 2 } as const;
  nodes.cluster.receive("a", "c", { kind: "tombstone-gc", payload: notice });
  nodes.cluster.receive(block!.from, block!.to, block!.message);
  nodes.runFor(100);
  assert.deepEqual(nodes.cluster.at("x").eventsOf("hint-delivered"), []);
});

test("rule G10: the write, hint and read repair of a request carry the epoch in which it started", () => {
  const nodes = new GcNodes();
  const { cluster } = nodes;
  const sent = nodes.hold(({ message }) => "gcEpoch" in message);
  const reads = nodes.hold(({ message }) => message.kind === "read-response");
  cluster.submit("a", PUT);
  cluster.submit("a", { operation: "get", r: "all" });
  nodes.settle();
  const notice = { kind: "gc-epoch-notice", gcEpoch: 1 } as const;
  cluster.receive("b", "a", { kind: "tombstone-gc", payload: notice });
  nodes.runFor(500);
  reads.release();
  const stamps = sent.held.map(({ message }) => {
    return "gcEpoch" in message && `${message.kind} ${message.gcEpoch}`;
  });
  assert.deepEqual(new Set(stamps), new Set(["write 0", "hint 0", "read-repair 0"]));
});

for (const [kind, stale] of [
  ["collection-push", "c"],
  ["collection-rows", "a"],
] as const) {
  test(`rule G10: a ${kind} message of an expired epoch changes no row of a large collection`, () => {
    for (const gcEpoch of [1, 2]) {
      const nodes = new GcNodes("gc", { others: 0, config: {} });
      const { cluster } = nodes;
      const others = ["a", "b", "c"].filter((name) => name !== stale);
      nodes.do("a", mutation(puts(0, 600)));
      for (const other of others) cluster.disconnect(stale, other);
      nodes.do(others[0]!, mutation(puts(600, 610)));
      for (const other of others) cluster.connect(stale, other);
      const late = nodes.hold(({ message }) => {
        return message.kind === "collection" && message.payload.kind === kind;
      });
      cluster.submit("a", { ...QUERY, r: "all" });
      assert.ok(nodes.runUntil(() => late.held.length > 0, 100));
      const { layout, deps } = cluster.at(stale).node.subsystems;
      const rows = (): unknown => deps.rows.scan(layout.partitioner.of(KEY), undefined, 1_000);
      const before = rows();
      const payload = { kind: "gc-epoch-notice", gcEpoch } as const;
      cluster.receive("b", stale, { kind: "tombstone-gc", payload });
      for (const { from, to, message } of late.held) cluster.receive(from, to, message);
      assert.equal(isDeepStrictEqual(rows(), before), gcEpoch === 2);
    }
  });
}

test("rule G15: a late request to collect removes neither a newer value nor a newer tombstone", () => {
  for (const isDeleted of [false, true]) {
    const nodes = new GcNodes();
    nodes.putAndDelete();
    const collect = holdGc(nodes, "gc-collect", "c");
    assert.ok(nodes.runUntil(() => collect.held.length > 0, COLLECTION_MS));
    if (isDeleted) nodes.putAndDelete();
    else nodes.do("a", PUT);
    collect.release();
    assert.equal(nodes.holders(), "abc");
  }
});

test("rule L35: a confirmed tombstone stays if the log has got a delta of its key since", (t) => {
  const nodes = new GcNodes();
  nodes.putAndDelete();
  const collect = holdGc(nodes, "gc-collect", "b");
  assert.ok(nodes.runUntil(() => collect.held.length > 0, COLLECTION_MS));
  t.mock.method(nodes.cluster.at("b").node.subsystems.logs, "holds", () => true);
  collect.release();
  assert.equal(nodes.holders(), "b");
});

test("rule G15: an unreadable row is removed only if no write has followed its confirmation", () => {
  for (const isWritten of [false, true]) {
    const nodes = new GcNodes();
    const c = nodes.cluster.at("c");
    nodes.putAndDelete();
    const collect = holdGc(nodes, "gc-collect", "c");
    assert.ok(nodes.runUntil(() => collect.held.length > 0, COLLECTION_MS));
    if (isWritten) nodes.do("a", PUT);
    c.damage(KEY);
    collect.release();
    assert.equal(c.isDamaged(KEY), isWritten);
  }
});

test("rule G16: expiry goes on without too few members to be a write quorum or half of the owners", () => {
  const canExpire = (options: ConstructorParameters<typeof SmallCluster>[0], absent: string) => {
    const { subsystems } = new SmallCluster(options).at("a").node;
    return canExpireWithout(subsystems, KEY, absent.split("").map(nodeId));
  };
  assert.deepEqual(
    ["", "c", "bc"].map((absent) => canExpire({}, absent)),
    [true, true, false],
  );
  assert.ok(!canExpire({ config: { w: 1 } }, "c"));
  assert.ok(!canExpire({ owners: 4, config: { w: "all" } }, "cd"));
});
