/** A removal in a linearizable bucket is one commit, or has no effect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyView } from "#src/core/model/crdt/key-view.ts";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { type CallCluster, callCluster, resent } from "../../support/scenarios/log-calls.ts";

const MEMBERS = 32;
const DELETE = { operation: "delete" } as const;

/** Each member of the sorted set has its own row, and a commit has room for six rows. */
function withSortedSet(nodes: number, settings: BucketSettings = {}): CallCluster {
  const cluster = callCluster({
    nodes,
    buckets: { linearizable: { kind: "linearizable", ...settings } },
    collections: { rowLimits: { parts: 1, bytes: 1_024 } },
    config: { recordBytesMax: 4_096 },
  });
  for (let at = 0; at < MEMBERS; at += 2) cluster.ask(cluster.first, `zadd 1 ${at} 1 ${at + 1}`);
  return cluster;
}

test("rule L21: a removal or a replacement that does not fit in one commit has no effect", () => {
  const { first, newCall, ask, check } = withSortedSet(3);
  for (const line of ["zremrangebyrank 1 -1", "set text"]) {
    for (const call of [newCall(), resent(newCall())]) {
      assert.equal(ask(first, line, { call }), "VALUE_TOO_LARGE");
    }
  }
  assert.deepEqual([ask(first, "zcard"), ask(first, "zremrangebyrank 0 3")], [MEMBERS, 4]);
  check();
});

for (const [nodes, feature, settings] of [
  [3, "a change feed", { journal: { retentionMs: 600_000 } }],
  [5, "a size limit", { maxBytes: 1_000_000, policy: "reject" }],
] as const) {
  test(`rule L21: a delete is one commit in a bucket with ${feature}`, () => {
    const { sim, first, second, newCall, send, ask, hold, check } = withSortedSet(nodes, settings);
    const call = newCall();
    hold({ to: first, kind: "log-accepted" });
    send(first, "", { ...DELETE, call });
    sim.node(first).crash();
    sim.runFor(500);
    assert.equal(ask(second, "", { ...DELETE, call: resent(call) }), "deleted");
    assert.equal(ask(second, "zcard"), 0);
    check();
  });
}

test("rule L21: a write acts once if its term ends while it frees the rows of a deleted key", () => {
  const { first, second, newCall, send, resultOf, ask, hold, lead, check } = withSortedSet(3);
  assert.equal(ask(first, "", DELETE), "deleted");
  const acceptances = hold({ to: first, kind: "log-accepted" });
  const write = send(first, "rpush new", { call: newCall() });
  acceptances.deliver();
  acceptances.stop();
  lead(second);
  assert.deepEqual([resultOf(write), ask(first, "llen")], [1, 1]);
  check();
});

test("removals: a delete that needs a dot, and gets none, has no effect", (t) => {
  const { first, ask, check } = withSortedSet(3);
  t.mock.method(Replica.prototype, "nextDot", () => undefined);
  assert.deepEqual([ask(first, "", DELETE), ask(first, "zcard")], ["OVERLOADED", MEMBERS]);
  check();
});

test("removals: a write first removes the parts that another type hides, in any number", (t) => {
  const { first, ask, check } = withSortedSet(3);
  function* allPaths(this: KeyView): Generator<string> {
    yield* this.stored.nameOrder("sorted-set").paths(0, MEMBERS);
  }
  t.mock.getter(KeyView.prototype, "hasObsoleteData", () => true);
  t.mock.method(KeyView.prototype, "hiddenPaths", allPaths, { times: 1 });
  assert.deepEqual([ask(first, "zadd 1 new"), ask(first, "zcard")], [1, MEMBERS - 6 + 1]);
  check();
});

test("removals: the eviction of a large collection frees its rows, and spares other keys", () => {
  const { sim, client, first, ask, check } = withSortedSet(3, { group: "g" });
  const key = client.keyOf("{0}newer");
  const limit = { kind: "linearizable", group: "g", policy: "lru" } as const;
  sim.changeBucket("linearizable", { ...limit, maxBytes: 1_000_000 }, first);
  sim.runFor(15_000);
  assert.equal(ask(first, "set kept", { key }), "OK");
  sim.changeBucket("linearizable", { ...limit, maxBytes: 500 }, first);
  sim.runFor(1_500);
  assert.deepEqual([ask(first, "zcard"), ask(first, "get", { key })], [0, "kept"]);
  check();
});
