/** The rules by which plans keep to the order of the log. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { Term } from "#src/core/commit-log/term.ts";
import { TermAgreement } from "#src/core/commit-log/agreement.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import { WallTime } from "#src/core/base/wall-time.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { ProgramPlan } from "#src/core/plans/program-plan.ts";
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import type { SimulatedCommand } from "#src/sim/cluster/commands.ts";
import {
  type CallCluster,
  callCluster,
  type RequestFields,
  resent,
} from "../../support/scenarios/log-calls.ts";
import { KEY } from "../../support/scenarios/log-cluster.ts";
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

const ACCEPTANCES = { kind: "log-accepted" } as const;
const PREFIX = '["p"]';
const [INNER_PREFIX, EMPTY_PREFIX] = ['["p","inner"]', '["p","empty"]'];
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

/** Returns a batch that writes nothing, and requires these keys or ranges to be absent. */
function absenceOf({ client }: CallCluster, names: readonly string[]): RequestFields {
  const checks = names.map((name) => {
    const bounds = [INNER_PREFIX, EMPTY_PREFIX].includes(name)
      ? { from: "", to: RANGE_END }
      : undefined;
    return { key: client.keyOf(name), bounds, version: ABSENT_VERSION };
  });
  return { operation: "batch", key: checks[0]!.key, body: { checks, items: [] } };
}

/** The first node has missed the value "2", which is in no log any more. No repair reaches it. */
function withLaggingLeader(): CallCluster {
  const cluster = callCluster({
    rebalance: { downTimeoutMs: 1_000 },
    config: { hintBytesMax: 0, hintBytesPerTargetMax: 0, requestTimeoutMs: 20_000 },
  });
  const { first, second, run, put, hold, isolate } = cluster;
  hold({ kind: "anti-entropy" });
  const cut = isolate(first);
  assert.equal(put(second, "2"), "ok");
  for (const value of ["x", "y"]) run(second, { kind: "put", key: "{0}other", value });
  cut.stop();
  return cluster;
}

test("rule L14: a put replaces a value that its leader has missed, whatever the clocks say", (t) => {
  trustOwnClocks(t);
  const { sim, first, second, put, get, check } = withLaggingLeader();
  sim.node(first).jumpClock(-1_500);
  assert.equal(put(first, "3"), "ok");
  sim.node(first).crash();
  assert.deepEqual(get(second), ["3"]);
  check();
});

test("rule L14: a batch reads the keys that it only checks", () => {
  const cluster = withLaggingLeader();
  const { client, first, key, ask, check } = cluster;
  const checks = [{ key, version: ABSENT_VERSION }];
  const item = { key: client.keyOf("{0}own"), context: EMPTY_BYTES, value: EMPTY_BYTES, ttlMs: 0 };
  const body = { checks, items: [{ ...item, operation: "put" }] } as const;
  assert.equal(ask(first, "", { operation: "batch", key: item.key, body }), "CONFLICT");
  check();
});

test("rule L15: no read counts a replica that has lost its disk, even since the request began", (t) => {
  const { sim, first, second, third, run, start, startGet, finish, hold, check } =
    withLaggingLeader();
  sim.node(third).crash();
  assert.equal(run(first, { kind: "get", key: "{0}other" }).status, "ok");
  sim.runFor(2_000);
  // The script reads its keys only when it ends. The second node is back without rows by then.
  const { mock } = t.mock.method(ProgramPlan.prototype, "endProgram", () => {}, { times: 1 });
  const [commands, startedAt] = [[{ kind: "get", key: KEY }] as const, sim.now];
  const script = start(first, { kind: "script", commands, commits: true });
  sim.node(second).crash();
  sim.node(second).restart("lost");
  assert.ok(sim.runUntil(() => sim.node(second).refillReport?.remaining === 0, { within: 5_000 }));
  sim.runFor(300);
  const { this: plan, arguments: ending } = mock.calls[0]!;
  (plan as ProgramPlan).endProgram(ending[0]! + sim.now - startedAt, ending[1]!);
  sim.runFor(200);
  // The second node cannot recover, and the only other voter is slow to read.
  const reads = hold({ to: third, kind: "read" }, { from: third, to: second });
  sim.node(third).restart();
  sim.runFor(20);
  const later = startGet(first);
  sim.runFor(200);
  reads.release();
  assert.deepEqual(finish(script).reply?.replies![0]!.values, ["2"]);
  assert.deepEqual(finish(later).reply?.values, ["2"]);
  check();
});

test("rule L32: a read needs the rows of as many owners as a quorum of the log", (t) => {
  const { sim, first, third, startGet, finish, hold, check } = withLaggingLeader();
  // This is the case after most owners were declared lost.
  t.mock.getter(Term.prototype, "ownersNeeded", () => 3);
  const reads = hold({ to: third, kind: "read" });
  const read = startGet(first);
  sim.runFor(300);
  assert.ok(reads.messages.length > 0 && read.entry === undefined);
  reads.release();
  assert.deepEqual(finish(read).reply?.values, ["2"]);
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

test("rule L17: a key is not removed as expired if the write of its TTL is dropped", () => {
  const { first, send, resultOf, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  const sent = [
    send(first, "incr"),
    send(first, "pexpire 5", { timeoutMs: 30 }),
    send(first, "get"),
  ];
  acceptances.release();
  assert.deepEqual(sent.map(resultOf), [2, "QUORUM_NOT_MET", "2"]);
  check();
});

test("rule L17: a script runs again if a write of its second key is dropped", () => {
  const { first, run, put, startPut, send, start, finish, hold, check } = callCluster();
  assert.equal(put(first, "1"), "ok");
  const acceptances = hold(ACCEPTANCES);
  startPut(first, "2");
  send(first, "incr", { timeoutMs: 30 });
  const commands = [
    { kind: "put", key: "{0}own", value: "v" },
    { kind: "get", key: KEY },
  ] as const;
  const script = start(first, { kind: "script", commands, commits: true });
  acceptances.release();
  assert.deepEqual(finish(script).reply?.replies![1]!.values, ["2"]);
  assert.deepEqual(run(first, { kind: "get", key: "{0}own" }).reply?.values, ["v"]);
  check();
});

test("rule L17: a read runs again if the next leader replaces the entry that it shares with a write", () => {
  const { first, second, send, resultOf, ask, hold, lead, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  const sent = ["incr", "incr", "get"].map((line) => send(first, line));
  const lost = hold({ from: first, kind: "log-accept" }, { from: first, kind: "log-promised" });
  acceptances.release();
  lead(second);
  lost.stop();
  assert.deepEqual(sent.map(resultOf), [2, "OUTCOME_UNKNOWN", "2"]);
  check();
});

test("rule L17: a batch waits for the pending changes that its outcome rests on", () => {
  const cluster = callCluster(SMALL_ENTRIES);
  const { run, start, send, hold, check } = cluster;
  const [leader] = rangeOwners(cluster);
  const keys = ["a", "b", "c"].map((name) => `["p","${name}"]`);
  const put = (key: string) => ({ kind: "put", key, value: "x".repeat(1_500) }) as const;
  for (const key of keys.slice(0, 2)) run(leader, put(key));
  const entries = hold({ kind: "log-accept" });
  start(leader, put(keys[2]!));
  const batches = [keys, [INNER_PREFIX, keys[2]!]].map((names) => absenceOf(cluster, names));
  const sent = batches.map((batch) => send(leader, "", batch));
  assert.ok(sent.every(({ result }) => result === undefined));
  entries.release();
  assert.deepEqual(
    sent.map(({ result }) => result),
    ["VALUE_TOO_LARGE", "CONFLICT"],
  );
  check();
});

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

test("rule L18: a check of a key and a range does not see half of a pending batch", () => {
  const cluster = callCluster();
  const { run, start, send, hold, check } = cluster;
  const [leader] = rangeOwners(cluster);
  const [from, to] = ['["p","a"]', '["p","inner","a"]'];
  run(leader, { kind: "put", key: from, value: "v" });
  const acceptances = hold(ACCEPTANCES);
  const move = [
    { kind: "delete", key: from },
    { kind: "put", key: to, value: "v" },
  ] as const;
  start(leader, { kind: "batch", commands: move });
  const batch = send(leader, "", absenceOf(cluster, [from, EMPTY_PREFIX, INNER_PREFIX]));
  acceptances.release();
  assert.equal(batch.result, "CONFLICT");
  check();
});

test("rule L18: later writes of a range do not keep a batch waiting", () => {
  const cluster = callCluster();
  const { run, start, send, hold, check } = cluster;
  const [leader] = rangeOwners(cluster);
  const put = { kind: "put", key: '["p","inner","a"]', value: "v" } as const;
  run(leader, put);
  const acceptances = hold(ACCEPTANCES);
  start(leader, put);
  const batch = send(leader, "", absenceOf(cluster, ['["p","a"]', INNER_PREFIX]));
  start(leader, put);
  assert.equal(start(leader, { kind: "get", key: '["p","b"]' }).entry?.status, "ok");
  acceptances.deliver();
  assert.equal(batch.result, "CONFLICT");
  check();
});

test("rule L20: a range has a lower token than a write that it misses, also if it repairs a row", (t) => {
  t.mock.method(TermAgreement.prototype, "isReached", () => false);
  const cluster = callCluster();
  const { sim, client, run, start, finish, hold, check } = cluster;
  const [leader, next] = rangeOwners(cluster);
  const key = '["p","a"]';
  run(leader, { kind: "put", key, value: "old" });
  sim.runFor(200);
  assert.ok(sim.node(next).damage(client.keyOf(key)));
  const entries = hold({ kind: "log-accept" });
  const last = sim.replicas(client.keyOf(key))[2]!;
  const pages = hold({ to: last, kind: "range-read" });
  const put = start(leader, { kind: "put", key, value: "new" });
  const range = start(leader, RANGE, 100);
  pages.release();
  entries.release();
  assert.deepEqual(finish(range).reply?.parts, [[key, "old"]]);
  assert.ok(finish(range).token! < finish(put).token!);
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
  [64, "is too large for"],
] as const) {
  test(`rule L19: an expired collection that ${size} one entry does not return`, (t) => {
    const cluster = callCluster(SMALL_ENTRIES);
    const { first, second, ask } = cluster;
    addMembers(cluster, members);
    ask(first, "pexpire 60000");
    expectNoReturn(t, cluster, [first, second], (node) => ask(node, "scard"), 0);
  });
}

test("rule L19: a plan waits for the removal of all its expired keys, in any number of commits", (t) => {
  const cluster = callCluster(SMALL_ENTRIES);
  const { client, first, second, ask } = cluster;
  addMembers(cluster, 8);
  const others = Array.from({ length: 12 }, (_, at) => `{0}${at}`);
  for (const name of others) ask(first, "sadd a b c d", { key: client.keyOf(name) });
  const names = [KEY, ...others];
  for (const name of names) ask(first, "pexpire 60000", { key: client.keyOf(name) });
  const read = (node: string) => ask(node, "", absenceOf(cluster, names));
  expectNoReturn(t, cluster, [first, second], read, "result");
});

test("rule L19: a key that expires after a script has arrived does not return", (t) => {
  trustOwnClocks(t);
  const { sim, first, second, start, finish, ask, hold, check } = callCluster();
  ask(second, "set v PX 60000");
  sim.node(first).crash();
  sim.runFor(20);
  const promises = hold({ kind: "log-promised" });
  const script = start(second, {
    kind: "script",
    commands: [{ kind: "get", key: KEY }],
    commits: true,
  });
  sim.node(second).jumpClock(120_000);
  promises.release();
  assert.deepEqual(finish(script).reply?.replies![0]!.values, []);
  sim.node(first).restart();
  sim.node(second).crash();
  sim.runFor(100);
  assert.equal(ask(first, "get"), null);
  check();
});

test("rule L19: a clock that the other nodes have not confirmed makes no key expire", (t) => {
  for (const members of [1, 8]) {
    const { sim, first, ask, check } = callCluster(SMALL_ENTRIES);
    ask(first, `sadd ${Array.from({ length: members }, (_, at) => at).join(" ")}`);
    ask(first, "pexpire 10");
    const { mock } = t.mock.getter(WallTime.prototype, "confirmedMs", () => 0);
    sim.runFor(20);
    assert.equal(ask(first, "scard"), "UNAVAILABLE");
    mock.restore();
    check();
  }
});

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

test("rule L19: a key that a batch has checked as absent from a range does not return", (t) => {
  const cluster = callCluster();
  const owners = rangeOwners(cluster);
  cluster.run(owners[0], { kind: "put", key: '["p","inner","a"]', value: "v", ttlMs: 60_000 });
  const batch = absenceOf(cluster, [EMPTY_PREFIX, INNER_PREFIX]);
  expectNoReturn(t, cluster, owners, (node) => cluster.ask(node, "", batch), "result");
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

test("rule L21: a delete that times out after it has been sent is unknown", () => {
  const { first, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  hold(ACCEPTANCES);
  assert.equal(ask(first, "", { operation: "delete", timeoutMs: 30 }), "OUTCOME_UNKNOWN");
  check();
});

test("rule L21: a queued write that has failed before its deadline is not sent", (t) => {
  const { first, send, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  send(first, "incr");
  const { mock } = t.mock.method(LinearizableOperation.prototype, "start");
  const [queued, dependent] = [send(first, "incrby 10"), send(first, "incr")];
  // The queued write ends before the deadline that its proposal has.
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

test("rule L21: a write that has been sent does not run again when a further replica votes", () => {
  const { sim, client, first, third, send, ask, hold, check } = callCluster();
  const missed = hold({ to: third, kind: "log-accept" });
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  const write = send(first, "incr");
  send(first, "get", { key: client.keyOf("{0}other") });
  sim.runFor(40);
  missed.stop();
  acceptances.release();
  assert.deepEqual([write.result, ask(first, "get")], [2, "2"]);
  check();
});
