/** How a participant learns a decision, and when a home uses a decision row again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { failed } from "#src/core/protocol/outcomes.ts";
import {
  absent,
  ASKED_MS,
  mutate,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

test("rule X6: an ask fails while its attempt is open, and the participant keeps its hold", () => {
  const { sim, low, high, commit, holdResponses, holdsOf, steps, read, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  sim.runFor(ASKED_MS);
  const asks = steps.filter(({ step }) => step.kind === "ask");
  assert.deepEqual([asks.map(({ result }) => result), holdsOf(low).length], [["OVERLOADED"], 1]);
  prepared.release();
  assert.deepEqual([open.result, read(low.key), read(high.key)], ["result", "1", "1"]);
  settle();
});

test("rule X7: a decision row is not used again before its participants have finished", () => {
  const { low, middle, high, commit, holdSteps, decisionOf, read, settle } = transactionCluster();
  holdSteps("apply", low);
  assert.equal(commit([mutate(low.key), mutate(high.key)]).result, "result");
  assert.equal(commit([mutate(middle.key), mutate(high.key)]).result, "result");
  const scopes = [0, 1].map((index) => decisionOf(high, index)?.scopes);
  assert.deepEqual(scopes, [[low.scope], [middle.scope]]);
  assert.deepEqual([read(low.key), read(middle.key), read(high.key)], ["1", "1", "2"]);
  settle();
});

/** Returns the participants of the decisions in the first rows of the home. */
function rowsOf({ high, decisionOf }: TransactionCluster): readonly unknown[] {
  return [0, 1, 2].map((index) => decisionOf(high, index)?.scopes);
}

test("rule X6: a participant that misses its finish asks for the decision, and applies it", () => {
  const { sim, low, high, commit, holdSteps, holdsOf, stepsOf, stored, settle } =
    transactionCluster();
  holdSteps("apply");
  commit([mutate(low.key), mutate(high.key)]);
  assert.deepEqual([stepsOf("ask"), holdsOf(low).length], [[], 1]);
  sim.runFor(ASKED_MS);
  assert.deepEqual([holdsOf(low), stored(low.key)], [[], "1"]);
  sim.runFor(2 * ASKED_MS);
  assert.equal(stepsOf("ask").length, 1);
  settle();
});

test("rule X6: an ask waits for a decision that is pending after its request has timed out", () => {
  const { sim, low, high, commit, holdLog, holdsOf, stepsOf, read, resultOf, settle } =
    transactionCluster();
  const items = [mutate(low.key), mutate(high.key)];
  commit(items);
  const entries = holdLog(high);
  assert.equal(resultOf(commit(items, { timeoutMs: 100 })), "OUTCOME_UNKNOWN");
  sim.runFor(2 * ASKED_MS);
  assert.deepEqual(
    [stepsOf("ask").map(({ result }) => result), holdsOf(low).length],
    [[undefined], 1],
  );
  entries.release();
  assert.deepEqual([read(low.key), read(high.key)], ["2", "2"]);
  settle();
});

test("rule X6: a participant drops an attempt whose decision was proposed, but never sent", () => {
  const { sim, low, high, commit, holdLog, sendTo, read, resultOf, settle } = transactionCluster();
  const items = [mutate(low.key), mutate(high.key)];
  commit(items);
  const entries = holdLog(high);
  sendTo(high.keyOf("b"), "incr");
  assert.equal(resultOf(commit(items, { timeoutMs: 100 })), "QUORUM_NOT_MET");
  sim.runFor(ASKED_MS);
  entries.release();
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

test("rule X6: a home that has missed a decision reads it from a quorum", () => {
  const { sim, low, high, commit, hold, holdSteps, decisionOf, sendTo, read, settle } =
    transactionCluster();
  const missed = hold({ kind: "log-accept", from: high.leader, to: high.follower });
  const finishes = holdSteps("apply");
  assert.equal(commit([mutate(low.key), mutate(high.key)]).result, "result");
  for (let count = 0; count < 3; count++) sendTo(high.keyOf("b"), "incr");
  assert.equal(decisionOf(high, 0, high.follower), undefined);
  for (const held of [missed, finishes]) held.stop();
  sim.node(high.leader).crash();
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

test("rule X6: a participant drops its intent if the home has crashed before the decision", () => {
  const { sim, low, high, commit, holdResponses, intentOf, read, settle } = transactionCluster();
  holdResponses("prepare");
  commit([mutate(low.key), mutate(high.key)]);
  assert.deepEqual(
    intentOf(low)?.rows.map(({ key }) => key),
    [low.key],
  );
  sim.node(high.leader).crash();
  assert.deepEqual([read(low.key), read(high.key)], ["not-found", "not-found"]);
  assert.equal(intentOf(low), undefined);
  settle();
});

test("decision rows: attempts that follow each other use one row, and verify it once", () => {
  const cluster = transactionCluster();
  const { low, middle, high, commit, stepsOf, decisionOf, settle } = cluster;
  const items = [low, middle, high].map(({ key }) => mutate(key));
  const results = [[], [absent(middle.key)], []].map((checks) => commit(items, { checks }).result);
  assert.deepEqual(results, ["result", "CONFLICT", "result"]);
  assert.deepEqual(rowsOf(cluster), [[low.scope, middle.scope], undefined, undefined]);
  assert.equal(decisionOf(high)!.attempt, stepsOf("prepare").at(-1)!.step.attempt);
  assert.equal(stepsOf("apply").length, 4);
  settle();
});

test("rule X7: concurrent attempts have a row each", () => {
  const cluster = transactionCluster();
  const { low, middle, high, commit, holdResponses, read, settle } = cluster;
  commit([mutate(low.key), mutate(high.key)]);
  const prepared = holdResponses("prepare");
  for (const { key } of [low, middle]) commit([mutate(key), mutate(high.key)]);
  prepared.release();
  assert.deepEqual(rowsOf(cluster), [[low.scope], [middle.scope], undefined]);
  assert.deepEqual([low.key, middle.key, high.key].map(read), ["2", "1", "3"]);
  settle();
});

test("rule X7: a new term finishes the participants of a row before it uses the row", () => {
  const cluster = transactionCluster();
  const { low, middle, high, commit, holdSteps, endTerm, stored, resultOf, settle } = cluster;
  const [finishes] = [holdSteps("apply"), holdSteps("ask")];
  commit([mutate(low.key), mutate(high.key)]);
  finishes.stop();
  endTerm(high);
  assert.equal(resultOf(commit([mutate(middle.key), mutate(high.key)])), "result");
  assert.deepEqual(
    [stored(low.key), ...rowsOf(cluster)],
    ["1", [middle.scope], undefined, undefined],
  );
  settle();
});

for (const order of ["before", "after"]) {
  test(`rule X7: a row stays in use if one finish fails ${order} another one succeeds`, () => {
    const cluster = transactionCluster();
    const { low, middle, high, commit, holdSteps, holdResponses, stepsOf, stored, settle } =
      cluster;
    const [lost, delayed] = [holdSteps("apply", low), holdResponses("apply", middle)];
    holdSteps("ask");
    commit([low, middle, high].map(({ key }) => mutate(key)));
    if (order === "after") delayed.release();
    stepsOf("apply")[0]!.fail(failed("QUORUM_NOT_MET", ""));
    delayed.release();
    lost.stop();
    assert.equal(commit([mutate(middle.key), mutate(high.key)]).result, "result");
    assert.deepEqual(
      [stored(low.key), ...rowsOf(cluster)],
      ["1", [middle.scope], undefined, undefined],
    );
    settle();
  });
}

test("rule X7: a row stays in use while one of its finishes has no response", () => {
  const cluster = transactionCluster();
  const { low, middle, high, commit, holdSteps, read, settle } = cluster;
  holdSteps("apply", low);
  commit([low, middle, high].map(({ key }) => mutate(key)));
  assert.equal(commit([mutate(middle.key), mutate(high.key)]).result, "result");
  assert.deepEqual(rowsOf(cluster), [[low.scope, middle.scope], [middle.scope], undefined]);
  assert.equal(read(low.key), "1");
  settle();
});

test("rule X7: a row whose decision has an unknown fate is verified before its next use", () => {
  const cluster = transactionCluster();
  const { low, middle, high, commit, holdLog, holdSteps, stored, resultOf, settle } = cluster;
  const items = [mutate(low.key), mutate(high.key)];
  commit(items);
  const [entries] = [holdLog(high), holdSteps("ask")];
  assert.equal(resultOf(commit(items, { timeoutMs: 100 })), "OUTCOME_UNKNOWN");
  const next = commit([mutate(middle.key), mutate(high.key)]);
  entries.release();
  assert.equal(resultOf(next), "result");
  assert.deepEqual(
    [stored(low.key), ...rowsOf(cluster)],
    ["2", [middle.scope], undefined, undefined],
  );
  settle();
});

test("rule X7: a home passes over the rows of a participant that does not respond", () => {
  const cluster = transactionCluster();
  const { low, middle, high, findScope, commit, holdSteps, stepsOf, read, settle } = cluster;
  const beside = findScope((each) => each.partition === low.partition && each.scope !== low.scope);
  const held = [holdSteps("apply", low), holdSteps("apply", beside), holdSteps("ask")];
  for (const { key } of [low, beside]) commit([mutate(key), mutate(high.key)]);
  cluster.endTerm(high);
  const items = [mutate(middle.key), mutate(high.key)];
  const failLast = (): void => stepsOf("apply").at(-1)!.fail(failed("QUORUM_NOT_MET", ""));
  const first = commit(items, { forMs: 150 });
  for (const _ of [low, beside]) failLast();
  assert.equal(first.result, "QUORUM_NOT_MET");
  const second = commit(items);
  assert.equal(stepsOf("apply").at(-1)!.step.scope, low.scope);
  failLast();
  assert.equal(cluster.resultOf(second), "result");
  assert.deepEqual(rowsOf(cluster), [[low.scope], [beside.scope], [middle.scope]]);
  for (const each of held) each.release();
  assert.deepEqual([low.key, beside.key, high.key].map(read), ["1", "1", "3"]);
  settle();
});

test("rule X7: a home does not use a row that it has failed to read", () => {
  const cluster = transactionCluster();
  const { sim, low, middle, high, commit, holdLog, holdSteps, sendTo, resultOf, settle } = cluster;
  const [finishes] = [holdSteps("apply"), holdSteps("ask")];
  commit([mutate(low.key), mutate(high.key)]);
  cluster.endTerm(high);
  resultOf(sendTo(high.key));
  const confirmations = holdLog(high, "log-confirm");
  const open = commit([mutate(middle.key), mutate(high.key)], { timeoutMs: 5_000 });
  sim.runFor(1_000);
  confirmations.release();
  assert.equal(resultOf(open), "result");
  assert.deepEqual(rowsOf(cluster), [[low.scope], [middle.scope], undefined]);
  finishes.release();
  settle();
});

test("decision rows: an attempt that ends while its row is verified leaves the row free", () => {
  const cluster = transactionCluster();
  const { low, high, commit, holdLog, sendTo, stepsOf, resultOf, settle } = cluster;
  const items = [mutate(low.key), mutate(high.key)];
  sendTo(high.key);
  const confirmations = holdLog(high, "log-confirm");
  assert.equal(resultOf(commit(items, { timeoutMs: 100 })), "QUORUM_NOT_MET");
  confirmations.release();
  assert.deepEqual(stepsOf("prepare"), []);
  holdLog(high, "log-confirm");
  assert.equal(commit(items).result, "result");
  assert.deepEqual(rowsOf(cluster), [[low.scope], undefined, undefined]);
  settle();
});
