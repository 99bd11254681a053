/** How a Dynamo write runs its plan and its reads, and what the parts of a request rely on. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { DYNAMO_ROWS_MAX, WriteOperation } from "#src/core/dynamo/write.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { CommandPlan } from "#src/core/plans/command-plan.ts";
import type { Commit, Plan } from "#src/core/plans/plan.ts";
import { type Failed, failed } from "#src/core/protocol/outcomes.ts";
import { readResponse } from "#src/core/protocol/messages.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import type { CoordinatorOperation } from "#src/core/quorum/operation.ts";
import { ReadOperation } from "#src/core/quorum/reads/read-operation.ts";
import { HintsRead } from "#src/core/quorum/reads/search.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { DynamoCluster, STRICT } from "../../support/scenarios/dynamo-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";
import { KEY, kindOrCode } from "../../support/scenarios/small-cluster.ts";

const [ONE, TWO] = [tupleKeyOf("default", ["ada", 1]), tupleKeyOf("default", ["ada", 2])];
const BOTH = [ONE, TWO].map((key): [typeof key, string] => [key, "5"]);

/** Changes the commit of every command, which spares the large collections that real plans need. */
function changeCommits(t: TestContext, change: (commit: Commit, plan: Plan) => Commit | Failed) {
  const run = Reflect.get(CommandPlan.prototype, "run");
  const changed: typeof run = function (this: CommandPlan, now, write) {
    return change(run.call(this, now, write) as Commit, this);
  };
  t.mock.method(CommandPlan.prototype, "run", changed);
}

function increment(cluster: DynamoCluster, options: object = {}): string {
  const id = cluster.startCommand("a", "incr", options);
  cluster.run();
  return cluster.stateOf(id);
}

test("rule D22: a commit needs a majority of the replicas if any of its rows changes a TTL", (t) => {
  changeCommits(t, (commit) => {
    const other = { key: TWO, delta: commit.changes[0]!.delta, isMinted: false, changesTtl: true };
    return { ...commit, changes: [...commit.changes, other] };
  });
  const cluster = new DynamoCluster({ others: 2 });
  cluster.isolate("bc");
  assert.equal(increment(cluster, { key: ONE }), "QUORUM_NOT_MET");
});

test("rule D23: only a rejection by the local disk holds back other writes, until the quorum", () => {
  for (const full of "ab") {
    const cluster = new DynamoCluster();
    const batch = cluster.startBatch("a", BOTH);
    cluster.at("a").isDiskHeld = true;
    const held = cluster.runWithout({ kind: "write" });
    assert.ok(held[0]?.message.kind === "write");
    cluster
      .at(full)
      .node.subsystems.onStored(cluster.now, cluster.names[0]!, held[0].message.id, "full");
    cluster.run();
    assert.equal(increment(cluster, { key: TWO }), full === "a" ? "OVERLOADED" : "reply");
    cluster.at("a").complete();
    cluster.release(held.filter(({ to }) => to === "c"));
    assert.equal(cluster.stateOf(batch), "result");
    assert.equal(increment(cluster, { key: TWO }), "reply");
  }
});

test("write: one that fails at once beside an unstored batch responds only once", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster(STRICT);
  cluster.at("a").disk = "full";
  cluster.startBatch("a", BOTH);
  cluster.runWithout({ kind: "write" });
  cluster.at("a").node.subsystems.peers.isConnected = (peer) => peer !== "c";
  assert.equal(kindOrCode(cluster.delete("a", { key: TWO, r: 3 })), "QUORUM_NOT_MET");
});

test("write: a step of a removal needs R replicas, and a commit has a limited number of rows", (t) => {
  let change: Partial<Commit> = { isPartial: true };
  changeCommits(t, (commit) => ({ ...commit, ...change }));
  const cluster = new DynamoCluster({ others: 2 });
  assert.equal(increment(cluster), "reply");
  cluster.isolate("bc");
  assert.equal(increment(cluster), "QUORUM_NOT_MET");
  change = { changes: Array<never>(DYNAMO_ROWS_MAX + 1) };
  assert.equal(increment(cluster), "VALUE_TOO_LARGE");
  assert.deepEqual(cluster.at("a").values(), ["1"]);
});

test("write: a commit can wait for more acknowledgments than W", (t) => {
  changeCommits(t, (commit) => ({
    ...commit,
    onQuorum: (receipt, acks) =>
      receipt.stored === 7 ? commit.onQuorum(receipt, acks) : undefined,
  }));
  assert.equal(increment(new DynamoCluster()), "reply");
});

test("write: an overloaded plan lets no second coordinator run it, if it is isolated", (t) => {
  let [isIsolated, failure] = [true, failed("OVERLOADED", "busy")];
  changeCommits(t, (_commit, plan) => {
    Object.assign(plan, { isIsolated });
    return failure;
  });
  const cluster = new DynamoCluster();
  const needed = (): number => {
    const outcome = cluster.reply(cluster.startCommand("a", "incr", { r: 1 }));
    return outcome.kind === "failed" ? outcome.needed : -1;
  };
  assert.equal(needed(), 1);
  isIsolated = false;
  assert.equal(needed(), 0);
  [isIsolated, failure] = [true, failed("CONFLICT", "changed")];
  assert.equal(needed(), 0);
});

test("write: a plan ends once, with the outcome or when the request leaves it before a commit", (t) => {
  const { mock } = t.mock.method(CommandPlan.prototype, "end");
  for (const held of ["read", "write"] as const) {
    mock.resetCalls();
    const cluster = new DynamoCluster();
    cluster.startCommand("a", "incr");
    cluster.runWithout({ kind: held });
    cluster.adopt(cluster.ownedBy(2, "abc"));
    cluster.run();
    const ends = mock.calls.map((call) => call.arguments[1]?.kind);
    assert.deepEqual(ends, held === "read" ? [undefined, "reply"] : ["reply"]);
    assert.ok(!cluster.at("a").node.subsystems.coordinator.openKeys.has(KEY));
  }
});

test("write: a plan does not run after the request has failed", (t) => {
  const { mock } = t.mock.method(WriteOperation.prototype, "start");
  const cluster = new DynamoCluster();
  const { context } = cluster.put("a", "old");
  cluster.isolate("a");
  assert.equal(kindOrCode(cluster.put("a", "1", { context })), "QUORUM_NOT_MET");
  cluster.connect("a", "b");
  (mock.calls[0]!.this as WriteOperation).proceed(cluster.now);
  assert.equal(cluster.holdersOf("1"), "");
});

test("write: a failed or slow read ends it without effect, unless it only adds data", () => {
  const strict = new DynamoCluster(STRICT);
  const slow = strict.startCommand("a", "incr");
  strict.advance(749);
  assert.equal(strict.stateOf(slow), "open");
  strict.advance(1);
  for (const name of "bc") strict.at(name).damage(KEY);
  assert.deepEqual([strict.stateOf(slow), increment(strict)], ["QUORUM_NOT_MET", "QUORUM_NOT_MET"]);
  assert.equal(strict.holdersOf("1"), "");

  const sloppy = new DynamoCluster({ others: 2 });
  sloppy.startCommand("a", "incr");
  sloppy.advance(399);
  assert.equal(sloppy.holdersOf("1"), "");
  sloppy.advance(1);
  assert.equal(sloppy.holdersOf("1"), "a");
});

test("write: it is unknown at once if a replica that it needs rejects it", () => {
  const cluster = new DynamoCluster();
  cluster.at("b").disk = "full";
  assert.equal(increment(cluster, { w: 3 }), "OUTCOME_UNKNOWN");
});

test("write: a former replica sends its commit again, but does not store it again", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.startPut("a", "x");
  cluster.drop();
  const { replica, layout } = cluster.at("a").node.subsystems;
  replica.erase({ partition: layout.partitioner.of(KEY), key: KEY });
  cluster.adopt(cluster.ownedBy(2, "bcx"));
  cluster.run();
  assert.equal(cluster.holdersOf("x"), "bcx");
});

test("put: only a put that depends on more than the local row gets a plan", (t) => {
  keepFullCoordinator(t);
  const { mock } = t.mock.method(WriteOperation.prototype, "start");
  const cluster = new DynamoCluster({ config: { recordBytesMax: 1_024 } });
  cluster.put("a", "x".repeat(1_024));
  assert.equal(mock.callCount(), 0);
  assert.equal(kindOrCode(cluster.put("a", "x".repeat(1_025))), "TOO_MANY_SIBLINGS");
  cluster.finish();
  cluster.at("a").disk = "full";
  cluster.startPut("a", "rejected");
  cluster.at("a").disk = "durable";
  cluster.startPut("a", "next");
  assert.deepEqual(cluster.runWithout({ kind: "conflict-ack" }), []);
  assert.deepEqual(cluster.at("b").values(), ["next"]);
  const before = mock.callCount();
  const limited = new DynamoCluster({ bucket: { maxKeys: 10 } }).start();
  limited.put("a", "x");
  assert.equal(mock.callCount(), before + 1);
});

test("rule D13: a duplicated acknowledgment of a fallback counts once", () => {
  const cluster = new DynamoCluster({ others: 2 });
  cluster.isolate("bc");
  const id = cluster.startPut("a", "x", { w: 3 });
  const [ack] = cluster.runWithout({ to: "a" });
  cluster.release([ack!, ack!]);
  assert.equal(cluster.stateOf(id), "open");
  cluster.advance(1_000);
  cluster.complete();
  const own = cluster.hints().filter((hint) => hint.startsWith("a "));
  assert.equal(own.length, 1, "it keeps the hint that no fallback has acknowledged");
});

test("rule D10: a former replica rejects a write of the epoch in which it has lost the key", () => {
  const cluster = new DynamoCluster({ others: 1 });
  cluster.put("a", "old");
  cluster.adopt(cluster.ownedBy(2, "abx"));
  cluster.startPut("a", "new");
  cluster.receive("a", "c", cluster.waiting({ kind: "write" })[0]!.message);
  assert.deepEqual(cluster.at("c").values(), ["old"]);
});

test("write: tombstone GC must wait for all keys of a commit that was sent", (t) => {
  const { mock } = t.mock.method(WriteOperation.prototype, "start");
  const cluster = new DynamoCluster();
  cluster.startBatch("a", BOTH);
  const write = mock.calls[0]!.this as WriteOperation;
  assert.deepEqual(write.heldKeys, [ONE]);
  cluster.runWithout({ kind: "write" });
  assert.deepEqual(write.heldKeys, [ONE, TWO]);
});

test("delete: its search survives a damaged hint, and starts again under a new layout", (t) => {
  const { mock } = t.mock.method(HintsRead.prototype, "start");
  const cluster = new DynamoCluster({ others: 2 });
  cluster.put("a", "x");
  cluster.isolate("c");
  const id = cluster.submit("a", { operation: "delete" });
  const [read] = cluster.runWithout({ kind: "hint-read" });
  assert.ok(read?.message.kind === "hint-read");
  cluster.receive(read.to, "a", readResponse(read.message.id, Uint8Array.of(9)));
  // A restart of this part would run the request a second time.
  assert.equal((mock.calls[0]!.this as HintsRead).isOutdated, false);
  cluster.adopt(cluster.ownedBy(2, "abc"));
  cluster.run();
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("x")], ["deleted", "c"]);
  assert.equal(cluster.at("a").node.openRequests, 0);
});

test("delete: its search also asks the first replica when another one coordinates it", () => {
  const cluster = new DynamoCluster({ others: 2 });
  cluster.putOn("a", "x");
  cluster.at("b").node.subsystems.peers.onResponse(cluster.names[0]!, 50);
  cluster.submit("b", { operation: "delete", forwarded: true });
  assert.equal(cluster.receivers({ kind: "read" }), "ac");
});

test("read: tombstone GC must wait for the key of a get, and for any key of a range", (t) => {
  const { mock } = t.mock.method(ReadOperation.prototype, "start");
  const cluster = new DynamoCluster();
  cluster.startGet("a");
  const body = { from: "", to: RANGE_END, reverse: false, limit: 1 };
  cluster.submit("a", { operation: "range", key: tupleKeyOf("default", ["ada"]), body });
  const held = mock.calls.map((call) => (call.this as CoordinatorOperation).heldKeys);
  assert.deepEqual(held, [[KEY], undefined]);
});

test("rule D9: a replica rejects a read whose row becomes unreadable after its digest", (t) => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "x");
  t.mock.method(cluster.at("b").node.subsystems.replica, "recordBytes", () => DAMAGED);
  cluster.startGet("a");
  cluster.deliver();
  assert.equal(cluster.receivers({ kind: "rejected", from: "b" }), "a");
});
