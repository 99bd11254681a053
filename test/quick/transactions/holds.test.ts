/** What a participant holds, for how long, and what waits for it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { SLOT_COUNT } from "#src/core/model/ring/slot.ts";
import { asLocal } from "#src/core/protocol/call-id.ts";
import type { ResultOutcome } from "#src/core/protocol/outcomes.ts";
import { decodeRangeResult, RANGE_END } from "#src/core/protocol/range.ts";
import { clientRequest, commandRequest } from "#src/core/protocol/requests.ts";
import { laterOutcomesOf } from "#src/core/protocol/run.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { type OpenRequest, resultIn } from "../../support/scenarios/log-calls.ts";
import { PLAIN_GET, POWER_CUT, putOf, valueOf } from "../../support/scenarios/one-member.ts";
import {
  absent,
  BUCKET,
  mutate,
  put,
  remove,
  type TestScope,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import {
  besideOf,
  holdFinishesAndAsks,
  unknownPrepareOf,
} from "../../support/scenarios/transaction-setup.ts";

test("rule X1: a part that only checks holds its scope until the decision", () => {
  const { low, high, commit, holdResponses, holdsOf, intentOf, read, resultOf, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const first = commit([put(high.key, "1")], { checks: [absent(low.key)] });
  prepared.stop();
  assert.deepEqual([holdsOf(low).map(({ buckets }) => buckets), intentOf(low)], [[[]], undefined]);
  const second = commit([put(low.key, "1")], { checks: [absent(high.key)] });
  assert.equal(second.result, undefined);
  prepared.deliver();
  assert.deepEqual([resultOf(first), resultOf(second)], ["result", "CONFLICT"]);
  assert.deepEqual([read(low.key), read(high.key)], ["not-found", "1"]);
  settle();
});

test("rule X2: a part that only checks waits for the hold of another such part", () => {
  const { low, high, commit, holdResponses, holdsOf, resultOf, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const checks = [absent(low.key)];
  const first = commit([put(high.key, "1")], { checks });
  const held = holdsOf(low);
  const second = commit([put(high.keyOf("b"), "1")], { checks });
  assert.deepEqual([prepared.messages.length, holdsOf(low)], [1, held]);
  prepared.release();
  assert.deepEqual([resultOf(first), resultOf(second)], ["result", "result"]);
  settle();
});

test("rule X2: a get and a write of a held scope wait for the finish", () => {
  const { low, high, commit, holdSteps, sendTo, stored, settle } = transactionCluster();
  const finishes = holdSteps("apply");
  assert.equal(commit([put(low.key, "5"), put(high.key, "5")]).result, "result");
  const waiting = [sendTo(low.key), sendTo(low.key, "incr"), sendTo(low.keyOf("b"), "incr")];
  assert.deepEqual(waiting.map(valueOf), [undefined, undefined, undefined]);
  assert.deepEqual([stored(low.key), valueOf(sendTo(high.key))], [undefined, "5"]);
  finishes.release();
  assert.deepEqual(waiting.map(valueOf), ["5", 6, 1]);
  settle();
});

test("rule L57: a shared run neither reads nor writes a held scope, and does not wait for it", () => {
  const { low, high, commit, holdSteps, sendTo, newCall, settle } = transactionCluster();
  const finishes = holdSteps("apply");
  assert.equal(commit([put(low.key, "5"), put(high.key, "5")]).result, "result");
  for (const fields of [{}, { ...putOf("6"), call: newCall() }]) {
    assert.equal(sendTo(low.key, "", { ...fields, isShared: true }).result, "CONFLICT");
  }
  finishes.release();
  assert.equal(valueOf(sendTo(low.key)), "5");
  settle();
});

test("rule X3: a new term inherits a hold through later entries, and applies its intent", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdsOf, sendTo, resultOf, settle } = cluster;
  const other = besideOf(cluster, low);
  const [, asks] = holdFinishesAndAsks(cluster);
  assert.equal(commit([put(low.key, "5"), put(high.key, "5")]).result, "result");
  for (const count of [1, 2, 3]) assert.equal(sendTo(other.key, "incr").result, count);
  assert.equal(holdsOf(low, low.follower).length, 1);
  asks.stop();
  sim.node(low.leader).crash();
  assert.equal(resultOf(sendTo(low.key, "incr")), 6);
  settle();
});

function rangeOf({ sendTo }: TransactionCluster, { prefix }: TestScope): OpenRequest {
  const body = { from: "", to: RANGE_END, reverse: false, limit: 9 };
  return sendTo(prefix, "", { operation: "range", body });
}

function valuesIn({ outcome }: OpenRequest): readonly unknown[] | undefined {
  const page = outcome && decodeRangeResult((outcome as ResultOutcome).result)!;
  return page?.entries.map(({ values }) => utf8Decode(values[0]!));
}

function runOf({ sendTo, newCall }: TransactionCluster, ...keys: readonly Key[]): OpenRequest {
  const later = keys.slice(1).map((key) => commandRequest(key, redisCall("incr")));
  return sendTo(keys[0]!, "incr", { later, call: newCall() });
}

test("rule X1: a participant refuses a part with a key outside of the scope that it names", () => {
  const cluster = transactionCluster();
  const { low, sendStep, holdsOf, read, settle } = cluster;
  const beside = besideOf(cluster, low);
  const step = unknownPrepareOf(cluster);
  for (const keys of [[beside.key], [low.key, beside.key]]) {
    assert.equal(
      sendStep(step, { items: keys.map((key) => mutate(key)) }).result,
      "QUORUM_NOT_MET",
    );
  }
  assert.deepEqual([holdsOf(low), holdsOf(beside), read(beside.key)], [[], [], "not-found"]);
  settle();
});

test("rule X1: the hold of a part that only checks outlasts the term of its leader", () => {
  const { low, high, commit, holdResponses, endTerm, sendTo, resultOf, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([put(high.key, "1")], { checks: [absent(low.key)] });
  endTerm(low);
  const write = sendTo(low.key, "incr", {}, 100);
  assert.equal(write.result, undefined);
  prepared.release();
  assert.deepEqual([resultOf(open), resultOf(write)], ["result", 1]);
  settle();
});

test("rule X2: a scope is held from the proposal of its prepare", () => {
  const { low, high, commit, holdLog, sendTo, read, resultOf, settle } = transactionCluster();
  assert.equal(sendTo(low.key, "incr").result, 1);
  const entries = holdLog(low);
  const open = commit([mutate(low.key, "incrby 10"), mutate(high.key)]);
  const write = sendTo(low.key, "incr");
  entries.release();
  assert.deepEqual([resultOf(open), resultOf(write), read(low.key)], ["result", 12, "12"]);
  settle();
});

test("rule X2: a range waits until the finish is in the rows", () => {
  const cluster = transactionCluster();
  const { low, high, commit, holdSteps, holdLog, holdsOf, intentOf, settle } = cluster;
  const finishes = holdSteps("apply");
  commit([put(low.key, "1"), put(low.keyOf("b"), "2"), put(high.key, "3")]);
  const early = rangeOf(cluster, low);
  const entries = holdLog(low);
  finishes.release();
  const late = rangeOf(cluster, low);
  assert.deepEqual([early.result, late.result], [undefined, undefined]);
  entries.release();
  assert.deepEqual([valuesIn(early), valuesIn(late)].flat(), ["1", "2", "1", "2"]);
  assert.deepEqual([holdsOf(low), intentOf(low)], [[], undefined]);
  settle();
});

test("rule X2: a run ends before a command of a held scope", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps, sendTo, newCall, read, settle } = cluster;
  const beside = besideOf(cluster, low);
  // A get or a put of a run needs no prepare once the rows of the voters are known to agree.
  const warmed = runOf(cluster, beside.key, low.key);
  assert.deepEqual(laterOutcomesOf(warmed.outcome!).map(resultIn), [1]);
  sim.runFor(1_000);
  read(low.key);
  const finishes = holdSteps("apply");
  commit([put(low.key, "5"), put(high.key, "5")]);
  for (const command of [
    clientRequest({ operation: "get", key: low.key }),
    clientRequest({ operation: "put", key: low.key, value: utf8Encode("9") }),
    commandRequest(low.key, redisCall("incr")),
  ]) {
    const later = [commandRequest(beside.keyOf("b"), redisCall("incr")), command];
    const { outcome } = sendTo(beside.key, "incr", { later, call: newCall() });
    assert.equal(laterOutcomesOf(outcome!).length, 1);
  }
  finishes.release();
  assert.equal(read(low.key), "5");
  settle();
});

test("rule X2: a run does not remove an expired key of a held scope", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps, holdLog, sendTo, read, resultOf, settle } = cluster;
  const beside = besideOf(cluster, low);
  sendTo(beside.key, "set 1 px 10");
  sendTo(low.key, "set 5 px 150");
  // The run has chosen its keys before the prepare, and waits for the removal of the first one.
  const [entries, finishes] = [holdLog(low), holdSteps("apply")];
  const run = sendTo(beside.key, "", {
    later: [clientRequest({ operation: "get", key: low.key })],
  });
  const open = commit([mutate(low.key, "persist"), mutate(high.key)]);
  sim.runFor(100);
  // A node reads its wall clock when a request arrives.
  sendTo(beside.keyOf("b"));
  entries.release();
  finishes.release();
  assert.deepEqual([resultOf(open), resultOf(run)], ["result", "not-found"]);
  assert.equal(read(low.key), "5");
  settle();
});

test("rule X2: a run does not wait for an expired key of a scope that is held already", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps, sendTo, read, settle } = cluster;
  const beside = besideOf(cluster, low);
  sendTo(low.key, "set 5 px 100");
  const finishes = holdSteps("apply");
  commit([mutate(low.key, "persist"), mutate(high.key)]);
  sim.runFor(50);
  assert.equal(runOf(cluster, beside.key, low.key).result, 1);
  finishes.release();
  assert.equal(read(low.key), "5");
  settle();
});

test("rule X2: one member neither reads nor overwrites a held key directly", () => {
  const { sim, low, high, commit, newCall, sendTo, intentOf, read, resultOf, settle } =
    transactionCluster({ nodes: 1, replicas: 1 });
  assert.equal(commit([put(low.key, "1"), put(high.key, "1")]).result, "result");
  sim.node(low.leader).slowDisk(30);
  const open = commit([mutate(low.key), mutate(high.key)], { forMs: 0 });
  assert.ok(sim.runUntil(() => intentOf(low) !== undefined, { within: 200 }));
  const get = sendTo(low.key, "", PLAIN_GET, 1);
  const write = sendTo(low.key, "", { ...putOf("9"), call: asLocal(newCall()) }, 1);
  assert.deepEqual([resultOf(open), get.result, write.result], ["result", undefined, undefined]);
  assert.deepEqual([resultOf(write), valueOf(get), read(low.key)], ["stored", "2", "9"]);
  settle();
});

test("rule X3: one member keeps a hold through a power cut, and ends it for good", () => {
  const { sim, low, high, commit, newCall, holdsOf, read, resultOf, settle } = transactionCluster({
    nodes: 1,
    replicas: 1,
  });
  const [node, items] = [sim.node(low.leader), [mutate(low.key), mutate(high.key)]];
  assert.equal(commit(items).result, "result");
  assert.deepEqual(holdsOf(low), []);
  node.slowDisk(30);
  assert.equal(resultOf(commit(items, { call: asLocal(newCall()), forMs: 0 })), "result");
  node.crash(POWER_CUT);
  node.resetDiskSpeed();
  node.restart();
  assert.deepEqual([read(low.key), read(high.key)], ["2", "2"]);
  settle();
});

test("rule X3: an entry lists each hold of its log until that one is finished", () => {
  const cluster = transactionCluster();
  const { low, high, commit, holdsOf, endTerm, sendTo, stepsOf, settle } = cluster;
  const beside = besideOf(cluster, low);
  const [finishes] = holdFinishesAndAsks(cluster);
  commit([low.key, low.keyOf("b"), low.keyOf("a", "other"), high.key].map((key) => mutate(key)));
  commit([mutate(beside.key), mutate(high.key)]);
  const [first, second] = stepsOf("prepare").map(({ step: { attempt, decisionKey, scope } }) => {
    return { attempt, decisionKey, scope };
  });
  const holds = [
    { ...first, buckets: [BUCKET, "other"] },
    { ...second, buckets: [BUCKET] },
  ];
  assert.deepEqual([...holdsOf(low), ...holdsOf(beside)], holds);
  endTerm(low);
  const reads = [sendTo(low.key), sendTo(beside.key)];
  finishes.deliver(1);
  assert.deepEqual([...holdsOf(low), ...holdsOf(beside)], [holds[1]]);
  assert.deepEqual(reads.map(valueOf), ["1", undefined]);
  finishes.release();
  assert.deepEqual(reads.map(valueOf), ["1", "1"]);
  settle();
});

test("rule X3: a new leader that has missed the intent reads it from a quorum", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, hold, holdSteps, intentOf, sendTo, read, settle } = cluster;
  const missed = hold({ kind: "log-accept", from: low.leader, to: low.follower });
  holdSteps("apply");
  commit([put(low.key, "5"), remove(low.keyOf("b")), put(high.key, "5")]);
  for (let count = 0; count < 3; count++) sendTo(besideOf(cluster, low).key, "incr");
  assert.equal(intentOf(low, low.follower), undefined);
  missed.stop();
  sim.node(low.leader).crash();
  assert.equal(read(low.key), "5");
  settle();
});

test("holds: a prepare that is dropped before its entry releases its scope", () => {
  const cluster = transactionCluster();
  const { low, high, commit, holdLog, holdSteps, holdsOf, sendTo, resultOf, settle } = cluster;
  const beside = besideOf(cluster, low);
  sendTo(low.key, "incr");
  const [entries] = [holdLog(low), holdSteps("drop"), holdSteps("ask")];
  sendTo(beside.key, "incr");
  const open = commit([mutate(low.key, "incrby 10"), mutate(high.key)], { timeoutMs: 60 });
  const write = sendTo(low.key, "incr");
  assert.deepEqual([resultOf(open), write.result], ["QUORUM_NOT_MET", undefined]);
  entries.release();
  assert.deepEqual([write.result, holdsOf(low)], [2, []]);
  settle();
});

test("holds: a request that waits for a hold starts over when the term ends", () => {
  const { low, high, commit, holdSteps, endTerm, sendTo, settle } = transactionCluster();
  const finishes = holdSteps("apply");
  commit([put(low.key, "5"), put(high.key, "5")]);
  const get = sendTo(low.key);
  finishes.stop();
  endTerm(low);
  sendTo(high.key, "", {}, 100);
  assert.equal(valueOf(get), "5");
  settle();
});

test("holds: a hold that lasts keeps its leader, and requests for its scope are refused", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, hold, sendTo, read, resultOf, settle } = cluster;
  const held = holdFinishesAndAsks(cluster);
  commit([put(low.key, "5"), put(high.key, "5")]);
  const elections = hold({ kind: "log-prepare" });
  assert.equal(resultOf(sendTo(low.key, "incr")), "OVERLOADED");
  sim.runFor(4_000);
  assert.equal(sendTo(low.key).result, "OVERLOADED");
  assert.deepEqual(elections.messages, []);
  for (const each of [...held, elections]) each.release();
  assert.equal(read(low.key), "5");
  settle();
});

test("holds: all groups of a partition are one scope, which a slot of it does not share", () => {
  const buckets = { one: { group: "one" }, two: { group: "two" } };
  const { sim, findScope, commit, holdSteps, holdsOf, sendTo, read, settle } = transactionCluster({
    buckets,
  });
  const groups = ["one", "two"].map((bucket) => findScope(() => true, bucket));
  const [group, other] = groups as [TestScope, TestScope];
  assert.equal(group.scope, SLOT_COUNT + group.partition);
  const slot = findScope(
    ({ scope }) => scope === sim.layout.partitioner.firstSlotOf(group.partition),
  );
  const home = findScope(({ leader }) => leader !== group.leader);
  const finishes = holdSteps("apply");
  const items = [group, other, home].map(({ key }) => put(key, "5"));
  assert.equal(commit(items, { key: home.key }).result, "result");
  assert.equal(holdsOf(group).length, 1);
  const get = sendTo(keyOf("one", "unrelated"));
  assert.deepEqual([get.result, sendTo(slot.key, "incr").result], [undefined, 1]);
  finishes.release();
  assert.deepEqual([get.result, read(group.key), read(other.key)], ["not-found", "5", "5"]);
  settle();
});
