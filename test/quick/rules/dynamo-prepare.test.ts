/** The reads that a Dynamo write runs before its plan: their quorums, results and failures. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { sealContext } from "#src/core/model/causality/sealed-context.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import type { PlanEnv } from "#src/core/plans/env.ts";
import { PreparedKeys } from "#src/core/plans/prepare.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import type { ClientRequestInit } from "#src/core/protocol/requests.ts";
import type { CoordinatorOperation } from "#src/core/quorum/operation.ts";
import { CollectionRead } from "#src/core/quorum/reads/collection-read.ts";
import { ReadOperation } from "#src/core/quorum/reads/read-operation.ts";
import { HintsRead } from "#src/core/quorum/reads/search.ts";
import { DynamoCluster, STRICT } from "../../support/scenarios/dynamo-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";
import {
  type ClusterOptions,
  KEY,
  kindOrCode,
  SECRET,
} from "../../support/scenarios/small-cluster.ts";

type RequestOptions = Partial<ClientRequestInit>;

const [ONE, TWO] = [tupleKeyOf("default", ["ada", 1]), tupleKeyOf("default", ["ada", 2])];
/** So many members make a set a large collection. */
const MANY = Array.from({ length: 100 }, (_, at) => at).join(" ");

/** Returns a function that lists the reads which have started since its last call. */
function watchReads(
  t: TestContext,
  kind: CoordinatorOperation = ReadOperation.prototype,
): () => CoordinatorOperation[] {
  const { mock } = t.mock.method(kind, "start");
  return () => {
    const reads = mock.calls.map((call) => call.this as CoordinatorOperation);
    mock.resetCalls();
    return reads;
  };
}

function startGcEpoch(cluster: DynamoCluster, gcEpoch: number): void {
  const payload = { kind: "gc-epoch-notice", gcEpoch } as const;
  cluster.receive("b", "a", { kind: "tombstone-gc", payload });
  cluster.complete();
  assert.equal(cluster.at("a").node.subsystems.tombstoneGc.gcEpoch, gcEpoch);
}

test("rule G12: the parts of a delete's search carry the GC epoch of their write", (t) => {
  const reads = watchReads(t);
  const { mock } = t.mock.method(HintsRead.prototype, "start");
  // The write stays in epoch 1 when its node starts epoch 2. The start of epoch 3 renews it.
  for (const [nodeEpoch, writeEpoch] of [
    [2, 1],
    [3, 2],
  ] as const) {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.putOn("a", "missed by b");
    cluster.isolate("ab");
    cluster.put("c", "hinted");
    cluster.isolate("c");
    for (const name of "bxy") cluster.connect("a", name);
    cluster.run();
    startGcEpoch(cluster, 1);
    reads();
    const id = cluster.submit("a", { operation: "delete" });
    const [first] = reads();
    assert.equal(first!.admitted.gcEpoch, 1);
    for (let epoch = 2; epoch <= nodeEpoch; epoch++) startGcEpoch(cluster, epoch);
    const sent = cluster.runWithout({ kind: "read-repair" }, { kind: "write" });
    const parts = [first!, mock.calls.at(-1)!.this as HintsRead, ...reads()];
    assert.deepEqual(
      parts.map(({ admitted }) => admitted.gcEpoch),
      [writeEpoch, writeEpoch, writeEpoch],
    );
    assert.deepEqual(
      sent.map(({ message }) => [message.kind, "gcEpoch" in message && message.gcEpoch]),
      ["read-repair", "read-repair", "write"].map((kind) => [kind, writeEpoch]),
    );
    cluster.release(sent);
    assert.equal(cluster.stateOf(id), "deleted");
  }
});

test("prepare: the read of a put has a quorum that follows from its W", (t) => {
  const reads = watchReads(t);
  const quorumOf = (request: RequestOptions, options: ClusterOptions = {}): string => {
    const cluster = new DynamoCluster({ owners: 5, ...options });
    // An overwrite reads on a node that is refilling, and any other put if its key has expired.
    cluster.command("a", "incr");
    cluster.command("a", "pexpire 1");
    cluster.advance(1);
    cluster.setRefilling("a");
    reads();
    cluster.startPut("a", "x", request);
    const { readNeeded, readPrimaries } = reads()[0]!.admitted;
    return `${readNeeded} nodes, ${readPrimaries} replicas`;
  };
  const context = sealContext(SECRET, KEY, []);
  for (const [request, nodes, replicas] of [
    [{ r: 3, w: 1 }, 3, 1],
    [{ r: 1, w: 2 }, 2, 1],
    [{ r: 1, w: 3, pw: 2 }, 3, 2],
    [{ r: 1, w: 5, pw: 5 }, 3, 3],
    [{ r: 2, pr: 2, w: 2 }, 2, 2],
    [{ r: 5, pr: 5, w: 4, pw: 2 }, 4, 2],
    [{ r: 3, w: 2, context }, 3, 1],
  ] as const) {
    assert.equal(quorumOf(request), `${nodes} nodes, ${replicas} replicas`);
  }
  const siblings = { bucket: { conflicts: "siblings" } } as const;
  assert.equal(quorumOf({ r: 1, w: 3 }, siblings), "1 nodes, 1 replicas");
});

test("prepare: an overwrite reads the regions that its W names, and a command those of its R", () => {
  const readersOf = (start: (cluster: DynamoCluster) => number): string => {
    const cluster = DynamoCluster.withRegions();
    cluster.setRefilling("a");
    start(cluster);
    cluster.advance(100);
    return cluster.receivers({ kind: "read" });
  };
  for (const r of ["one", "all"] as const) {
    assert.equal(
      readersOf((cluster) => cluster.startPut("a", "x", { r, w: "local-quorum" })),
      "bc",
    );
  }
  const levels = { r: "local-quorum", w: "all" } as const;
  assert.equal(
    readersOf((cluster) => cluster.startCommand("a", "incr", levels)),
    "bc",
  );
});

test("rule D28: the read of a write repairs a damaged row from a majority, or from all other regions", (t) => {
  const reads = watchReads(t);
  const quorums = [1, 2, 3, 5, 6].map((owners) => {
    const cluster = owners === 6 ? DynamoCluster.withRegions() : new DynamoCluster({ owners });
    cluster.at("a").damage(KEY);
    const id = cluster.startCommand("a", "incr", { r: owners === 6 ? "local-quorum" : 1 });
    const { readNeeded, readPrimaries } = reads()[0]!.admitted;
    cluster.runWithout({ kind: "read", to: "f" });
    return [readNeeded, readPrimaries, cluster.at("a").isDamaged(KEY), cluster.stateOf(id)];
  });
  assert.deepEqual(quorums, [
    [1, 1, true, "DAMAGED"],
    [1, 1, false, "reply"],
    [2, 2, false, "reply"],
    [3, 3, false, "reply"],
    [5, 5, true, "open"],
  ]);
});

test("rule D28: a read that a write gives up does not replace a damaged row", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("ac", "5");
  cluster.at("a").damage(KEY);
  cluster.startCommand("a", "incr", { w: 1 });
  cluster.runFor(1_000, "c");
  assert.ok(cluster.at("a").isDamaged(KEY));
});

test("rule D28: the last step of a search needs its quorum if the local row is still damaged", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster({ others: 2 });
  cluster.putOn("ac", "x");
  cluster.at("a").damage(KEY);
  cluster.at("a").disk = "full";
  const id = cluster.submit("a", { operation: "delete" });
  const asked = cluster.runWithout({ kind: "hint-read" });
  assert.equal(asked.length, 2);
  cluster.at("a").disk = "durable";
  cluster.isolate("c");
  cluster.release(asked);
  assert.deepEqual([cluster.stateOf(id), cluster.at("a").isDamaged(KEY)], ["QUORUM_NOT_MET", true]);
});

test("rule D27: the digest of a forwarder counts only for its key, and not after the hints", (t) => {
  const reads = watchReads(t);
  const digests = (): boolean[] => reads().map(({ admitted }) => !!admitted.forwarderDigest);
  const cluster = new DynamoCluster({ others: 2 });
  cluster.startBatch("b", [
    [ONE, "1"],
    [TWO, "2"],
  ]);
  cluster.run();
  const keys = reads().map(({ admitted }) => [admitted.rowId.key, !!admitted.forwarderDigest]);
  assert.deepEqual(keys, [
    [TWO, false],
    [ONE, true],
  ]);
  cluster.isolate("cx");
  cluster.delete("b");
  assert.deepEqual(digests(), [true, false]);
});

test("prepare: a read is repeated if it has failed without a replica that has returned since", () => {
  for (const returns of [true, false]) {
    const cluster = new DynamoCluster({ owners: 4, ...STRICT });
    cluster.putOn("c", "5");
    cluster.isolate("cd");
    const id = cluster.startCommand("a", "incr", { r: 2, w: 1 });
    if (returns) cluster.connect("a", "c");
    cluster.disconnect("a", "b");
    cluster.run();
    assert.deepEqual(
      [cluster.stateOf(id), cluster.at("a").values()],
      ["reply", [returns ? "6" : "1"]],
    );
  }
});

test("prepare: a write gives up a slow read only if it needs fewer replicas than the read", () => {
  const givesUp = (line: string, levels: RequestOptions, options: ClusterOptions): boolean => {
    const cluster = new DynamoCluster(options);
    cluster.startCommand("a", line, levels);
    cluster.advance(1_000);
    return cluster.at("a").eventsOf("dot-minted").length > 0;
  };
  assert.ok(givesUp("incr", {}, { others: 1 }));
  assert.ok(givesUp("incr", { w: 1 }, {}));
  assert.ok(!givesUp("incr", {}, {}));
  assert.ok(!givesUp("incr", {}, { others: 1, config: { hintedHandoff: false } }));
  assert.ok(!givesUp("getset 1", { w: 1 }, { others: 1 }));
});

test("prepare: a write that gives up its read uses the responses so far, and ignores later ones", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "5");
  const id = cluster.startCommand("a", "incr", { r: 3, w: 1 });
  const late = cluster.runWithout({ to: "c" });
  cluster.advance(400);
  assert.deepEqual(cluster.at("a").values(), ["6"]);
  cluster.release(late);
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("6")], ["reply", "ab"]);
  cluster.finish();
});

test("prepare: only a write that just adds data skips the search, and the wait for a refill", () => {
  for (const others of [0, 2]) {
    const cluster = new DynamoCluster({ others });
    cluster.startCommand("a", "incr");
    assert.equal(cluster.waiting({ kind: "read" }).length, 1);
    cluster.run();
    for (const name of "bc") cluster.setRefilling(name);
    assert.equal(cluster.command("a", "incr"), 2);
    const id = cluster.startCommand("a", "getset 5");
    cluster.runFor(100);
    for (const name of "bc") cluster.setRefilling(name, false);
    cluster.runFor(300);
    assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("5")], ["reply", "abc"]);
  }
});

test("prepare: a plan sees the result of its read, even if its row is removed during the read", () => {
  const cluster = new DynamoCluster();
  cluster.put("a", "5");
  const id = cluster.startCommand("a", "incr");
  const { layout, replica } = cluster.at("a").node.subsystems;
  replica.erase({ partition: layout.partitioner.of(KEY), key: KEY });
  cluster.run();
  const outcome = cluster.reply(id);
  assert.equal(outcome.kind === "reply" && outcome.reply, 6);
});

test("prepare: a removal that changes nothing is stored only if the replicas have differed", () => {
  const cluster = new DynamoCluster();
  cluster.command("a", "sadd p q");
  cluster.startCommand("a", "srem p", { w: 1 });
  cluster.runWithout({ kind: "write" });
  cluster.startCommand("a", "srem p");
  cluster.runWithout({ kind: "read-repair" });
  for (const name of "bc") assert.deepEqual(cluster.at(name).record(), cluster.at("a").record());
  for (const members of ["q", MANY]) {
    cluster.command("a", `sadd ${members}`);
    const id = cluster.startCommand("a", "srem p");
    assert.deepEqual([cluster.runWithout({ kind: "write" }), cluster.stateOf(id)], [[], "reply"]);
  }
});

test("rule L14: a key is current in a term only if the local disk has stored the result of its read", (t) => {
  const reads = watchReads(t);
  for (const disk of ["durable", "full"] as const) {
    const cluster = new DynamoCluster();
    cluster.putOn("bc", "missed");
    cluster.startGet("a", { r: 3 });
    cluster.drop();
    const { env, admitted } = reads().at(-1)!;
    const current = new Set<string>();
    const term = {
      agreement: { isReached: () => false },
      isCurrent: (key: string) => current.has(key),
      markCurrent: (key: string) => void current.add(key),
    };
    cluster.at("a").disk = disk;
    const keys = new PreparedKeys(env as PlanEnv, admitted, () => {}, term);
    keys.prepare(cluster.now, () => ({ keys: [KEY], needsQuorum: true }));
    cluster.run();
    const { hasQuorum, hadMismatch } = keys.of(KEY);
    assert.deepEqual([hasQuorum, hadMismatch, current.has(KEY)], [true, false, disk === "durable"]);
  }
});

test("prepare: a plan sees the result of its read, even if the local disk rejects it", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster();
  cluster.putOn("bc", "5");
  cluster.at("a").disk = "full";
  assert.equal(cluster.command("a", "incr"), 6);
});

test("prepare: a read repairs the local row and the other replicas, even if the plan writes nothing", () => {
  for (const holder of "ab") {
    const cluster = new DynamoCluster();
    cluster.putOn(holder, "text");
    assert.equal(cluster.command("a", "incr", { r: 3 }), "NOT_A_NUMBER");
    assert.equal(cluster.holdersOf("text"), "abc");
  }
});

test("prepare: a read with a fallback stops only a write that would discard an expired value", () => {
  const stateAfter = (before: "live" | "expired" | "deleted", isDelete = false): unknown => {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.put("a", "5", { ttlMs: before === "expired" ? 10 : 0 });
    if (before === "deleted") cluster.delete("a");
    cluster.advance(10);
    cluster.isolate("bc");
    if (isDelete) return kindOrCode(cluster.delete("a"));
    const id = cluster.startCommand("a", "getset 1");
    cluster.run();
    return cluster.stateOf(id);
  };
  assert.deepEqual(
    [stateAfter("live"), stateAfter("deleted"), stateAfter("expired"), stateAfter("expired", true)],
    ["reply", "reply", "QUORUM_NOT_MET", "deleted"],
  );
});

test("prepare: a write replaces an expired key if its read has counted only replicas", () => {
  for (const members of ["p", MANY]) {
    const cluster = new DynamoCluster({ others: 2 });
    cluster.command("a", `sadd ${members}`);
    cluster.command("a", "pexpire 10");
    cluster.advance(10);
    assert.equal(cluster.command("a", "sadd new"), 1);
    assert.equal(cluster.command("a", "scard"), 1);
  }
});

test("prepare: the sync of a large collection keeps its R beside a damaged header", (t) => {
  const syncs = watchReads(t, CollectionRead.prototype);
  const cluster = new DynamoCluster();
  cluster.command("a", `sadd ${MANY}`);
  cluster.at("a").damage(KEY);
  cluster.startCommand("a", "srem 1", { r: 3 });
  const sync = syncs().at(-1)!;
  // A restart of this part would run the request a second time.
  assert.deepEqual([sync.admitted.readNeeded, sync.isOutdated], [3, false]);
});

test("prepare: a write runs once if the sync that it has given up ends later", () => {
  const cluster = new DynamoCluster();
  cluster.command("a", `hset ${MANY} ${MANY.replaceAll(/\d+/g, "x$&")}`);
  cluster.at("a").isDiskHeld = true;
  const id = cluster.startCommand("a", "hincrby count 1", { w: 1 });
  cluster.advance(400);
  cluster.runWithout({ kind: "write" });
  cluster.at("a").isDiskHeld = false;
  cluster.run();
  assert.equal(cluster.stateOf(id), "reply");
  assert.equal(cluster.command("a", "hincrby count 1"), 2);
});

test("prepare: a write that only adds data still fails if its collection cannot be loaded", (t) => {
  const cluster = new DynamoCluster();
  cluster.command("a", `sadd ${MANY}`);
  const { mock } = t.mock.method(CollectionRead.prototype, "start", () => {});
  const id = cluster.startCommand("a", "sadd new");
  (mock.calls[0]!.this as CollectionRead).expire(cluster.now);
  assert.equal(cluster.stateOf(id), "OVERLOADED");
});

test("prepare: the read of a range ends once, with the rows of a quorum or with a failure", (t) => {
  const reads = watchReads(t);
  for (const isReachable of [true, false]) {
    const cluster = new DynamoCluster(STRICT);
    cluster.putOn("b", "missed", { key: ONE });
    cluster.startGet("a", { key: ONE, r: 3 });
    cluster.drop();
    const { env, admitted } = reads().at(-1)!;
    const ends: (string | undefined)[] = [];
    const keys = new PreparedKeys(env as PlanEnv, admitted, (_now, end) => ends.push(end?.code));
    const ranges = [{ key: tupleKeyOf("default", ["ada"]), bounds: { from: "", to: RANGE_END } }];
    keys.prepare(cluster.now, () => ({ keys: [], ranges, needsQuorum: true }));
    const [read] = reads();
    if (!isReachable) cluster.isolate("c");
    cluster.run();
    assert.deepEqual(ends, [isReachable ? undefined : "QUORUM_NOT_MET"]);
    assert.deepEqual([read!.hasResponded, read!.isOutdated], [true, false]);
    if (isReachable) assert.equal(cluster.holdersOf("missed", ONE), "abc");
  }
});
