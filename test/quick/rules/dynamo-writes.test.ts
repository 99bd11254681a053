/** The safety rules of Dynamo's writes, and the handling of failures that they rest on. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createEntry, EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { EpochLease } from "#src/core/model/causality/epoch-lease.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { deleteDelta } from "#src/core/model/causality/record.ts";
import { openContext, sealContext } from "#src/core/model/causality/sealed-context.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { DRAINING, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { hello } from "#src/core/protocol/messages.ts";
import { DynamoCluster, STRICT } from "../../support/scenarios/dynamo-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";
import { KEY, kindOrCode, SECRET, valuesOf } from "../../support/scenarios/small-cluster.ts";

const [ONE, TWO] = [tupleKeyOf("default", ["ada", 1]), tupleKeyOf("default", ["ada", 2])];
const BOTH = [ONE, TWO].map((key): [typeof key, string] => [key, "5"]);
/** So many members make a set a large collection. */
const MANY = Array.from({ length: 100 }, (_, at) => at).join(" ");

/** Returns a context with a dot of node a that no row has. Its merge needs a new actor epoch. */
function unknownDotOfA(key: typeof KEY): Uint8Array {
  const actor = { high: "a".charCodeAt(0), low: -1, epoch: 99 };
  return sealContext(SECRET, key, [createEntry(actor, 1)]);
}

function withEpochs(count: number): DynamoCluster {
  const epochs = (name: string): EpochLease =>
    new EpochLease({ next: 1, end: name === "a" ? 1 + count : 50, bootFloor: 0 });
  return new DynamoCluster({ epochs });
}

test("rule D4: a commit that the local replica refuses is sent only if it has no new dot", () => {
  const cluster = withEpochs(1);
  const mixed = cluster.startBatch("a", [
    [ONE, "x"],
    [TWO, unknownDotOfA(TWO)],
  ]);
  assert.deepEqual(cluster.runWithout({ kind: "write" }), []);
  assert.equal(cluster.stateOf(mixed), "OVERLOADED");
  const removal = cluster.submit("a", { operation: "delete", context: unknownDotOfA(KEY) });
  cluster.complete();
  cluster.acceptWrites("b");
  assert.equal(cluster.stateOf(removal), "open", "the local row does not count");
  cluster.disconnect("a", "c");
  assert.equal(cluster.stateOf(removal), "OUTCOME_UNKNOWN");
});

test("rule D5: a put keeps the values that its context does not cover", () => {
  const cluster = new DynamoCluster();
  const { context } = cluster.put("a", "seen");
  cluster.put("a", "unseen");
  cluster.put("a", "new", { context });
  assert.deepEqual(cluster.at("b").values(), ["new", "unseen"]);
  const siblings = new DynamoCluster({ bucket: { conflicts: "siblings" } });
  for (const text of ["one", "two"]) siblings.put("a", text);
  assert.deepEqual(siblings.at("b").values(), ["two", "one"]);
});

test("rule D6: a late write neither removes a concurrent value nor returns after a later one", () => {
  const cluster = new DynamoCluster();
  cluster.startPut("a", "first", { w: 1 });
  const late = cluster.runWithout({ to: "b" }, { to: "c" });
  cluster.putOn("ab", "second");
  cluster.putOn("c", "concurrent");
  cluster.release(late);
  assert.deepEqual(cluster.at("b").values(), ["second"]);
  assert.deepEqual(cluster.at("c").values().toSorted(), ["concurrent", "first"]);
});

test("rule D7: a replica acknowledges each copy of a write only when its disk has completed it", () => {
  const cluster = new DynamoCluster();
  cluster.startPut("a", "x");
  const [write] = cluster.drop({ to: "b" });
  for (let copy = 0; copy < 2; copy++) cluster.receive("a", "b", write!.message);
  assert.equal(cluster.receivers({ from: "b" }), "");
  cluster.at("b").complete();
  assert.equal(cluster.receivers({ kind: "write-ack", from: "b" }), "aa");
});

test("rule D8: a replica that cannot merge one row of a batch rejects all of them", () => {
  const cluster = new DynamoCluster();
  cluster.at("c").damage(TWO);
  const id = cluster.startBatch("a", BOTH);
  const rejections = cluster.runWithout({ kind: "rejected" });
  assert.deepEqual([cluster.stateOf(id), rejections.map(({ from }) => from)], ["result", ["c"]]);
  assert.deepEqual([cluster.holdersOf("5", ONE), cluster.holdersOf("5", TWO)], ["ab", "ab"]);
});

test("replica: a write or a hint with rows of two partitions is dropped", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.isolate("c");
  cluster.startBatch("a", BOTH);
  for (const { to, message } of cluster.runWithout({ kind: "write" }, { kind: "hint" })) {
    assert.ok(message.kind === "write" || message.kind === "hint");
    const more = [...message.more, { key: KEY, delta: message.delta }];
    cluster.receive("a", to, { ...message, more });
  }
  cluster.run();
  assert.deepEqual([cluster.holdersOf("5", ONE), cluster.hints(ONE)], ["a", []]);
});

test("rule D10: a node in a later epoch stores and answers nothing of an earlier one", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.putOn("a", "old");
  cluster.startGet("a");
  const messages = cluster.runWithout({ kind: "read-repair" });
  cluster.isolate("c");
  cluster.startPut("a", "new");
  cluster.startGet("a", { r: 3 });
  messages.push(...cluster.drop());
  const kinds = messages.map(({ message }) => message.kind).toSorted();
  assert.deepEqual(kinds, ["hint", "hint-read", "read", "read-repair", "write"]);
  cluster.adopt(cluster.ownedBy(2, "abc"), "bx");
  cluster.drop();
  for (const { to, message } of messages) cluster.receive("a", to === "c" ? "b" : to, message);
  cluster.complete();
  const reasons = cluster.drop().map(({ message }) => "reason" in message && message.reason);
  assert.deepEqual(reasons, Array(4).fill("stale-epoch"));
  assert.deepEqual([cluster.at("b").values(), cluster.hints()], [[], []]);
});

test("rule D10: a node in an earlier epoch serves a message only once it has the layout", () => {
  const cluster = new DynamoCluster({ others: 1 });
  const layout = cluster.ownedBy(2, "abc");
  cluster.adopt(layout, "a");
  cluster.isolate("c");
  const ids = [cluster.startPut("a", "new", { w: 3 }), cluster.startGet("a", { r: 3 })];
  const responses = cluster.runWithout({ to: "a" }).map(({ message }) => message.kind);
  assert.deepEqual(responses, ["layout-request", "layout-request"]);
  assert.deepEqual([cluster.holdersOf("new"), cluster.hints()], ["a", []]);
  cluster.adopt(layout, "bx");
  cluster.run();
  assert.deepEqual(
    ids.map((id) => cluster.stateOf(id)),
    ["stored", "found"],
  );
});

test("replica: a write, a hint or a repair of an expired GC epoch is not stored", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.putOn("a", "old");
  cluster.startGet("a");
  const messages = cluster.runWithout({ kind: "read-repair" });
  cluster.isolate("c");
  cluster.startPut("a", "new");
  messages.push(...cluster.drop());
  for (const name of "bx") cluster.receive("a", name, hello(1, 1, 5));
  cluster.release(messages);
  assert.deepEqual([messages.length, cluster.at("b").values()], [3, []]);
  assert.deepEqual(cluster.at("x").eventsOf("hint-stored"), []);
});

test("replica: a repair says whether it has merged its record, and is no transfer", (t) => {
  const { replicaHandler, replica, layout } = withEpochs(0).at("a").node.subsystems;
  const { mock } = t.mock.method(replica, "repair");
  const results = ["a", "b"].map((name) => {
    const entry = createEntry({ high: name.charCodeAt(0), low: -1, epoch: 9 }, 1);
    return replicaHandler.repair(
      layout.partitioner.of(KEY),
      KEY,
      encodeRecord(deleteDelta([entry])),
    );
  });
  assert.deepEqual([results, mock.calls[1]!.arguments[2]], [["rejected", "merged"], false]);
});

test("rule D12: a replica reports its context if it keeps other data beside a new value", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "missed");
  const { context } = cluster.at("b").record();
  cluster.startPut("a", "new");
  const acks = cluster.runWithout({ to: "a" }).map(({ message }) => message);
  assert.deepEqual(
    acks.map((ack) => (ack.kind === "conflict-ack" ? ack.seen : ack.kind)),
    [context, "write-ack"],
  );
});

test("rule D12: a replica that is refilling reports a conflict, but only in a strict bucket", () => {
  for (const quorums of ["strict", "sloppy"] as const) {
    const cluster = new DynamoCluster({ bucket: { quorums } });
    cluster.setRefilling("b");
    cluster.startPut("a", "new");
    const [ack] = cluster.runWithout({ from: "b" }).map(({ message }) => message);
    const expected = quorums === "strict" ? EMPTY_CONTEXT : "write-ack";
    assert.deepEqual(ack!.kind === "conflict-ack" ? ack.seen : ack!.kind, expected);
  }
});

test("put: an overwrite removes the chunks that any replica has without their marker", () => {
  for (const coordinator of "bc") {
    const cluster = new DynamoCluster();
    cluster.startCommand("a", `sadd ${MANY}`);
    cluster.runWithout({ kind: "write", to: "c" });
    cluster.isolate("a");
    const { collections, layout, replica } = cluster.at("b").node.subsystems;
    const partition = layout.partitioner.of(KEY);
    replica.erase({ partition, key: KEY });
    assert.ok(collections.hasUnmarkedChunks(partition, KEY));
    assert.equal(kindOrCode(cluster.put(coordinator, "new")), "stored");
    assert.ok(!collections.hasUnmarkedChunks(partition, KEY), coordinator);
  }
});

test("rule D13: a slow replica and its fallback count as one", () => {
  const cluster = new DynamoCluster({ others: 2 });
  const id = cluster.startPut("a", "x", { w: 3 });
  const late = cluster.runWithout({ to: "b" }, { to: "c" });
  cluster.advance(200);
  const toC = cluster.drop({ to: cluster.fallbacks[1]! });
  cluster.release(late.filter(({ to }) => to === "b"));
  assert.deepEqual(cluster.hints(), [`${cluster.fallbacks[0]} for b`]);
  assert.equal(cluster.stateOf(id), "open");
  cluster.release(toC);
  assert.equal(cluster.stateOf(id), "stored");
});

test("rule D14: a strict write counts no fallback, and a sloppy one needs a replica", () => {
  const strict = new DynamoCluster({ others: 2, ...STRICT });
  const id = strict.startPut("a", "x");
  strict.isolate("bc");
  strict.run();
  assert.deepEqual([strict.stateOf(id), strict.hints().length], ["OUTCOME_UNKNOWN", 2]);

  const sloppy = new DynamoCluster({ others: 2 });
  sloppy.isolate("bc");
  sloppy.at("a").isDiskHeld = true;
  const put = sloppy.startPut("a", "x");
  sloppy.run();
  assert.deepEqual([sloppy.stateOf(put), sloppy.hints().length], ["open", 2]);
  sloppy.at("a").complete();
  assert.equal(sloppy.stateOf(put), "stored");
});

test("rule D15: one fallback does not stand in for two replicas", () => {
  const cluster = new DynamoCluster({ others: 1 });
  const id = cluster.startPut("a", "x", { w: 3 });
  cluster.isolate("bc");
  cluster.run();
  assert.deepEqual(cluster.hints(), ["a for c", "x for b"]);
  assert.equal(cluster.stateOf(id), "OUTCOME_UNKNOWN");
  assert.equal(kindOrCode(cluster.put("a", "y", { w: 3 })), "QUORUM_NOT_MET");
});

test("rule D15: a fallback is in the region of its replica", () => {
  const cluster = DynamoCluster.withRegions();
  cluster.isolate("bcx");
  assert.equal(kindOrCode(cluster.put("a", "1", { w: "local-quorum" })), "QUORUM_NOT_MET");
  assert.equal(kindOrCode(cluster.put("a", "2", { w: "quorum" })), "stored");
  assert.deepEqual(cluster.hints(), ["a for b", "a for c"]);
  cluster.isolate("ef");
  assert.equal(kindOrCode(cluster.put("d", "3", { w: "local-quorum" })), "stored");
  assert.ok(cluster.hints().includes("y for e"));
});

test("rule D16: a write to a moving partition needs a quorum of the old and of the new owners", () => {
  for (const stage of [TRANSFERRING, DRAINING] as const) {
    for (const [first, last] of ["cx", "xc"]) {
      const cluster = new DynamoCluster({ others: 1 });
      cluster.adopt(cluster.movingTo(2, "abx", stage));
      cluster.run();
      const id = cluster.startPut("a", "x");
      assert.equal(cluster.receivers({ kind: "write" }), "bcx");
      cluster.complete();
      cluster.acceptWrites(first!);
      assert.equal(cluster.stateOf(id), "open");
      cluster.acceptWrites(last!);
      assert.equal(cluster.stateOf(id), "stored");
      cluster.isolate(`b${last}`);
      assert.equal(kindOrCode(cluster.put("a", "y")), "QUORUM_NOT_MET");
    }
  }
});

test("rule D16: a regional level counts the replicas of each of its regions", () => {
  const cluster = DynamoCluster.withRegions();
  for (const [w, held] of [
    ["local-quorum", "bc"],
    ["each-quorum", "bc"],
    ["each-quorum", "ef"],
  ] as const) {
    const id = cluster.startPut("a", "x", { w });
    const [first, second] = cluster.runWithout({ from: held[0]! }, { from: held[1]! });
    assert.equal(cluster.stateOf(id), "open", `${w} without ${held}`);
    cluster.release([first!]);
    assert.equal(cluster.stateOf(id), "stored");
    cluster.release([second!]);
  }
});

test("rule D17: if hints expire, a write that needs all replicas of a set counts no fallback", () => {
  const cluster = new DynamoCluster({ others: 2, config: { hintExpiryMs: 60_000 } });
  const id = cluster.startPut("a", "x", { w: 3 });
  cluster.isolate("c");
  cluster.run();
  assert.deepEqual([cluster.stateOf(id), cluster.hints()], ["OUTCOME_UNKNOWN", ["a for c"]]);
  assert.equal(kindOrCode(cluster.put("a", "x", { w: 3 })), "QUORUM_NOT_MET");
  cluster.isolate("b");
  assert.equal(kindOrCode(cluster.put("a", "x")), "stored");
  cluster.adopt(cluster.movingTo(2, "abx", TRANSFERRING), "axy");
  assert.equal(kindOrCode(cluster.put("a", "x")), "stored");
  cluster.adopt(cluster.movingTo(3, "ax", TRANSFERRING), "axy");
  assert.equal(kindOrCode(cluster.put("a", "x")), "QUORUM_NOT_MET");
});

test("rule D18: a write waits for W disks, and that of its coordinator counts like any other", () => {
  for (const order of ["abc", "bca"]) {
    const cluster = new DynamoCluster();
    const { context } = cluster.put("a", "old");
    const ids = [{ key: ONE }, { context }].map((options) => cluster.startPut("a", "x", options));
    const states = Array.from(order, (name) => {
      cluster.acceptWrites(name);
      return ids.map((id) => cluster.stateOf(id)).join();
    });
    assert.deepEqual(states, ["open,open", "stored,stored", "stored,stored"]);
    assert.equal(cluster.at("a").node.openRequests, 0);
  }
});

test("rule D19: a write that too few nodes could store fails, and leaves nothing behind", () => {
  const cluster = new DynamoCluster();
  const { context } = cluster.put("a", "old");
  cluster.isolate("c");
  for (const options of [{}, { context }]) {
    assert.equal(kindOrCode(cluster.put("a", "x", { w: 3, ...options })), "QUORUM_NOT_MET");
  }
  assert.deepEqual([cluster.holdersOf("x"), cluster.hints()], ["", []]);
  assert.equal(cluster.at("a").node.openRequests, 0);
});

test("rule D19: a write that was sent is unknown at its deadline", () => {
  const cluster = new DynamoCluster();
  const ids = [cluster.startPut("a", "1"), cluster.startCommand("a", "incr")];
  cluster.runWithout({ kind: "write" });
  cluster.advance(999);
  assert.equal(cluster.replies.size, 0);
  cluster.advance(1);
  for (const id of ids) assert.equal(cluster.stateOf(id), "OUTCOME_UNKNOWN");
  assert.equal(cluster.at("a").node.openRequests, 0);
});

test("put: a full disk does not count, and the next plan still sees the value", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster();
  cluster.at("a").disk = "full";
  const put = cluster.startPut("a", "5");
  const increment = cluster.startCommand("a", "incr", { r: 1 });
  const held = cluster.runWithout({ to: "c" });
  assert.equal(cluster.replies.size, 0);
  cluster.release(held);
  const outcome = cluster.reply(increment);
  assert.deepEqual(
    [cluster.stateOf(put), outcome.kind === "reply" && outcome.reply],
    ["stored", 6],
  );
  assert.deepEqual(cluster.at("b").values(), ["6"]);
});

test("put: a coordinator repairs its damaged row first, unless too few copies are readable", () => {
  const cluster = new DynamoCluster();
  cluster.put("a", "old");
  cluster.at("a").damage(KEY);
  assert.equal(kindOrCode(cluster.put("a", "new", { w: 3 })), "stored");
  for (const name of "ab") cluster.at(name).damage(KEY);
  assert.equal(kindOrCode(cluster.put("a", "newer")), "DAMAGED");
  assert.deepEqual(cluster.at("c").values(), ["new"]);
});

test("put: an overwrite clears the chunks of a large collection", () => {
  const cluster = new DynamoCluster();
  cluster.startCommand("a", `sadd ${MANY}`);
  cluster.run();
  assert.equal(kindOrCode(cluster.put("a", "new")), "stored");
  const { collections, layout } = cluster.at("b").node.subsystems;
  assert.ok(!collections.hasUnmarkedChunks(layout.partitioner.of(KEY), KEY));
});

test("rule D19: a write that cannot go on under a new layout is unknown once it was sent", () => {
  const cluster = new DynamoCluster();
  const { context } = cluster.put("a", "old");
  const sent = [{}, { context }].map((options) => cluster.startPut("a", "x", { w: 3, ...options }));
  const reading = cluster.startCommand("a", "incr", { key: keyOf("default", "other"), w: 3 });
  // Two owners are too few for these writes.
  cluster.adopt(cluster.ownedBy(2, "ab"), "a");
  assert.deepEqual(
    [...sent, reading].map((id) => cluster.stateOf(id)),
    ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN", "INVALID_REQUEST"],
  );
});

test("rule D19: a put whose second commit fails is unknown", () => {
  for (const fault of ["disconnection", "timeout", "layout"]) {
    const cluster = new DynamoCluster();
    cluster.putOn("bc", "missed");
    const id = cluster.startPut("a", "new", { w: 3 });
    cluster.runWithout({ kind: "read" });
    if (fault === "disconnection") cluster.isolate("a");
    else if (fault === "timeout") cluster.advance(1_000);
    else cluster.adopt(cluster.ownedBy(2, "ab"), "a");
    assert.equal(cluster.stateOf(id), "OUTCOME_UNKNOWN", fault);
  }
});

test("rule D20: after a layout change, a write sends the same rows and needs a new quorum", () => {
  for (const operation of ["put", "incr"]) {
    for (const owners of ["abx", "bcx"]) {
      const cluster = new DynamoCluster({ others: 1 });
      const options = { w: 3 };
      const id =
        operation === "put"
          ? cluster.startPut("a", "1", options)
          : cluster.startCommand("a", "incr", options);
      const oldAck = cluster.runWithout({ kind: "write-ack", from: "b" });
      cluster.adopt(cluster.ownedBy(2, owners));
      const held = cluster.runWithout({ kind: "write", to: "b" });
      cluster.release(oldAck);
      assert.equal(cluster.stateOf(id), "open");
      cluster.release(held);
      assert.equal(cluster.stateOf(id), operation === "put" ? "stored" : "reply");
      assert.equal(cluster.at("a").eventsOf("dot-minted").length, 1);
      assert.deepEqual(cluster.at("x").record(), cluster.at("b").record());
      assert.deepEqual(cluster.at("x").values(), ["1"]);
    }
  }
});

test("rule D21: an overwrite that has missed values removes them before it responds", () => {
  for (const wallMs of [1, 1e9]) {
    const cluster = new DynamoCluster();
    cluster.putOn("b", "on b", { wallMs });
    cluster.putOn("c", "on c", { wallMs });
    const id = cluster.startPut("a", "new", { w: 3, r: 3, ttlMs: 50 });
    const reads = cluster.runWithout({ kind: "read" });
    assert.equal(cluster.stateOf(id), "open");
    cluster.release(reads);
    assert.equal(cluster.stateOf(id), "stored");
    for (const name of "abc") assert.deepEqual(cluster.at(name).values(), ["new"]);
    assert.equal(cluster.at("c").record().dots.length, 1);
    assert.equal(cluster.at("a").node.openRequests, 0);
  }
});

test("rule D21: the second commit removes what any one of the replicas has reported", () => {
  for (const order of ["bc", "cb"]) {
    for (const isRefilling of [false, true]) {
      const cluster = new DynamoCluster(STRICT);
      cluster.putOn("c", "missed");
      cluster.putOn("b", "removed");
      const id = cluster.startPut("a", "new", { w: 3, r: 3 });
      cluster.setRefilling("c", isRefilling);
      const acks = cluster.runWithout({ kind: "conflict-ack" });
      cluster.setRefilling("c", false);
      cluster.putOn("b", "later", { context: cluster.get("b", { r: 1 }).context, wallMs: 1e6 });
      for (const name of order) cluster.release(acks.filter(({ from }) => from === name));
      assert.equal(cluster.stateOf(id), "stored");
      const expected = isRefilling ? ["new"] : ["later"];
      assert.deepEqual(cluster.at("c").values(), expected, `${order} ${isRefilling}`);
    }
  }
});

test("put: a second commit has a new deadline, even after a short timeout", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("bc", "missed");
  const id = cluster.startPut("a", "new", { timeoutMs: 100 });
  const acks = cluster.runWithout({ kind: "conflict-ack" });
  cluster.advance(90);
  cluster.transit.push(...acks);
  const reads = cluster.runWithout({ kind: "read" });
  cluster.advance(200);
  cluster.release(reads);
  assert.equal(cluster.stateOf(id), "stored");
});

test("put: a former replica completes its second commit with a read quorum of the new owners", () => {
  const cluster = new DynamoCluster({ others: 1, ...STRICT });
  cluster.putOn("bc", "missed");
  const id = cluster.startPut("a", "new");
  cluster.drop();
  cluster.adopt(cluster.movingTo(2, "xbc", DRAINING));
  const reads = cluster.runWithout({ kind: "read" });
  assert.equal(reads.length, 2, "its own row does not count");
  cluster.advance(20);
  cluster.release(reads);
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("missed")], ["stored", ""]);
});

test("put: a coordinator that is refilling reads the values that its row may have lost", () => {
  const cluster = new DynamoCluster(STRICT);
  cluster.putOn("c", "lost by a");
  cluster.setRefilling("a");
  const id = cluster.startPut("a", "new");
  cluster.runWithout({ kind: "conflict-ack" });
  assert.deepEqual([cluster.stateOf(id), cluster.at("c").values()], ["stored", ["new"]]);
});

test("rule D22: a new TTL waits for a majority of the replicas, whatever its own W is", () => {
  for (const end of ["ack", "loss"]) {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.put("a", "x");
    const id = cluster.startCommand("a", "pexpire 60000", { w: 1 });
    const held = cluster.runWithout({ kind: "write" });
    cluster.isolate("b");
    cluster.run();
    assert.deepEqual([cluster.stateOf(id), cluster.hints().length], ["open", 1]);
    if (end === "ack") cluster.release(held.filter(({ to }) => to === "c"));
    else cluster.isolate("c");
    assert.equal(cluster.stateOf(id), end === "ack" ? "reply" : "OUTCOME_UNKNOWN");
  }
});

test("rule D23: no write builds on a batch that its coordinator has not stored, before its quorum", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster();
  cluster.at("a").disk = "full";
  cluster.at("a").isDiskHeld = true;
  const batch = cluster.startBatch("a", BOTH);
  const held = cluster.runWithout({ kind: "write" });
  const increment = (): string => {
    const id = cluster.startCommand("a", "incr", { key: TWO });
    cluster.run();
    return cluster.stateOf(id);
  };
  assert.equal(increment(), "OVERLOADED");
  cluster.at("a").complete();
  assert.equal(increment(), "OVERLOADED");
  cluster.at("a").disk = "durable";
  cluster.release(held);
  assert.deepEqual([cluster.stateOf(batch), increment()], ["result", "reply"]);
  assert.deepEqual(cluster.at("b").values(TWO), ["6"]);
});

test("rule D23: the same holds for a batch that the local replica has refused to merge", () => {
  const cluster = withEpochs(1);
  const { context } = cluster.put("a", "5", { key: ONE });
  cluster.startBatch("a", [
    [ONE, context],
    [TWO, unknownDotOfA(TWO)],
  ]);
  assert.equal(cluster.runWithout({ kind: "write" }).length, 2);
  const id = cluster.startCommand("a", "incr", { key: ONE });
  cluster.run();
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("5", ONE)], ["OVERLOADED", "abc"]);
});

test("rule D23: a refused batch still holds back other writes after a layout change", () => {
  const cluster = withEpochs(1);
  const { context } = cluster.put("a", "5", { key: ONE });
  cluster.startBatch("a", [
    [ONE, context],
    [TWO, unknownDotOfA(TWO)],
  ]);
  cluster.runWithout({ kind: "write" });
  cluster.adopt(cluster.ownedBy(2, "abc"));
  assert.equal(cluster.runWithout({ kind: "write" }).length, 2);
  const id = cluster.startCommand("a", "incr", { key: ONE });
  cluster.run();
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("5", ONE)], ["OVERLOADED", "abc"]);
});

test("rule D24: a read that ends after the deadline starts no commit", () => {
  const cluster = new DynamoCluster();
  const id = cluster.startCommand("a", "incr", { timeoutMs: 100 });
  const held = cluster.runWithout({ to: "a" });
  // The node was paused, so no timer has fired.
  cluster.now += 100;
  cluster.release(held);
  assert.deepEqual([cluster.reply(id).kind, cluster.holdersOf("1")], ["failed", ""]);
  assert.notEqual(cluster.stateOf(id), "OUTCOME_UNKNOWN");
});

test("write: a plan stores nothing if its replicas have disconnected during its read", () => {
  const cluster = new DynamoCluster();
  const id = cluster.startCommand("a", "incr", { w: 3 });
  const [read] = cluster.waiting({ kind: "read" });
  cluster.isolate(read!.to === "b" ? "c" : "b");
  cluster.run();
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("1")], ["QUORUM_NOT_MET", ""]);
});

test("put: a replica that misses a write gets one hint, even after the response", () => {
  for (const fault of ["full", "disconnected", "silent"]) {
    const cluster = new DynamoCluster({ others: 2 });
    const id = cluster.startPut("a", "x");
    const held = cluster.runWithout({ to: "c" });
    assert.equal(cluster.stateOf(id), "stored");
    cluster.isolate("b");
    cluster.at("c").disk = "full";
    if (fault === "full") cluster.release([...held, ...held]);
    else if (fault === "disconnected") cluster.isolate("c");
    else cluster.runFor(1_000, "c");
    cluster.run();
    assert.deepEqual(cluster.hints(), [`${cluster.fallbacks[0]} for c`], fault);
    assert.equal(cluster.at("a").node.openRequests, 0);
  }
});

test("put: a fallback that rejects a hint or disconnects does not count, and the next one is tried", () => {
  for (const fault of ["full", "disconnected"]) {
    const cluster = new DynamoCluster({ others: 2 });
    const [first, second] = cluster.fallbacks as [string, string];
    cluster.isolate("c");
    cluster.at(first).disk = "full";
    const id = cluster.startPut("a", "x", { w: 3 });
    if (fault === "disconnected") cluster.isolate(first);
    cluster.runWithout({ to: second });
    assert.equal(cluster.stateOf(id), "open");
    cluster.isolate(second);
    assert.equal(cluster.stateOf(id), "OUTCOME_UNKNOWN");
    cluster.complete();
    assert.ok(cluster.hints().includes("a for c"));
    assert.equal(cluster.at("a").node.openRequests, 0);
  }
});

test("put: its messages and hints carry the epochs, the key and the time that is left", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.adopt(cluster.ownedBy(7, "abc"));
  cluster.run();
  cluster.startPut("a", "x", { w: 3 });
  const [write] = cluster.runWithout({ to: "c" }).map(({ message }) => message);
  assert.ok(write?.kind === "write");
  assert.deepEqual([write.epoch, write.gcEpoch, write.remainingMs, write.key], [7, 0, 1_000, KEY]);
  cluster.advance(199);
  assert.deepEqual(cluster.waiting({ kind: "hint" }), []);
  cluster.advance(1);
  const hints = cluster.waiting({ kind: "hint" }).map(({ message }) => message);
  assert.deepEqual(hints, [{ ...write, kind: "hint", target: "c", remainingMs: 800 }]);
});

test("put: another region gets a write once, or directly if its relay is lost or slow", () => {
  const cluster = DynamoCluster.withRegions();
  for (const fault of ["none", "slow", "lost"]) {
    const id = cluster.startPut("a", fault, { w: "each-quorum" });
    assert.equal(cluster.receivers({ kind: "write" }), "bc");
    const relay = cluster.receivers({ kind: "write-relay" });
    assert.equal(relay.length, 1);
    if (fault !== "none") cluster.runWithout({ to: relay });
    if (fault === "lost") cluster.isolate(relay);
    else if (fault === "slow") cluster.advance(400);
    cluster.runWithout({ kind: "hint" });
    const expected = fault === "none" ? "abcdef" : "abcdef".replace(relay, "");
    assert.deepEqual([cluster.stateOf(id), cluster.holdersOf(fault)], ["stored", expected]);
  }
});

test("put: a write that ends early leaves hints for the other region", () => {
  const cluster = DynamoCluster.withRegions();
  const { coordinator } = cluster.at("a").node.subsystems;
  cluster.startPut("a", "x", { w: "local-quorum" });
  cluster.runWithout({ kind: "write-relay" }, { to: "c" });
  const { data } = cluster.at("a").node.layout;
  cluster.adopt(new Layout({ ...data, epoch: 3, epochs: undefined }), "a");
  cluster.at("a").complete();
  assert.deepEqual(cluster.hints(), ["a for d", "a for e", "a for f"]);
  assert.equal(coordinator.openCount, 0);
});

test("put: its context and version are those that a get of the value returns", () => {
  const cluster = new DynamoCluster();
  for (const [at, ttlMs] of [
    ["a", 0],
    ["a", 0],
    ["b", 5_000],
    ["b", 0],
  ] as const) {
    const [stored, found] = [cluster.put(at, "x", { ttlMs }), cluster.get("c")];
    assert.ok(stored.kind === "stored" && found.kind === "found");
    assert.deepEqual([stored.context, stored.version], [found.context, found.version]);
    assert.deepEqual(valuesOf(found), ["x"]);
  }
});

test("put: its context keeps the gaps of its coordinator's row, unless its caller ignores it", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "unseen");
  cluster.putSibling("b", "seen");
  const { context } = cluster.put("a", "x", { w: 1 });
  const [entry] = openContext(SECRET, KEY, context, 10)!.filter(({ ahead }) => ahead.length > 0);
  assert.deepEqual([entry?.n, entry?.ahead], [0, [2, 2]]);
  assert.equal(cluster.put("c", "y", { ignoresContext: true }).context.length, 0);
});

test("put: it issues one dot, and sends none that its own row has not taken", (t) => {
  const cluster = new DynamoCluster();
  for (const text of ["first", "second"]) cluster.put("a", text);
  assert.equal(cluster.at("a").eventsOf("dot-minted").length, 2);
  t.mock.method(cluster.at("a").node.subsystems.replica, "storeOverwrite", () => false);
  cluster.put("a", "third");
  assert.equal(cluster.holdersOf("third"), "abc");
  assert.equal(kindOrCode(withEpochs(0).put("a", "x")), "OVERLOADED");
});

test("rule D22: a new TTL counts only the current owners, in a strict bucket too", () => {
  for (const quorums of ["strict", "sloppy"] as const) {
    const cluster = new DynamoCluster({ others: 1, bucket: { quorums } });
    cluster.put("a", "x");
    const usual = cluster.startCommand("a", "pexpire 50000");
    cluster.run();
    assert.equal(cluster.stateOf(usual), "reply");
    cluster.adopt(cluster.movingTo(2, "abx", TRANSFERRING));
    const id = cluster.startCommand("a", "pexpire 60000", { w: 1 });
    const held = cluster.runWithout({ kind: "write", to: "b" }, { kind: "write", to: "c" });
    assert.equal(cluster.stateOf(id), "open");
    cluster.release(held);
    assert.equal(cluster.stateOf(id), "reply");
    cluster.isolate("bc");
    const weak = { r: 1, w: 1 };
    const refused = cluster.startCommand("a", "pexpire 70000", weak);
    assert.equal(cluster.stateOf(refused), "QUORUM_NOT_MET");
    assert.equal(kindOrCode(cluster.put("a", "y", { ttlMs: 50, ...weak })), "stored");
  }
});

test("put: a slow fallback is replaced, and the write still counts it when the next one is lost", () => {
  const cluster = new DynamoCluster({ others: 2 });
  const [first, second] = cluster.fallbacks as [string, string];
  cluster.isolate("c");
  const id = cluster.startPut("a", "x", { w: 3 });
  const held = cluster.runWithout({ to: first });
  cluster.advance(200);
  assert.equal(cluster.receivers({ kind: "hint" }), second);
  cluster.isolate(second);
  assert.equal(cluster.stateOf(id), "open");
  cluster.release([...held, ...held]);
  assert.equal(cluster.stateOf(id), "stored");
});
