/** How a participant learns a decision, and when a home uses a decision row again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ASKED_MS,
  mutate,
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
