/** What bypasses the leader of a held scope: expiry, tombstone GC, index queries and moves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { readLog } from "#src/core/commit-log/log-store.ts";
import type { LogMessage } from "#src/core/commit-log/messages.ts";
import { PARTITION_KEY_PATH } from "#src/core/model/buckets/index-definition.ts";
import { AFTER_ALL } from "#src/core/model/buckets/index-entry.ts";
import { type Key, kindOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { AtomicItem } from "#src/core/protocol/atomic-batch.ts";
import { IndexPage } from "#src/core/protocol/index-page.ts";
import { TombstoneGc } from "#src/core/repair/tombstone-gc/tombstone-gc.ts";
import { LOG_PARTITION } from "#src/core/storage/engine.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { FAST_GC } from "../../support/scenarios/gc-cluster.ts";
import { putOf } from "../../support/scenarios/one-member.ts";
import {
  absent,
  ASKED_MS,
  BUCKET,
  mutate,
  put,
  remove,
  type TestScope,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import { besideOf, holdFinishesAndAsks } from "../../support/scenarios/transaction-setup.ts";

const HOME = "homes";
const PATHS = ["n"];
const INDEXED = { indexes: { byN: { paths: PATHS } } };
const GC = { tombstoneGc: FAST_GC };
const WITHOUT_REPAIR = { hintedHandoff: false, antiEntropyIntervalMs: 3_600_000 };

/** Adds a way to leave the participants of an acknowledged transaction without their finish. */
function start(options: Partial<SimulationOptions> = {}) {
  const cluster = transactionCluster({ partitions: 16, ...options });
  const { sim, low, high, commit } = cluster;
  const commitUnfinished = (items: readonly AtomicItem[], home = high.keyOf("a", HOME)) => {
    const held = holdFinishesAndAsks(cluster);
    assert.equal(commit([...items, put(home, "1")], { key: home }).result, "result");
    return (): void => {
      for (const each of held) each.stop();
      for (const each of held) each.deliver();
    };
  };
  /**
   * Returns the keys that a node lists, or "lacking" if it does not count for the scope. The query
   * has begun at `startedAt`.
   */
  const candidates = (
    node: NodeId,
    bucket = BUCKET,
    { partition }: TestScope = low,
    startedAt = sim.now,
  ) => {
    const bounds = { from: "", to: AFTER_ALL, reverse: false, limit: 10 };
    const query = { ...bounds, epoch: sim.layout.epoch, bucket, paths: PATHS };
    const selection = { ...query, isLinearizable: true, partitionOf: undefined, region: "" };
    const page = new IndexPage(sim.layout, { ...selection, r: undefined }, undefined, 10);
    const result = sim.node(node).readIndex(page.query)!;
    page.add(node, result, sim.now - startedAt);
    if (page.responseCount === 0 || result.lacking.includes(partition)) return "lacking";
    return page.candidates().keys;
  };
  const rowCount = (key: Key): number =>
    sim.replicas(key).filter((node) => sim.row(node, key) !== undefined).length;
  /** Holds the messages of the log of `low` to a node, and the repairs of its rows. */
  const cutOff = (to: NodeId) =>
    cluster.hold(
      { to, where: (message) => (message as LogMessage).partition === low.partition },
      { from: to, kind: "log-prepare" },
      { kind: "anti-entropy" },
    );
  const sequenceAt = (node: NodeId): number =>
    readLog(low.partition, (key) => sim.storedRow(node, LOG_PARTITION, key)).tail!.sequence;
  return { ...cluster, commitUnfinished, candidates, rowCount, cutOff, sequenceAt };
}

test("rule X11: a key does not expire while an intent removes its TTL, but its neighbor does", () => {
  const { sim, low, commit, commitUnfinished, stored, read, settle } = start(GC);
  const [kept, other] = [low.key, low.keyOf("b")];
  commit([put(kept, "1", 500), put(other, "1", 500)]);
  const finish = commitUnfinished([mutate(kept, "persist")]);
  sim.runFor(4_000);
  for (const node of sim.nodes) {
    assert.deepEqual([stored(kept, node), stored(other, node)], ["1", undefined]);
  }
  finish();
  assert.equal(read(kept), "1");
  settle();
});

test("rule X11: a tombstone stays while an intent writes its key, but not that of its neighbor", () => {
  const { sim, low, commit, commitUnfinished, rowCount, read, settle } = start(GC);
  const keys = [low.key, low.keyOf("b")];
  commit(keys.map((key) => put(key, "1")));
  commit(keys.map(remove));
  const finish = commitUnfinished([put(low.key, "2")]);
  sim.runFor(5_000);
  assert.deepEqual(keys.map(rowCount), [3, 0]);
  finish();
  assert.equal(read(low.key), "2");
  settle();
});

test("rule X11: an intent that arrives during a round of tombstone GC blocks its key", (t) => {
  const { sim, low, commit, commitUnfinished, hold, rowCount, settle } = start(GC);
  const keys = [low.key, low.keyOf("b")];
  commit(keys.map((key) => put(key, "1")));
  commit(keys.map(remove));
  const epochs = hold({
    where: (each) => each.kind === "tombstone-gc" && each.payload.kind === "gc-epoch-request",
  });
  assert.ok(sim.runUntil(() => epochs.messages.length > 0, { within: 5_000 }));
  const { mock } = t.mock.method(TombstoneGc.prototype, "onHeld");
  const finish = commitUnfinished([put(low.key, "2")]);
  const notified = mock.calls
    .filter((call) => call.arguments[1] === low.key)
    .map((call) => call.this);
  assert.equal(new Set(notified).size, 3, "the collection on each replica learns of the key");
  epochs.release();
  sim.runFor(2_000);
  assert.deepEqual(keys.map(rowCount), [3, 0]);
  finish();
  settle();
});

test("rule X11: a large collection keeps its chunks while an intent removes its TTL", () => {
  const { sim, low, sendTo, commitUnfinished, settle } = start(GC);
  const fields = Array.from({ length: 600 }, (_, at) => `f${at}`);
  assert.equal(sendTo(low.key, `hset ${fields.join(" 1 ")} 1`, {}, 100).result, 600);
  assert.ok(sim.contents(low.leader).some(({ key }) => kindOf(key) === "chunk"));
  sendTo(low.key, "pexpire 500");
  const finish = commitUnfinished([mutate(low.key, "persist")]);
  sim.runFor(6_000);
  finish();
  assert.equal(sendTo(low.key, "hlen", {}, 100).result, 600);
  settle();
});

test("rule X11: every replica lists the values of an intent in an index, also after a restart", () => {
  const buckets = { [BUCKET]: INDEXED, other: INDEXED };
  const { sim, low, commitUnfinished, candidates, settle } = start({ buckets });
  const finish = commitUnfinished([put(low.key, '{"n":1}'), put(low.keyOf("b", HOME), '{"n":1}')]);
  const expectListed = (): void => {
    for (const node of sim.nodes) {
      assert.deepEqual([candidates(node), candidates(node, "other")], [[low.key], []]);
    }
  };
  expectListed();
  sim.runFor(1_500);
  expectListed();
  sim.node(low.follower).stop();
  sim.node(low.follower).restart();
  sim.runFor(100);
  expectListed();
  finish();
  expectListed();
  sim.runFor(100);
  expectListed();
  settle();
  expectListed();
});

test("rule X11: a replica tells apart the intents of one attempt in two scopes of its log", () => {
  const cluster = start({ buckets: { [BUCKET]: INDEXED } });
  const { sim, low, commitUnfinished, candidates, settle } = cluster;
  const keys = [low.key, besideOf(cluster, low).key].toSorted();
  // The last entry has the second intent, and the rows have the first one.
  const finish = commitUnfinished(keys.map((key) => put(key, '{"n":1}')));
  for (const node of sim.nodes) assert.deepEqual([candidates(node)].flat().toSorted(), keys);
  finish();
  settle();
});

test("rule X11: an index that is built during a hold lists the values of its intent", () => {
  const { sim, low, commitUnfinished, candidates, settle } = start();
  const finish = commitUnfinished([put(low.key, '{"n":1}')]);
  sim.changeBucket(BUCKET, INDEXED, low.leader);
  sim.runFor(1_000);
  for (const node of sim.nodes) assert.deepEqual(candidates(node), [low.key]);
  finish();
  settle();
});

test("rule X11: a replica that lists a hold without its intent does not count for that index", () => {
  const buckets = { [BUCKET]: INDEXED, other: INDEXED };
  const cluster = start({ buckets, config: WITHOUT_REPAIR });
  const { sim, low, high, commitUnfinished, candidates, cutOff, holdsOf, settle } = cluster;
  // The replica keeps the intent of this earlier attempt in its rows.
  const finishEarlier = commitUnfinished([put(low.keyOf("b"), "0")]);
  sim.runFor(200);
  const cut = cutOff(low.follower);
  finishEarlier();
  const finish = commitUnfinished([put(low.key, '{"n":1}')]);
  sim.runFor(1_000);
  cut.stop();
  cluster.hold({ kind: "anti-entropy" });
  sim.runFor(1_000);
  assert.deepEqual(holdsOf(low, low.follower), holdsOf(low));
  assert.equal(candidates(low.follower), "lacking");
  assert.deepEqual(candidates(low.follower, "other"), []);
  assert.deepEqual(candidates(low.follower, BUCKET, high), []);
  finish();
  sim.runFor(200);
  assert.deepEqual(candidates(low.follower), [low.key]);
  settle();
});

test("rule X14: a replica that skips a finish counts only for the queries that begin later", () => {
  const cluster = start({ buckets: { [BUCKET]: INDEXED }, config: WITHOUT_REPAIR });
  const { sim, low, commitUnfinished, candidates, cutOff, holdsOf, sendTo, settle } = cluster;
  const write = () => sendTo(low.keyOf("b", HOME), "", putOf("1"));
  const finish = commitUnfinished([put(low.key, '{"n":1}')]);
  const [startedAt, cut] = [sim.now, cutOff(low.follower)];
  finish();
  write();
  assert.deepEqual(candidates(low.follower, BUCKET, low, startedAt), [low.key]);
  cut.stop();
  write();
  assert.deepEqual(holdsOf(low, low.follower), []);
  assert.notEqual(candidates(low.follower), "lacking");
  sim.runFor(20_000);
  assert.equal(candidates(low.follower, BUCKET, low, startedAt), "lacking");
  settle();
});

for (const restarts of [false, true]) {
  const when = restarts ? ", also after a restart" : "";
  test(`rule X14: a replica that drops the last entry of an earlier term does not count${when}`, () => {
    const cluster = start({ buckets: { [BUCKET]: INDEXED }, config: WITHOUT_REPAIR });
    const { sim, low, candidates, cutOff, sendTo, stored, settle } = cluster;
    const write = () => sendTo(low.keyOf("b", HOME), "", putOf("1"));
    sendTo(low.key, "", putOf('{"n":1}'));
    const [startedAt, cut] = [sim.now, cutOff(low.follower)];
    cluster.endTerm(low, sim.replicas(low.key)[2]);
    write();
    cut.stop();
    write();
    if (restarts) {
      cluster.hold({ kind: "anti-entropy" });
      sim.node(low.follower).crash();
      sim.node(low.follower).restart();
      sim.runFor(500);
    }
    assert.equal(stored(low.key, low.follower), undefined);
    assert.equal(candidates(low.follower, BUCKET, low, startedAt), "lacking");
    assert.deepEqual(candidates(low.follower), []);
    settle();
  });
}

test("rule X14: a replica that has accepted a finish skips it if it misses the end of the term", () => {
  const cluster = start({ buckets: { [BUCKET]: INDEXED }, config: WITHOUT_REPAIR });
  const { sim, low, commitUnfinished, candidates, cutOff, sendTo, sequenceAt, settle } = cluster;
  const write = () => sendTo(low.keyOf("b", HOME), "", putOf("1"));
  commitUnfinished([put(low.key, '{"n":1}')])();
  const [startedAt, finish, cut] = [sim.now, sequenceAt(low.follower), cutOff(low.follower)];
  cluster.endTerm(low, sim.replicas(low.key)[2]);
  write();
  cut.stop();
  write();
  assert.equal(sequenceAt(low.follower), finish + 2);
  assert.equal(candidates(low.follower, BUCKET, low, startedAt), "lacking");
  settle();
});

test("rule X14: a replica that skips entries keeps the acknowledged write in its last one", () => {
  const cluster = start({ buckets: { [BUCKET]: INDEXED }, config: WITHOUT_REPAIR });
  const { sim, low, candidates, cutOff, sendTo, stored, settle } = cluster;
  const write = () => sendTo(low.keyOf("b", HOME), "", putOf("1"));
  sendTo(low.key, "", putOf('{"n":1}'));
  assert.deepEqual(
    [candidates(low.follower), stored(low.key, low.follower)],
    [[low.key], undefined],
  );
  const [startedAt, cut] = [sim.now, cutOff(low.follower)];
  write();
  cut.stop();
  write();
  assert.deepEqual(
    [candidates(low.follower, BUCKET, low, startedAt), stored(low.key, low.follower)],
    [[low.key], '{"n":1}'],
  );
  settle();
});

test("rule X14: a replica that skips entries within a hold still counts", () => {
  const cluster = start({ buckets: { [BUCKET]: INDEXED }, config: WITHOUT_REPAIR });
  const { sim, low, commitUnfinished, candidates, cutOff, settle } = cluster;
  const finish = commitUnfinished([put(low.key, '{"n":1}')]);
  sim.runFor(200);
  const [startedAt, cut] = [sim.now, cutOff(low.follower)];
  sim.runFor(1_100);
  cut.stop();
  sim.runFor(600);
  assert.deepEqual(candidates(low.follower, BUCKET, low, startedAt), [low.key]);
  finish();
  settle();
});

for (const [name, change] of [
  ["its group", { group: BUCKET }],
  ["its kind", { kind: "dynamo" }],
] as const) {
  test(`rule X11: a bucket changes ${name} only after the finish of its intent`, () => {
    const { sim, low, commitUnfinished, read } = start();
    const finish = commitUnfinished([put(low.key, "1")]);
    sim.changeBucket(BUCKET, change, low.leader);
    sim.runFor(2_000);
    const { catalogue } = sim.layout;
    assert.equal(catalogue.moves.get(BUCKET)?.stage, "closed");
    finish();
    assert.ok(sim.runUntil(() => !sim.layout.catalogue.moves.has(BUCKET), { within: 5_000 }));
    sim.runFor(100);
    assert.ok(sim.layout.catalogue.satisfies(BUCKET, change));
    assert.equal(read(low.key), "1");
  });
}

test("rule X11: a declaration finds the key that only an intent has", () => {
  const { sim, low, commitUnfinished, read, settle } = start();
  const key = low.keyOf("a", "declared");
  const finish = commitUnfinished([put(key, "1")]);
  sim.declareBucket("declared", { group: "declared" }, low.leader);
  sim.runFor(2_000);
  finish();
  sim.runFor(2_000);
  assert.equal(sim.layout.catalogue.placementOf("declared").failure?.reason, "has-keys");
  assert.equal(read(key), "1");
  settle();
});

test("intents: another bucket moves during a hold, which outlasts its fence", () => {
  const { sim, low, commitUnfinished, holdsOf, read, settle } = start();
  const finish = commitUnfinished([put(low.key, "1")]);
  sim.changeBucket("other", { group: "other" }, low.leader);
  sim.runFor(1_000);
  assert.equal(sim.layout.catalogue.groupOf("other"), "other");
  assert.equal(holdsOf(low).length, 1);
  finish();
  sim.runFor(ASKED_MS);
  assert.equal(read(low.key), "1");
  settle();
});

test("rule X15: a write that has waited for a hold checks a unique index that is new", () => {
  const { sim, low, sendTo, commit, commitUnfinished, resultOf, settle } = start();
  const paths = [PARTITION_KEY_PATH, "n"];
  sim.changeBucket(BUCKET, { indexes: { byN: { paths } } }, low.leader);
  sim.runFor(500);
  commit([put(low.key, '{"n":1}')]);
  const finish = commitUnfinished([put(low.keyOf("b"), "0")]);
  const waiting = sendTo(low.keyOf("c"), "", putOf('{"n":1}'));
  sim.changeBucket(BUCKET, { indexes: { byN: { paths, unique: true } } }, low.leader);
  sim.runFor(200);
  assert.equal(waiting.result, undefined);
  finish();
  assert.equal(resultOf(waiting), "UNIQUE_VIOLATION");
  settle();
});

test("rule X15: a home that has waited for its participant checks a unique index that is new", () => {
  const { sim, low, high, commit, holdResponses, resultOf, read, settle } = start();
  const paths = [PARTITION_KEY_PATH, "n"];
  sim.changeBucket(BUCKET, { indexes: { byN: { paths } } }, low.leader);
  sim.runFor(200);
  commit([put(high.key, '{"n":1}')]);
  const prepared = holdResponses("prepare");
  const waiting = commit([put(low.key, "1"), put(high.keyOf("b"), '{"n":1}')]);
  sim.changeBucket(BUCKET, { indexes: { byN: { paths, unique: true } } }, low.leader);
  sim.runFor(100);
  prepared.release();
  assert.equal(resultOf(waiting), "UNIQUE_VIOLATION");
  assert.equal(read(low.key), "not-found");
  settle();
});

test("claims: one whose checks are no longer in one scope succeeds without a turn", () => {
  const { low, high, sendTo } = start();
  const turn = { id: 1, turnMs: 100, waitedMs: 0, isRerun: false };
  const body = { checks: [absent(low.key), absent(high.key)], items: [], claim: [low.key], turn };
  assert.equal(sendTo(low.key, "", { operation: "batch", body }).result, "result");
});
