/** What the coordinator of a linearizable request does beside the safety rules of the log. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { TermAgreement } from "#src/core/commit-log/agreement.ts";
import { partPath } from "#src/core/model/crdt/data-type.ts";
import { OpenKeys } from "#src/core/plans/open-keys.ts";
import { rowOfResult } from "#src/core/journal/written-row.ts";
import { Coordinator } from "#src/core/routing/coordinator.ts";
import { recordBytesOf } from "#src/core/storage/row.ts";
import { callCluster, type RequestFields, resent } from "../../support/scenarios/log-calls.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";

const ACCEPTANCES = { kind: "log-accepted" } as const;

test("log requests: options that would weaken a request are refused", () => {
  const { first, send, ask } = callCluster();
  const { outcome } = send(first, "", { operation: "put" });
  assert.ok(outcome?.kind === "stored");
  const { context } = outcome;
  const options = [{ r: 1 }, { w: 1 }, { pr: 1 }, { pw: 1 }, { session: true }, { context }];
  for (const fields of options) {
    assert.equal(ask(first, "", { operation: "put", ...fields }), "KIND_MISMATCH");
  }
  assert.equal(ask(first, "", { operation: "delete", context }), "KIND_MISMATCH");
});

test("log requests: a receipt names the replicas that have voted", () => {
  const { sim, first, second, third, send } = callCluster();
  sim.node(second).crash();
  sim.runFor(20);
  for (const line of ["incr", "get"]) {
    const { outcome } = send(first, line);
    assert.equal(outcome?.kind === "reply" && outcome.receipt.stored, 0b101);
  }
  sim.node(third).crash();
  sim.runFor(20);
  assert.equal(send(first, "incr").result, "QUORUM_NOT_MET");
});

test("log requests: a request that waits for an election follows a layout change", () => {
  const { sim, first, second, partition, send, resultOf, hold, check } = callCluster();
  const epoch = sim.layout.epochOf(partition);
  hold({ kind: "log-prepare", where: () => sim.layoutOf(first).epochOf(partition) === epoch });
  const open = send(first, "incr");
  sim.changeMembers([first, second], first, () => {});
  assert.equal(resultOf(open), 1);
  assert.ok(open.outcome?.kind === "reply" && open.outcome.receipt.epoch > epoch);
  check();
});

/** The first node reads `KEY` from the replicas. The third one votes only in confirmations. */
function withQuorumRead(t: TestContext, hasThirdVoted: boolean) {
  t.mock.method(TermAgreement.prototype, "isReached", () => false);
  const cluster = callCluster();
  const { sim, first, third, send, hold, lead, second } = cluster;
  send(first, "incr", {}, 200);
  if (!hasThirdVoted) hold({ from: third, ...ACCEPTANCES });
  for (const node of [second, first]) lead(node);
  hold({ kind: "anti-entropy" }, { kind: "read-repair" });
  sim.runFor(20);
  return cluster;
}

test("log requests: a read turns to a replica that votes later, if the other one is silent", (t) => {
  const { sim, first, second, third, send, hold } = withQuorumRead(t, false);
  hold({ to: second, kind: "read" });
  const confirmations = hold({ from: third, kind: "log-confirmed" });
  const read = send(first, "get", {}, 120);
  assert.equal(read.result, undefined);
  confirmations.release();
  sim.runFor(50);
  assert.equal(read.result, "1");
});

for (const [hasThirdVoted, isThirdUp, expected] of [
  [false, true, "1"],
  [false, false, "QUORUM_NOT_MET"],
  [true, true, "QUORUM_NOT_MET"],
] as const) {
  const state = hasThirdVoted ? "has failed too" : isThirdUp ? "votes by now" : "is down";
  test(`log requests: a read that fails ends at once, if the third replica ${state}`, (t) => {
    const { sim, key, first, second, third, send } = withQuorumRead(t, hasThirdVoted);
    for (const node of hasThirdVoted ? [second, third] : [second]) sim.node(node).damage(key);
    if (!isThirdUp) sim.node(third).crash();
    assert.equal(send(first, "get").result, expected);
  });
}

test("log requests: a script that is refused lets the next one of its key run", () => {
  const { first, run } = callCluster({ config: { recordBytesMax: 4_096 } });
  const statuses = [3_000, 1].map((bytes) => {
    const commands = [{ kind: "put", key: KEY, value: "x".repeat(bytes) }] as const;
    return run(first, { kind: "script", commands, commits: true }).status;
  });
  assert.deepEqual(statuses, ["fail", "ok"]);
});

test("log requests: a request releases its keys, however it ends", (t) => {
  const { first, send, resultOf, ask, hold } = callCluster();
  const [acquired, released] = [
    t.mock.method(OpenKeys.prototype, "acquire"),
    t.mock.method(OpenKeys.prototype, "release"),
  ];
  assert.deepEqual([ask(first, "incr"), ask(first, "get")], [1, "1"]);
  hold(ACCEPTANCES);
  for (const line of ["incr", "incr", "get"]) resultOf(send(first, line, { timeoutMs: 30 }));
  assert.equal(released.mock.callCount(), acquired.mock.callCount());
});

test("log requests: the next script of a key starts before the last one has its response", () => {
  const { first, put, start, hold, logOf } = callCluster();
  assert.equal(put(first, "0"), "ok");
  const votes = hold(ACCEPTANCES, { kind: "log-confirmed" });
  const write = { kind: "put", key: KEY, value: "1" } as const;
  for (const commits of [true, false, true, true]) {
    start(first, { kind: "script", commands: [write], commits });
  }
  votes.deliver();
  assert.equal(logOf(first).tail!.entry.rows.length, 2);
});

test("log requests: a write that has timed out keeps its unique value while it is in the log", () => {
  const indexes = { name: { paths: ["name"], unique: true } };
  const linearizable = { kind: "linearizable", group: "main", indexes } as const;
  const { client, first, send, resultOf, ask, hold } = callCluster({ buckets: { linearizable } });
  const put = (key: string, name: string): RequestFields => {
    const value = utf8Encode(JSON.stringify({ name }));
    return { operation: "put", key: client.keyOf(key), value };
  };
  assert.equal(ask(first, "", put("a", "other")), "stored");
  const entries = hold({ kind: "log-accept" });
  assert.equal(ask(first, "", { ...put("b", "ada"), timeoutMs: 30 }), "OUTCOME_UNKNOWN");
  const rival = send(first, "", put("c", "ada"));
  entries.release();
  assert.equal(resultOf(rival), "UNIQUE_VIOLATION");
});

test("log requests: a write reserves room in its bucket for as long as it may be chosen", () => {
  const linearizable = {
    bucket: "linearizable",
    group: "main",
    maxKeys: 4,
    policy: "reject",
  } as const;
  const { client, first, send, resultOf, hold } = callCluster({ buckets: { linearizable } });
  const add = (name: string, timeoutMs = 0) =>
    send(first, "incr", { key: client.keyOf(name), timeoutMs });
  assert.equal(resultOf(add("a")), 1);
  const entries = hold({ kind: "log-accept" });
  const results = [add("b", 30), add("dropped", 30)].map(resultOf);
  const later = [add("c"), add("d"), add("e")];
  assert.deepEqual(
    [...results, later[2]!.result],
    ["OUTCOME_UNKNOWN", "QUORUM_NOT_MET", "BUCKET_FULL"],
  );
  entries.release();
  assert.deepEqual(later.map(resultOf), [1, 1, "BUCKET_FULL"]);
  for (const name of ["a", "b", "c", "d"]) send(first, "getdel", { key: client.keyOf(name) });
  const added = ["f", "g", "h", "i", "j"].map((name) => {
    return send(first, "incr", { key: client.keyOf(name) }, 0);
  });
  assert.deepEqual(added.map(resultOf), [1, 1, 1, 1, "BUCKET_FULL"]);
});

test("log requests: full disks refuse writes, but not deletes, expiry and stored replies", () => {
  const { sim, client, first, newCall, send, ask, check } = callCluster({
    collections: { rowLimits: { parts: 1, bytes: 1_024 } },
    config: { recordBytesMax: 4_096 },
  });
  const large = { key: client.keyOf("{0}large") };
  for (const line of ["sadd a b c d e f g h i", "pexpire 50"]) ask(first, line, large);
  assert.equal(ask(first, "incr"), 1);
  for (const node of sim.nodes) sim.node(node).fillDisk();
  sim.runFor(60);
  assert.equal(ask(first, "incr"), "OVERLOADED");
  assert.equal(ask(first, "scard", large), 0);
  assert.equal(ask(first, "setnx 2", { call: resent(newCall()) }), 0);
  assert.equal(send(first, "", { operation: "delete" }).result, "deleted");
  check();
});

for (const [type, lines] of [
  ["value", ["append a", "append b", "pexpire 60000"]],
  ["large collection", ["hset a 1 b 1 c 1 d 1 e 1", "hset a 2", "hset b 2"]],
] as const) {
  test(`log requests: an entry tells a change feed the whole rows of a ${type}`, () => {
    const linearizable = { kind: "linearizable", journal: { retentionMs: 600_000 } } as const;
    const { sim, first, send, ask, hold, logOf } = callCluster({
      buckets: { linearizable },
      collections: { rowLimits: { parts: 2, bytes: 1_024 } },
    });
    ask(first, lines[0]);
    // The last write builds on a pending one.
    const acceptances = hold(ACCEPTANCES);
    for (const line of lines.slice(1)) send(first, line);
    acceptances.release();
    const { rows } = logOf(first).tail!.entry;
    assert.ok(rows.length > 0);
    for (const row of rows) {
      const { record, paths, isExpiry } = rowOfResult(row)!;
      const stored = recordBytesOf(sim.row(first, row.key) as Uint8Array);
      assert.deepEqual([[...record], paths?.length !== 0, isExpiry], [[...stored], true, false]);
    }
  });
}

test("log requests: a change feed gets the removed parts that a leader with a full disk has missed", () => {
  const linearizable = { kind: "linearizable", journal: { retentionMs: 600_000 } } as const;
  const { sim, client, first, second, newCall, ask, hold, isolate, logOf } = callCluster({
    buckets: { linearizable },
    config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 },
  });
  const other = { key: client.keyOf("{0}other") };
  hold({ kind: "anti-entropy" });
  const cut = isolate(first);
  assert.equal(ask(second, "sadd a", { call: newCall() }), 1);
  for (const count of [1, 2]) {
    assert.equal(ask(second, "incr", { ...other, call: newCall() }), count);
  }
  cut.stop();
  assert.equal(ask(first, "incr", other), 3);
  sim.node(first).fillDisk();
  assert.equal(ask(first, "", { operation: "delete" }), "deleted");
  assert.deepEqual(rowOfResult(logOf(first).tail!.entry.rows[0]!)?.paths, [partPath("set", "a")]);
});

test("log requests: an entry marks an expiry for a change feed, and omits a row that is too large", () => {
  const linearizable = { kind: "linearizable", journal: { retentionMs: 600_000 } } as const;
  const { sim, first, ask, logOf } = callCluster({
    buckets: { linearizable },
    config: { recordBytesMax: 4_096 },
  });
  const resultAfter = (line: string) => {
    ask(first, line);
    return rowOfResult(logOf(first).tail!.entry.rows[0]!);
  };
  assert.ok(resultAfter(`hset a ${"x".repeat(1_100)}`));
  assert.equal(resultAfter(`hset b ${"x".repeat(1_100)}`), undefined);
  ask(first, "pexpire 10");
  sim.runFor(20);
  assert.equal(resultAfter("hlen")?.isExpiry, true);
});

test("log requests: only the entry in flight is unknown after a majority has gone silent", () => {
  const cluster = callCluster({ nodes: 4 });
  const { sim, key, first, second, third, send, ask, resultOf, newCall, check } = cluster;
  const outsider = sim.nodes.find((node) => !sim.replicas(key).includes(node))!;
  assert.equal(ask(first, "incr"), 1);
  for (const node of [second, third]) sim.node(node).pause();
  const nodes = [first, first, outsider];
  const writes = nodes.map((node) => send(node, "incr", { call: newCall() }));
  assert.deepEqual(writes.map(resultOf), ["OUTCOME_UNKNOWN", "QUORUM_NOT_MET", "QUORUM_NOT_MET"]);
  for (const node of [second, third]) sim.node(node).resume();
  sim.runFor(1_000);
  assert.equal(ask(first, "get"), "2");
  check();
});

test("a request does not circle if only the first replica knows that it is degraded", (t) => {
  const { sim, first, second, put, check } = logCluster();
  const requests = t.mock.method(Coordinator.prototype, "request");
  assert.equal(put(first, "old"), "ok");
  const { liveness } = requests.mock.calls[0]!.this as Coordinator;
  t.mock.method(liveness, "isDegraded", (node: string) => node === first);
  const before = sim.eventCount("request-forwarded");
  assert.equal(put(second, "new"), "ok");
  assert.equal(sim.eventCount("request-forwarded") - before, 2);
  check();
});
