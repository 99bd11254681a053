/** The safety rules of Dynamo's reads, of read repair and of sessions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DRAINING, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { rejected } from "#src/core/protocol/messages.ts";
import { DynamoCluster, STRICT } from "../../support/scenarios/dynamo-cluster.ts";
import { KEY, kindOrCode, textOf, valuesOf } from "../../support/scenarios/small-cluster.ts";

const SESSION = { session: true } as const;

/** Returns the result of a get that skips the coordinator, or undefined if it needs one. */
function readLocally(cluster: DynamoCluster, name: string): string | null | undefined {
  const { node } = cluster.at(name);
  const row = { partition: node.layout.partitioner.of(KEY), key: KEY };
  const found = node.readLocal(cluster.now, cluster.now, row);
  return found && textOf(found.value);
}

test("rule D11: a replica that is refilling counts for no read until it is complete", () => {
  for (const refilling of "ab") {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.setRefilling(refilling);
    const id = cluster.startGet("a", { r: 3 });
    cluster.runFor(100);
    assert.equal(cluster.stateOf(id), "open");
    cluster.putOn(refilling, "refilled", { context: cluster.get("c", { r: 1 }).context });
    cluster.setRefilling(refilling, false);
    cluster.runFor(200);
    assert.deepEqual(valuesOf(cluster.reply(id)), ["refilled"]);
    assert.equal(cluster.holdersOf("refilled"), "abc");
  }
});

test("rule D11: a read asks the other replicas in place of one that is refilling", () => {
  for (const refilling of "abc") {
    const cluster = new DynamoCluster();
    const other = refilling === "c" ? "b" : "c";
    cluster.putOn(other, "x");
    cluster.setRefilling(refilling);
    assert.deepEqual(valuesOf(cluster.get("a")), ["x"]);
  }
});

test("rule D11: the local row does not count if its refill has ended with a move", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.isolate("c");
  cluster.setRefilling("a");
  const id = cluster.startGet("a", { pr: 2 });
  cluster.run();
  // The reads of a write stay open under a new layout. This gives a get the same view.
  const { coordinator } = cluster.at("a").node.subsystems;
  Object.assign(coordinator, { layout: () => cluster.ownedBy(2, "xbc") });
  cluster.setRefilling("a", false);
  cluster.runFor(100);
  assert.equal(cluster.stateOf(id), "open");
});

test("rule D9: a row that is found damaged after its refill counts for no read", () => {
  const cluster = new DynamoCluster();
  cluster.setRefilling("a");
  const id = cluster.startGet("a", { r: 3 });
  cluster.run();
  cluster.at("a").damage(KEY);
  cluster.setRefilling("a", false);
  cluster.runFor(100);
  assert.equal(cluster.stateOf(id), "DAMAGED");
});

test("rule D14: a strict read counts no fallback, and a sloppy one needs a replica", () => {
  const strict = new DynamoCluster({ others: 2, ...STRICT });
  strict.isolate("bc");
  assert.equal(kindOrCode(strict.get("a")), "QUORUM_NOT_MET");
  assert.deepEqual(strict.at("a").eventsOf("fallback-requested"), []);
  assert.equal(kindOrCode(strict.get("a", { pr: 1 })), "not-found");
  strict.at("a").damage(KEY);
  assert.equal(strict.get("a", { pr: 1 }).kind, "failed");
});

test("rule D25: a get returns the values of all replicas that it has counted", () => {
  const cluster = new DynamoCluster();
  for (const name of "abc") cluster.putOn(name, name);
  const outcome = cluster.get("b", { r: 3 });
  assert.deepEqual(valuesOf(outcome).toSorted(), ["a", "b", "c"]);
  assert.equal(outcome.kind === "found" && outcome.receipt.stored, 0);
  cluster.put("a", "all", { context: outcome.context });
  assert.deepEqual(valuesOf(cluster.get("c")), ["all"]);
});

test("rule D25: a get returns the hints of all fallbacks that it has counted, and repairs its row", () => {
  const cluster = new DynamoCluster({ others: 2 });
  const [first, second] = cluster.fallbacks as [string, string];
  cluster.putOn("a", "a");
  // Replica c leaves a hint for b on the first fallback, and b leaves one for c on the second.
  cluster.disconnect("b", "c");
  cluster.disconnect("b", first);
  cluster.putOn(`c${first}`, "c");
  cluster.putOn(`b${second}`, "b");
  cluster.isolate("bc");
  const outcome = cluster.get("a", { r: 3 });
  assert.deepEqual(valuesOf(outcome).toSorted(), ["a", "b", "c"]);
  assert.deepEqual(cluster.at("a").values(), valuesOf(outcome));
});

test("rule D26: a read counts no fallback for a replica that can be reached", () => {
  for (const damaged of "ab") {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.isolate("c");
    cluster.at(damaged).damage(KEY);
    assert.equal(cluster.get("a", { r: 3 }).kind, "failed");
    const requests = cluster.at("a").eventsOf("fallback-requested");
    assert.ok(requests.every(({ replica }) => replica === "c"));
  }
});

test("get: asks a fallback only for a response that no replica can give", () => {
  const cluster = new DynamoCluster({ others: 2 });
  cluster.putOn("c", "x");
  cluster.isolate("b");
  const id = cluster.startGet("a");
  assert.equal(cluster.receivers({}), "c");
  cluster.advance(100);
  assert.equal(cluster.receivers({}), "c");
  cluster.isolate("c");
  assert.equal(cluster.receivers({}), cluster.fallbacks[0]);
  cluster.run();
  assert.equal(cluster.stateOf(id), "not-found");
});

test("get: a fallback that is lost or returns a damaged hint does not count", () => {
  for (const fault of ["lost", "damaged"]) {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.isolate("bc");
    const id = cluster.startGet("a");
    for (const fallback of cluster.fallbacks) {
      assert.equal(cluster.stateOf(id), "open");
      const [{ message }] = cluster.drop({ to: fallback }) as [(typeof cluster.transit)[0]];
      assert.ok(message.kind === "hint-read");
      const damaged = { id: message.id, record: Uint8Array.of(9), hasChunks: false };
      if (fault === "lost") cluster.isolate(fallback);
      else cluster.receive(fallback, "a", { kind: "read-response", ...damaged });
    }
    assert.equal(cluster.stateOf(id), "QUORUM_NOT_MET");
    assert.equal(cluster.at("a").node.openRequests, 0);
  }
});

test("get: a duplicated response of a fallback counts once", () => {
  const cluster = new DynamoCluster({ others: 2 });
  cluster.isolate("bc");
  const id = cluster.startGet("a", { r: 3 });
  const [first, second] = cluster.runWithout({ to: "a" });
  cluster.release([first!, first!]);
  assert.equal(cluster.stateOf(id), "open");
  cluster.release([second!]);
  assert.equal(cluster.stateOf(id), "not-found");
});

test("get: a late damaged row does not keep later responses out of the result", () => {
  const cluster = new DynamoCluster({ owners: 5 });
  cluster.putOn("e", "x");
  cluster.at("d").damage(KEY);
  assert.deepEqual(valuesOf(cluster.get("a", { r: 4 })), ["x"]);
  assert.equal(cluster.holdersOf("x"), "abcde");
});

test("read repair: a node can turn it off, except for damaged rows", () => {
  const cluster = new DynamoCluster({ config: { readRepair: false } });
  cluster.putOn("a", "x");
  cluster.at("b").damage(KEY);
  cluster.get("a");
  assert.equal(cluster.holdersOf("x"), "ab");
});

test("rule D28: a replica that rejects a read for another reason does not count as damaged", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("ab", "x");
  cluster.at("a").damage(KEY);
  cluster.startGet("a");
  const [read] = cluster.runWithout({ to: "b" });
  assert.ok(read?.message.kind === "read");
  cluster.receive("b", "a", rejected(read.message.id, "not-owner", 1));
  assert.ok(cluster.at("a").isDamaged(KEY));
});

test("rule D28: the repair after a late response leaves out a damaged row", () => {
  const cluster = new DynamoCluster({ owners: 6 });
  cluster.putOn("c", "late");
  cluster.at("d").damage(KEY);
  cluster.startGet("a", { r: 2 });
  cluster.advance(20);
  cluster.drop({ to: "e" });
  cluster.drop({ to: "f" });
  cluster.release(cluster.runWithout({ to: "c" }));
  assert.deepEqual([cluster.holdersOf("late"), cluster.at("d").isDamaged(KEY)], ["abc", true]);
});

test("session: a read moves on when a replica is lost, or rejects it twice", () => {
  for (const fault of ["lost", "damaged"]) {
    const cluster = new DynamoCluster();
    cluster.at("b").damage(KEY);
    const id = cluster.startGet("a", SESSION);
    if (fault === "lost") cluster.isolate("b");
    else cluster.transit.push(...cluster.transit);
    cluster.run();
    assert.equal(cluster.stateOf(id), "not-found");
  }
});

test("get: the records that it has received survive the reuse of their frames", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "x");
  const id = cluster.startGet("a", { r: 3 });
  for (const { from, message } of cluster.runWithout({ to: "a" })) {
    const record = message.kind === "read-response" ? message.record.slice() : undefined;
    cluster.receive(from, "a", { ...message, ...(record && { record }) });
    record?.fill(0);
  }
  assert.deepEqual(valuesOf(cluster.reply(id)), ["x"]);
});

test("rule D27: a replica sends its record if either half of the digest differs", () => {
  const cluster = new DynamoCluster();
  cluster.put("a", "x");
  cluster.startGet("a");
  const [read] = cluster.drop();
  assert.ok(read?.message.kind === "read");
  for (const change of [{}, { digestHigh: 1 }, { digestLow: 1 }]) {
    cluster.receive("a", read.to, { ...read.message, ...change });
  }
  const kinds = cluster.drop().map(({ message }) => message.kind);
  assert.deepEqual(kinds, ["digest-match", "read-response", "read-response"]);
});

test("rule D27: a replica that forwards a request counts only with the same digest and epoch", () => {
  for (const change of [{}, { high: 1 }, { low: 1 }, { epoch: 0 }]) {
    const cluster = new DynamoCluster();
    cluster.put("a", "1");
    cluster.startCommand("b", "incr");
    const [forward] = cluster.runWithout({ kind: "forward-request" });
    assert.ok(forward?.message.kind === "forward-request");
    const digest = { ...forward.message.digest!, ...change };
    cluster.receive("b", "a", { ...forward.message, digest });
    assert.equal(cluster.waiting({ kind: "read" }).length, Object.keys(change).length);
  }
});

test("rule D28: a damaged row is repaired only from a majority, or from all other replicas", () => {
  for (const [owners, damaged, r, isRepaired] of [
    [4, "a", 2, false],
    [4, "a", 3, true],
    [5, "a", 3, true],
    [3, "ab", 3, true],
    [2, "ab", 2, false],
  ] as const) {
    const cluster = new DynamoCluster({ owners });
    cluster.put("a", "x");
    for (const name of damaged) cluster.at(name).damage(KEY);
    cluster.get("a", { r });
    for (const name of damaged) assert.equal(cluster.at(name).isDamaged(KEY), !isRepaired);
    if (isRepaired) assert.equal(cluster.holdersOf("x").length, owners);
  }
});

test("rule D28: with regions, a damaged row is repaired only from all other replicas", () => {
  const cluster = DynamoCluster.withRegions();
  for (const damaged of "ab") {
    cluster.putOn("f", damaged, { w: "local-one" });
    cluster.drop();
    cluster.at(damaged).damage(KEY);
    const id = cluster.startGet("a", { r: "local-quorum" });
    cluster.advance(20);
    const held = cluster.runWithout({ kind: "read", to: "f" });
    assert.notEqual(cluster.stateOf(id), "open");
    assert.ok(cluster.at(damaged).isDamaged(KEY));
    cluster.release(held);
    assert.deepEqual(cluster.at(damaged).values(), [damaged]);
  }
});

test("get: a local level asks and counts only the replicas of its region", () => {
  const cluster = DynamoCluster.withRegions(STRICT);
  const id = cluster.startGet("d", { r: "local-quorum" });
  assert.equal(cluster.receivers({ kind: "read" }), "e");
  cluster.advance(100);
  assert.equal(cluster.receivers({ kind: "read" }), "ef");
  cluster.isolate("ef");
  assert.equal(cluster.stateOf(id), "QUORUM_NOT_MET");
  assert.equal(kindOrCode(cluster.get("a", { r: "each-quorum" })), "QUORUM_NOT_MET");
  assert.equal(kindOrCode(cluster.get("a", { r: "quorum" })), "not-found");
});

test("get: while a partition moves, only its current owners are read", () => {
  for (const [stage, asked] of [
    [TRANSFERRING, "bc"],
    [DRAINING, "bx"],
  ] as const) {
    const cluster = new DynamoCluster({ others: 1 });
    cluster.adopt(cluster.movingTo(2, "abx", stage));
    cluster.run();
    const id = cluster.startGet("a", { r: 3 });
    assert.equal(cluster.receivers({ kind: "read" }), asked);
    cluster.isolate(asked === "bc" ? "x" : "c");
    cluster.run();
    assert.equal(cluster.stateOf(id), "not-found");
  }
});

test("rule D29: a session read waits until a majority has its result, and not just any row", () => {
  const cluster = new DynamoCluster({ owners: 5 });
  cluster.putOn("ab", "x");
  cluster.isolate("de");
  const id = cluster.startGet("a", SESSION);
  const held = cluster.runWithout({ kind: "write" });
  assert.deepEqual([cluster.stateOf(id), held.map(({ to }) => to)], ["open", ["c"]]);
  cluster.release(held);
  assert.deepEqual([valuesOf(cluster.reply(id)), cluster.holdersOf("x")], [["x"], "abc"]);
  assert.equal(cluster.at("a").node.openRequests, 0);
});

test("rule D29: a session read returns the record that it has written back, and not a later one", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("a", "first");
  cluster.putOn("c", "late");
  const id = cluster.startGet("a", SESSION);
  cluster.advance(20);
  const held = cluster.runWithout({ to: "c" }, { kind: "write" });
  cluster.transit.push(...held.filter(({ to }) => to === "c"));
  cluster.runWithout({ kind: "read-repair" });
  assert.equal(cluster.stateOf(id), "open");
  cluster.release(held.filter(({ to }) => to === "b"));
  assert.deepEqual(valuesOf(cluster.reply(id)), ["first"]);
});

test("rule D29: while a partition moves, a session read also needs a majority of the next owners", () => {
  const cluster = new DynamoCluster({ others: 2 });
  cluster.putOn("ac", "x");
  cluster.adopt(cluster.movingTo(2, "abx", TRANSFERRING));
  cluster.isolate("b");
  const id = cluster.startGet("a", SESSION);
  const held = cluster.runWithout({ kind: "write" });
  assert.deepEqual([cluster.stateOf(id), held.map(({ to }) => to)], ["open", ["x"]]);
  cluster.release(held);
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("x")], ["found", "acx"]);
  cluster.isolate("x");
  assert.equal(kindOrCode(cluster.get("a", SESSION)), "QUORUM_NOT_MET");
});

test("rule D29: with a regional level, a session read needs a majority of each of its regions", () => {
  const cluster = DynamoCluster.withRegions();
  cluster.startPut("a", "x", { w: 1 });
  cluster.runWithout({ kind: "write-relay" });
  assert.deepEqual(valuesOf(cluster.get("a", { r: "local-one", ...SESSION })), ["x"]);
  assert.equal(cluster.at("a").eventsOf("read-written-back").length, 0);
  const id = cluster.startGet("a", { r: "each-quorum", ...SESSION });
  const held = cluster.runWithout({ kind: "write", to: "d" }, { kind: "write", to: "e" });
  assert.equal(cluster.stateOf(id), "open");
  cluster.release(held);
  assert.equal(cluster.stateOf(id), "found");
});

test("session: a coordinator whose row is damaged during the read does not count for the write-back", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "x");
  cluster.isolate("c");
  const id = cluster.startGet("a", SESSION);
  cluster.at("a").damage(KEY);
  cluster.run();
  assert.equal(cluster.stateOf(id), "QUORUM_NOT_MET");
});

test("session: a read of an absent key leaves no row behind while its partition moves", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.adopt(cluster.movingTo(2, "abx", TRANSFERRING));
  cluster.isolate("b");
  assert.equal(kindOrCode(cluster.get("a", SESSION)), "not-found");
  const partition = cluster.at("x").node.layout.partitioner.of(KEY);
  assert.equal(cluster.at("x").row(partition, KEY), undefined);
});

test("rule D30: a get skips the coordinator only on a replica, and only if R is 1", () => {
  const one = new DynamoCluster({ others: 1, config: { r: "one" } });
  assert.equal(readLocally(one, "a"), null);
  one.put("a", "x");
  assert.deepEqual([readLocally(one, "b"), readLocally(one, "x")], ["x", undefined]);
  one.setRefilling("b");
  one.at("c").damage(KEY);
  assert.deepEqual([readLocally(one, "b"), readLocally(one, "c")], [undefined, undefined]);
  one.putSibling("a", "y");
  assert.equal(readLocally(one, "a"), undefined);
  for (const options of [{}, { config: { r: "one" }, bucket: { r: "quorum" } }] as const) {
    assert.equal(readLocally(new DynamoCluster(options), "a"), undefined);
  }
});

test("rule L19: a get that skips the coordinator leaves an expired value to an operation", () => {
  const cluster = new DynamoCluster({ owners: 1 });
  cluster.put("a", "x", { ttlMs: 50 });
  assert.equal(readLocally(cluster, "a"), "x");
  cluster.advance(50);
  assert.equal(readLocally(cluster, "a"), undefined);
});
