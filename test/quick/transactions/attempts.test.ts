/** The attempts of a home, through lost steps, ended terms and resent calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { resent } from "../../support/scenarios/log-calls.ts";
import {
  ASKED_MS,
  mutate,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

test("rule X4: a prepare whose response is lost ends the attempt, and is not sent again", () => {
  const { sim, low, high, commit, holdResponses, steps, read, resultOf, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  prepared.stop();
  sim.node(low.leader).crash();
  // The home has lost a voter too, so its request starts over.
  assert.equal(resultOf(open), "result");
  const prepares = steps.filter(({ step }) => step.kind === "prepare");
  assert.equal(new Set(prepares.map(({ step }) => step.attempt)).size, prepares.length);
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

test("rule X5: an attempt does not commit after its term has ended", () => {
  const { sim, low, high, commit, holdResponses, endTerm, steps, decisionOf, read, ...rest } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  endTerm(high);
  prepared.release();
  assert.equal(rest.resultOf(open), "result");
  sim.runFor(ASKED_MS);
  const attempts = steps.filter(({ step }) => step.kind === "prepare").map(({ step }) => step);
  assert.equal(attempts.length, 2);
  assert.notEqual(attempts[0]!.attempt, attempts[1]!.attempt);
  assert.equal(decisionOf(high)?.attempt, attempts[1]!.attempt);
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  rest.settle();
});

test("rule X5: a home does not drop an attempt whose decision the next term chooses", () => {
  const { low, high, commit, holdResponses, holdLog, endTerm, steps, read, resultOf, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  const votes = holdLog(high, "log-accepted");
  prepared.release();
  votes.stop();
  endTerm(high);
  assert.equal(resultOf(open), "result");
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  assert.ok(!steps.some(({ step }) => step.kind === "drop"));
  settle();
});

test("rule X8: an attempt prepares its scopes in their order, one after the other", () => {
  const { low, middle, high, commit, holdResponses, steps, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(high.key), mutate(middle.key), mutate(low.key)]);
  const scopes = (): number[] => steps.map(({ step }) => step.scope);
  assert.deepEqual(scopes(), [low.scope]);
  prepared.deliver();
  assert.deepEqual([scopes(), open.result], [[low.scope, middle.scope], undefined]);
  prepared.release();
  assert.equal(open.result, "result");
  settle();
});

test("rule X10: the key of a request names its home, which has the reply for a resend", () => {
  const { low, middle, high, commit, newCall, decisionOf, read, settle } = transactionCluster();
  const [items, call] = [[low, middle, high].map(({ key }) => mutate(key)), newCall()];
  assert.equal(commit(items, { key: middle.key, call }).result, "result");
  assert.deepEqual(decisionOf(middle)?.scopes, [low.scope, high.scope]);
  assert.equal(commit(items, { key: middle.key, call: resent(call) }).result, "result");
  assert.deepEqual([read(low.key), read(middle.key), read(high.key)], ["1", "1", "1"]);
  settle();
});
