/** The rules by which plans keep to the order of the log. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { LinearizableOperation } from "#src/core/replication/coordinator/linearizable.ts";
import type { SimulatedCommand } from "#src/sim/cluster/commands.ts";
import { type CallCluster, callCluster, resent } from "../../support/scenarios/log-calls.ts";
import { KEY } from "../../support/scenarios/log-cluster.ts";
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

const ACCEPTANCES = { kind: "log-accepted" } as const;
const PREFIX = '["p"]';
const RANGE: SimulatedCommand = { kind: "range", key: PREFIX, reverse: false, limit: 9 };
/** Each member of a collection has its own row, and an entry has room for six rows. */
const SMALL_ENTRIES = {
  collections: { rowLimits: { parts: 1, bytes: 1_024 } },
  config: { recordBytesMax: 4_096 },
};

function addMembers({ first, ask }: CallCluster, count: number): void {
  for (let at = 0; at < count; at += 4) ask(first, `sadd ${at} ${at + 1} ${at + 2} ${at + 3}`);
  assert.equal(ask(first, "scard"), count);
}

/** Returns the nodes in the order in which they coordinate the tuples of `PREFIX`. */
function rangeOwners({ sim, client }: CallCluster): readonly [string, string] {
  const [leader, next] = sim.replicas(client.keyOf(PREFIX));
  return [leader!, next!];
}

test("rule L15: a read does not count a replica that has lost its disk since the request began", () => {
  const { sim, first, second, third, run, put, start, finish, hold, isolate, check } = callCluster({
    rebalance: { downTimeoutMs: 1_000 },
    config: { hintBytesMax: 0, hintBytesPerTargetMax: 0, requestTimeoutMs: 20_000 },
  });
  assert.equal(put(first, "1"), "ok");
  const repairs = hold({ kind: "anti-entropy" });
  const cut = isolate(first);
  assert.equal(put(second, "2"), "ok");
  for (const value of ["x", "y"]) run(second, { kind: "put", key: "{0}other", value });
  cut.stop();
  sim.node(third).crash();
  assert.equal(run(first, { kind: "get", key: "{0}other" }).status, "ok");
  sim.runFor(2_000);
  // The script reads its keys only when it ends. The second node has no rows by then.
  const commands = Array.from({ length: 1_000 }, () => ({ kind: "get", key: KEY }) as const);
  const script = start(first, { kind: "script", commands, commits: true });
  sim.node(second).crash();
  sim.node(second).restart("lost");
  sim.runFor(400);
  sim.node(third).restart();
  assert.deepEqual(finish(script).reply?.replies![0]!.values, ["2"]);
  repairs.release();
  check();
});

test("rule L17: plans build on the changes that are in flight and in the queue", () => {
  const { first, send, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  const sent = ["incr", "get", "incr", "getdel", "incr"].map((line) => send(first, line));
  assert.ok(sent.every(({ result }) => result === undefined));
  acceptances.deliver();
  sent.push(send(first, "incr"));
  acceptances.release();
  assert.deepEqual(
    sent.map(({ result }) => result),
    [2, "2", 3, "3", 1, 2],
  );
  check();
});

test("rule L17: no reply shows a pending write that is never chosen", () => {
  const cluster = callCluster();
  const { sim, first, second, send, start, ask, hold, check } = cluster;
  assert.equal(ask(first, "set 1"), "OK");
  hold({ from: first, kind: "log-accept" });
  send(first, "set text");
  const reads = ["get", "incr", "setnx 2"].map((line) => send(first, line));
  const script = start(first, {
    kind: "script",
    commands: [{ kind: "get", key: KEY }],
    commits: false,
  });
  assert.ok(reads.every(({ result }) => result === undefined));
  assert.equal(script.entry, undefined);
  sim.node(first).crash();
  assert.equal(ask(second, "get"), "1");
  check();
});

for (const [type, add, read, options] of [
  ["value", "append", "strlen", {}],
  ["large collection", "rpush", "llen", SMALL_ENTRIES],
] as const) {
  test(`rule L17: the plans of a ${type} run again if a write that they have seen is dropped`, () => {
    const { first, send, resultOf, ask, hold, check } = callCluster(options);
    for (const size of [1, 2]) assert.equal(ask(first, `${add} a`), size);
    const acceptances = hold(ACCEPTANCES);
    const sent = [send(first, `${add} b`), send(first, `${add} c`, { timeoutMs: 50 })];
    sent.push(send(first, read), send(first, `${add} d`));
    acceptances.release();
    assert.deepEqual(sent.map(resultOf), [3, "QUORUM_NOT_MET", 3, 4]);
    assert.equal(ask(first, read), 4);
    check();
  });
}

test("rule L17: a plan does not see the changes that an earlier term has left undecided", () => {
  const { first, second, send, ask, hold, lead, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const lost = hold({ from: first, kind: "log-accept" }, { from: first, kind: "log-promised" });
  const write = send(first, "incrby 10");
  lead(second);
  lost.stop();
  assert.deepEqual([write.result, ask(first, "incr")], ["OUTCOME_UNKNOWN", 2]);
  check();
});

test("rule L18: a batch that checks a range notices a key that is still in the log", () => {
  const cluster = callCluster();
  const { run, start, finish, hold, check } = cluster;
  const [leader] = rangeOwners(cluster);
  assert.deepEqual(run(leader, RANGE).reply?.parts, []);
  const acceptances = hold(ACCEPTANCES);
  const [own, other] = ['["p","own"]', '["p","other"]'];
  start(leader, { kind: "put", key: other, value: "v" });
  const commands = [{ kind: "put", key: own, value: "v" }] as const;
  const batch = start(leader, { kind: "batch", commands, checks: [PREFIX] });
  acceptances.release();
  assert.equal(finish(batch).reply?.error, "CONFLICT");
  assert.deepEqual(run(leader, RANGE).reply?.parts, [[other, "v"]]);
  check();
});

test("rule L18: a plain range does not wait, and has a lower token than the write that it misses", () => {
  const cluster = callCluster();
  const { run, start, finish, hold, check } = cluster;
  const [leader] = rangeOwners(cluster);
  const key = '["p","a"]';
  run(leader, { kind: "put", key, value: "old" });
  const acceptances = hold(ACCEPTANCES);
  const put = start(leader, { kind: "put", key, value: "new" });
  const confirmations = hold({ kind: "log-confirmed" });
  const range = start(leader, RANGE);
  acceptances.release();
  confirmations.release();
  assert.deepEqual(finish(range).reply?.parts, [[key, "old"]]);
  assert.ok(finish(range).token! < finish(put).token!);
  check();
});

/** The leader's clock passes every TTL while `read` runs on it, and then the next node leads. */
function expectNoReturn(
  t: TestContext,
  { sim, check }: CallCluster,
  [leader, next]: readonly [string, string],
  read: (node: string) => unknown,
  absent: unknown,
): void {
  trustOwnClocks(t);
  assert.notDeepEqual(read(leader), absent);
  sim.node(leader).jumpClock(120_000);
  assert.deepEqual(read(leader), absent);
  sim.node(leader).crash();
  assert.deepEqual(read(next), absent);
  check();
}

test("rule L19: a value that was seen as expired does not return under a slower clock", (t) => {
  const cluster = callCluster();
  const { first, second, ask } = cluster;
  ask(first, "set v PX 60000");
  expectNoReturn(t, cluster, [first, second], (node) => ask(node, "get"), null);
});

for (const [members, size] of [
  [4, "fits into"],
  [16, "is too large for"],
] as const) {
  test(`rule L19: an expired collection that ${size} one entry does not return`, (t) => {
    const cluster = callCluster(SMALL_ENTRIES);
    const { first, second, ask } = cluster;
    addMembers(cluster, members);
    ask(first, "pexpire 60000");
    expectNoReturn(t, cluster, [first, second], (node) => ask(node, "scard"), 0);
  });
}

test("rule L19: the keys that a range has left out as expired do not return", (t) => {
  const cluster = callCluster();
  const { run } = cluster;
  const owners = rangeOwners(cluster);
  for (const [name, ttlMs] of Object.entries({ a: 60_000, b: 600_000, c: 60_000 })) {
    run(owners[0], { kind: "put", key: `["p","${name}"]`, value: name, ttlMs });
  }
  const read = (node: string) => run(node, RANGE).reply?.parts?.map(([, value]) => value);
  expectNoReturn(t, cluster, owners, read, ["b"]);
});

test("rule L19: no read sees a key as expired while its removal may still be lost", (t) => {
  trustOwnClocks(t);
  const cluster = callCluster();
  const { sim, run, start, hold, check } = cluster;
  const [leader] = rangeOwners(cluster);
  const key = '["p","a"]';
  run(leader, { kind: "put", key, value: "v", ttlMs: 60_000 });
  sim.node(leader).jumpClock(120_000);
  const entries = hold({ kind: "log-accept" });
  const reads = [start(leader, RANGE), start(leader, RANGE), start(leader, { kind: "get", key })];
  assert.ok(reads.every(({ entry }) => entry === undefined));
  entries.release();
  assert.deepEqual(
    reads.map(({ entry }) => entry?.reply),
    [{ parts: [] }, { parts: [] }, { values: [] }],
  );
  check();
});

test("rule L19: a write that has removed an expired key, and nothing else, fails definitely", () => {
  const { sim, first, newCall, send, resultOf, ask, hold, check } = callCluster();
  ask(first, "set 5 PX 10");
  sim.runFor(20);
  const acceptances = hold(ACCEPTANCES);
  const call = newCall();
  assert.equal(resultOf(send(first, "incr", { call, timeoutMs: 30 })), "QUORUM_NOT_MET");
  acceptances.release();
  assert.equal(ask(first, "incr", { call: resent(call) }), 1);
  check();
});

test("rule L21: a write that times out is unknown if it has been sent, and else never acts", () => {
  const { first, send, resultOf, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  const sent = [10, 100].map((amount) => send(first, `incrby ${amount}`, { timeoutMs: 50 }));
  assert.deepEqual(sent.map(resultOf), ["OUTCOME_UNKNOWN", "QUORUM_NOT_MET"]);
  acceptances.release();
  assert.equal(ask(first, "get"), "11");
  check();
});

test("rule L21: a queued write that has failed before its deadline is not sent", (t) => {
  const { first, send, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  send(first, "incr");
  const { mock } = t.mock.method(LinearizableOperation.prototype, "start");
  const [queued, dependent] = [send(first, "incrby 10"), send(first, "incr")];
  // The coordinator does this when the GC epoch of a request expires.
  const operation = mock.calls[0]!.this as LinearizableOperation;
  operation.expire(operation.admitted.startedAt + 40);
  acceptances.release();
  assert.deepEqual(
    [queued.result, dependent.result, ask(first, "get")],
    ["QUORUM_NOT_MET", 3, "3"],
  );
  check();
});

for (const isInherited of [true, false]) {
  const fate = isInherited ? "chooses" : "replaces";
  test(`rule L21: a write acts once, or is unknown, if the next leader ${fate} its entry`, () => {
    for (const hasCall of [true, false]) {
      const { first, second, newCall, send, resultOf, ask, hold, lead, check } = callCluster();
      assert.equal(ask(first, "incr"), 1);
      const kind = isInherited ? "log-accepted" : "log-accept";
      const lost = hold(
        { [isInherited ? "to" : "from"]: first, kind },
        { from: first, kind: "log-promised" },
      );
      const sent = send(first, "incr", { call: hasCall ? newCall() : undefined });
      lost.stop();
      hold({ from: first, to: second, kind: "log-promised" });
      lead(second);
      assert.equal(resultOf(sent), hasCall ? 2 : "OUTCOME_UNKNOWN");
      assert.equal(ask(first, "get"), hasCall || isInherited ? "2" : "1");
      check();
    }
  });
}

test("rule L21: a queued write runs again after its term, even without a call ID", () => {
  const { first, second, send, resultOf, ask, hold, lead, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const lost = hold(ACCEPTANCES);
  const sent = [send(first, "incr"), send(first, "incr")];
  lost.stop();
  lead(second);
  assert.deepEqual([...sent.map(resultOf), ask(first, "get")], ["OUTCOME_UNKNOWN", 3, "3"]);
  check();
});

test("rule L21: a write stays unknown if its leader has resent it in vain", () => {
  const { first, second, newCall, send, resultOf, ask, hold, lead, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  hold(ACCEPTANCES);
  const sent = send(first, "incr", { call: newCall(), timeoutMs: 80 });
  lead(second);
  assert.equal(resultOf(sent), "OUTCOME_UNKNOWN");
  check();
});

test("rule L21: a write that has been sent does not run again after a layout change", () => {
  const { sim, first, second, third, partition, send, resultOf, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const lost = hold(ACCEPTANCES);
  const sent = [send(first, "incr"), send(first, "incr")];
  lost.stop();
  const epoch = sim.layout.epochOf(partition);
  hold({ ...ACCEPTANCES, where: () => sim.layoutOf(first).epochOf(partition) === epoch });
  sim.changeMembers([first, second, third].slice(0, 2), first, () => {});
  assert.deepEqual([...sent.map(resultOf), ask(first, "get")], ["OUTCOME_UNKNOWN", 3, "3"]);
  check();
});

const DELETE = { operation: "delete" } as const;

test("rule L21: a removal in several commits ends with one reply, which a resend gets too", () => {
  const cluster = callCluster(SMALL_ENTRIES);
  const { first, newCall, send, ask, check } = cluster;
  addMembers(cluster, 16);
  const call = newCall();
  const removal = send(first, "", { ...DELETE, call });
  assert.deepEqual([removal.result, ask(first, "sadd x")], ["deleted", 1]);
  const again = send(first, "", { ...DELETE, call: resent(call) });
  assert.deepEqual([again.result, again.token, ask(first, "scard")], ["deleted", removal.token, 1]);
  check();
});

for (const step of ["in flight", "queued"]) {
  test(`rule L21: a removal is unknown if its term ends while its second commit is ${step}`, () => {
    const cluster = callCluster(SMALL_ENTRIES);
    const { client, first, second, newCall, send, resultOf, ask, hold, lead, check } = cluster;
    addMembers(cluster, 16);
    const acceptances = hold({ to: first, ...ACCEPTANCES });
    const call = newCall();
    const removal = send(first, "", { ...DELETE, call });
    acceptances.deliver();
    if (step === "queued") send(first, "incr", { key: client.keyOf("{0}other") });
    acceptances.stop();
    lead(second);
    assert.equal(resultOf(removal), "OUTCOME_UNKNOWN");
    assert.equal(ask(first, "", { ...DELETE, call: resent(call) }), "OUTCOME_UNKNOWN");
    assert.ok((ask(first, "scard") as number) > 0);
    check();
  });
}
