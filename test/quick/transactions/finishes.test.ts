/** Late and repeated finishes, and the obstacles that a finish must pass. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { mutate, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";

test("rule X9: a late finish does not decide a later attempt", () => {
  const { low, high, commit, holdResponses, holdsOf, steps, sendStep, read, settle } =
    transactionCluster();
  const items = [mutate(low.key), mutate(high.key)];
  assert.equal(commit(items).result, "result");
  const prepared = holdResponses("prepare");
  const open = commit(items);
  for (const kind of ["apply", "drop"] as const) {
    assert.equal(sendStep({ ...steps[0]!.step, kind }).result, "result");
    assert.equal(holdsOf(low).length, 1);
  }
  prepared.release();
  assert.deepEqual([open.result, read(low.key), read(high.key)], ["result", "2", "2"]);
  settle();
});

test("rule X12: a client cannot send a step", () => {
  const { low, high, commit, holdResponses, holdsOf, steps, sendTo, read, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  commit([mutate(low.key), mutate(high.key)]);
  for (const kind of ["prepare", "apply", "drop", "ask"] as const) {
    const body = { ...steps[0]!.body, step: { ...steps[0]!.step, kind } };
    for (const forwarded of [false, true]) {
      assert.equal(
        sendTo(low.key, "", { operation: "batch", body, forwarded }, 1).result,
        "FORBIDDEN",
      );
    }
  }
  assert.equal(holdsOf(low).length, 1);
  prepared.release();
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});
