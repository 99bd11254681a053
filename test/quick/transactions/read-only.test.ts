/** An attempt without writes has no decision, so its holds must last until it has taken effect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  absent,
  put,
  remove,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

test("rule X1: an attempt without writes stays held until what its home has read is chosen", () => {
  const { low, high, commit, checkOf, holdLog, holdsOf, stored, sendTo, resultOf, settle } =
    transactionCluster();
  assert.equal(commit([put(low.key, "1"), put(high.key, "1")]).result, "result");
  const checks = [checkOf(low.key), absent(high.key)];
  const entries = holdLog(high);
  const removal = commit([remove(high.key)]);
  const audit = commit([], { checks });
  // If this write were acknowledged, a later range would still show the key that the audit has
  // seen as deleted before the write.
  const write = sendTo(low.key, "incr");
  assert.deepEqual([write.result, holdsOf(low).length, stored(high.key)], [undefined, 1, "1"]);
  entries.release();
  assert.deepEqual([removal, audit, write].map(resultOf), ["result", "result", 2]);
  settle();
});

test("an attempt without writes stores no decision if its home has no pending changes", () => {
  const { low, high, commit, decisionOf, holdsOf, settle } = transactionCluster();
  assert.equal(commit([], { checks: [absent(low.key), absent(high.key)] }).result, "result");
  assert.deepEqual([decisionOf(high), holdsOf(low)], [undefined, []]);
  settle();
});

test("rule X2: a scope without an intent serves reads and checks, but no batch that writes", () => {
  const { low, high, commit, holdResponses, sendTo, resultOf, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([put(high.key, "1")], { checks: [absent(low.key)] });
  prepared.stop();
  const [get, check] = [sendTo(low.key), commit([], { checks: [absent(low.key)] })];
  const write = commit([put(low.key, "1")]);
  assert.deepEqual([get.result, check.result, write.result], ["not-found", "result", undefined]);
  prepared.deliver();
  assert.deepEqual([resultOf(open), resultOf(write)], ["result", "result"]);
  settle();
});

test("rule X2: a part whose writes change nothing makes reads wait, because it returns a token", () => {
  const { low, high, commit, holdResponses, sendTo, resultOf, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([remove(low.key), put(high.key, "1")]);
  prepared.stop();
  const get = sendTo(low.key);
  assert.equal(get.result, undefined);
  prepared.deliver();
  assert.deepEqual([resultOf(open), resultOf(get)], ["result", "not-found"]);
  settle();
});
