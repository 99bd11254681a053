/** Attempts that outlast the timeouts of their callers, as those across regions do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { resent } from "../../support/scenarios/log-calls.ts";
import { absent, put, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";

for (const [result, isPresent] of [
  ["result", false],
  ["CONFLICT", true],
] as const) {
  test(`the resend of a slow attempt without writes finds its ${result}, and starts no other`, () => {
    const { low, middle, high, commit, newCall, holdResponses, stepsOf, settle } =
      transactionCluster();
    const checks = [low, middle, high].map(({ key }) => absent(key));
    assert.equal(commit([], { checks }).result, "result");
    if (isPresent) commit([put(middle.key, "1")]);
    const [call, response] = [newCall(), holdResponses("prepare", low)];
    const first = commit([], { checks, call, forMs: 400 });
    response.release();
    settle();
    const prepares = stepsOf("prepare").length;
    const resend = commit([], { checks, call: resent(call) });
    assert.deepEqual([first.result, resend.result], [result, result]);
    assert.equal(stepsOf("prepare").length, prepares);
    settle();
  });
}

test("a write waits for an old hold whose home reports that the attempt is open", () => {
  const { low, middle, high, commit, holdResponses, sendTo, resultOf, settle } =
    transactionCluster();
  const response = holdResponses("prepare", middle);
  const items = [low, middle, high].map(({ key }) => put(key, "1"));
  const slow = commit(items, { timeoutMs: 10_000, forMs: 2_000 });
  const write = sendTo(low.key, "incr", {}, 300);
  assert.equal(write.result, undefined);
  response.release();
  assert.deepEqual([slow, write].map(resultOf), ["result", 2]);
  settle();
});
