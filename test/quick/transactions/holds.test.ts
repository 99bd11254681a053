/** What a participant holds, for how long, and what waits for it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { valueOf } from "../../support/scenarios/one-member.ts";
import { absent, put, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";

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

test("rule X3: a new term inherits a hold through later entries, and applies its intent", () => {
  const { sim, low, high, findScope, commit, holdSteps, holdsOf, sendTo, resultOf, settle } =
    transactionCluster();
  const other = findScope((each) => each.partition === low.partition && each.scope !== low.scope);
  holdSteps("apply");
  const asks = holdSteps("ask");
  assert.equal(commit([put(low.key, "5"), put(high.key, "5")]).result, "result");
  for (const count of [1, 2, 3]) assert.equal(sendTo(other.key, "incr").result, count);
  assert.equal(holdsOf(low, low.follower).length, 1);
  asks.stop();
  sim.node(low.leader).crash();
  assert.equal(resultOf(sendTo(low.key, "incr")), 6);
  settle();
});
