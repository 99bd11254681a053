/** The rules for writes that take several turns. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { Deadline, type DeadlineTarget, DeadlineWheel } from "#src/core/base/deadlines.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import { LoadedCollection } from "#src/core/replica/collections/loaded-collection.ts";
import { PausedPlan } from "#src/core/plans/paused-plan.ts";
import { ProgramPlan } from "#src/core/plans/program-plan.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import { MERGE_WAIT_MS_MAX } from "#src/core/commit-log/commit-logs.ts";
import { handlingMs, type LogAccept } from "#src/core/commit-log/messages.ts";
import { decodeRangeResult, RANGE_END } from "#src/core/protocol/range.ts";
import { COLLECTION_BUSY_DETAIL, type ResultOutcome } from "#src/core/protocol/outcomes.ts";
import { rowOfResult } from "#src/core/journal/written-row.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { encodeScript } from "#src/sim/cluster/script.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import {
  type CallCluster,
  callCluster,
  type OpenRequest,
  resent,
} from "../../support/scenarios/log-calls.ts";
import { KEY } from "../../support/scenarios/log-cluster.ts";
import {
  BUCKET,
  PARTITION,
  SLICE_ROWS,
  SteppedLogs,
} from "../../support/scenarios/stepped-logs.ts";

/** Each member of a collection has its own row, and a slice has two rows. */
const SMALL_SLICES = { collections: { rowLimits: { parts: 1, bytes: 1_024 }, sliceRows: 2 } };

const EMPTY_SCRIPT = { operation: "transaction", value: encodeScript([], true) } as const;

function names(count: number, separator: string): string {
  return Array.from({ length: count }, (_, at) => `k${at}`).join(separator);
}

function liveRows({ sim, first }: CallCluster): number {
  return sim.contents(first).filter(({ key }) => {
    const row = sim.row(first, key);
    return typeof row === "object" && !decodeRow(row)!.record.isTombstone;
  }).length;
}

/** Returns a cluster in which b has the first slice of a large entry, and c has nothing. */
function withMergingAcceptor() {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  cluster.isolate("c");
  a.write(names(40 * SLICE_ROWS, ","));
  cluster.runFor(50);
  assert.equal(a.write("next"), undefined);
  assert.ok(b.rows.size > 0 && b.rows.size < 10 * SLICE_ROWS);
  return { cluster, a, b };
}

test("rule L4: an acceptor stores the next entry only after the last slice of a large one", () => {
  const { cluster, a, b } = withMergingAcceptor();
  const { sequence } = a.log.tail!;
  while (b.rows.size < 40 * SLICE_ROWS) {
    assert.equal(b.log.tail!.sequence, sequence - 1);
    cluster.runFor(1);
  }
  assert.ok(a.rows.has("next"));
  assert.ok(cluster.sent.every(({ message }) => message.kind !== "log-rejected"));
});

test("rule L36: a request that waits for a merge is discarded when its GC epoch expires", () => {
  const { cluster, b } = withMergingAcceptor();
  const { size } = b.rows;
  b.oldestGcEpoch = 2;
  cluster.runFor(50);
  assert.equal(b.rows.size, size);
});

test("rule L42: an acceptor merges each large entry from its first row", () => {
  const { cluster, a, b } = withMergingAcceptor();
  const sent = cluster.sent.findLast(({ to }) => to === "b")!;
  const request = sent.message as LogAccept;
  const { previous } = a.log.tail!;
  // A later entry of the same term has the same keys, and the acceptor has missed its request.
  const skipTo = (gcEpoch: number): void => {
    b.oldestGcEpoch = gcEpoch;
    cluster.runFor(1);
    b.rows.clear();
    const later = { ...request, sequence: request.sequence + 2 * gcEpoch, previous };
    b.receive({ ...sent, gcEpoch, message: later });
  };
  // The acceptor first completes its own last entry, and then begins the later one.
  skipTo(2);
  assert.ok(!b.rows.has("k0"));
  for (let ms = 0; ms < 100 && !b.rows.has("k0"); ms++) cluster.runFor(1);
  assert.ok(b.rows.has("k0") && b.rows.size < 40 * SLICE_ROWS);
  skipTo(3);
  assert.ok(b.rows.has("k0"));
});

test("commit logs: a large entry postpones the takeover of its log, and the end of a scan's wait", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  a.write(names(SLICE_ROWS, ","));
  assert.equal(b.logs.largeEntryMs(PARTITION), 0);
  a.write(names(8_000, ","));
  cluster.runFor(1);
  a.crash();
  const entryMs = handlingMs(b.log.tail!);
  assert.deepEqual(
    [0, PARTITION].map((each) => b.logs.largeEntryMs(each)),
    [0, entryMs],
  );
  const prepares = cluster.hold({ kind: "log-prepare" });
  cluster.runFor(998 + Math.floor(entryMs));
  assert.equal(prepares.held.length, 0);
  cluster.runFor(MERGE_WAIT_MS_MAX - 1_000);
  assert.ok(prepares.held.length > 0);
  assert.ok(b.logs.unmergedEntry(PARTITION)!.dueAt > cluster.now);
});

test("commit logs: a new feed starts after an entry that its leader is merging", () => {
  const cluster = new SteppedLogs();
  const [a] = cluster.nodes;
  a.write(names(8 * SLICE_ROWS, ","));
  assert.ok(a.rows.size > 0 && a.rows.size < 8 * SLICE_ROWS);
  assert.equal(a.logs.progress(BUCKET)[0]!.sequence, a.log.tail!.entry.token);
});

test("commit logs: a new feed starts after an entry that an acceptor is merging", () => {
  const { b } = withMergingAcceptor();
  assert.equal(b.logs.progress(BUCKET)[0]!.sequence, b.log.tail!.entry.token);
});

test("large writes: a feed does not take the rows of a large commit for expiries", () => {
  const journal = { retentionMs: 600_000 };
  const buckets = { linearizable: { kind: "linearizable", journal } } as const;
  const { first, ask, logOf } = callCluster({ ...SMALL_SLICES, buckets });
  ask(first, `sadd ${names(20, " ")}`);
  const { rows } = logOf(first).tail!.entry;
  assert.deepEqual(new Set(rows.map((row) => rowOfResult(row)!.isExpiry)), new Set([false]));
});

test("commit logs: an entry counts as large until its log has forgotten it", () => {
  const { a } = withMergingAcceptor();
  assert.equal(a.logs.largeEntryMs(PARTITION), handlingMs(a.log.tail!));
});

test("rule L43: a range shows all of a large commit or nothing", (t) => {
  const cluster = callCluster(SMALL_SLICES);
  const { sim, client, send, resultOf, check } = cluster;
  const prefix = client.keyOf('["p"]');
  const leader = sim.replicas(prefix)[0]!;
  const range = { from: "", to: RANGE_END, reverse: false, limit: 100 };
  const read = () => send(leader, "", { operation: "range", key: prefix, body: range }, 0);
  resultOf(read());
  const items = putsOf(cluster, 30);
  const body = { checks: [], items };
  const batch = send(leader, "", { operation: "batch", key: items[0]!.key, body }, 0);
  let open!: OpenRequest;
  const readAfterSlice = (original: Replica["storeChosen"]): Replica["storeChosen"] =>
    function (this: Replica, ...args) {
      sim.after(0, () => (open ??= read()));
      return original.apply(this, args);
    };
  t.after(patchMethod(Replica.prototype, "storeChosen", readAfterSlice));
  assert.deepEqual([resultOf(batch), resultOf(open)], ["result", "result"]);
  const { result } = open.outcome as ResultOutcome;
  assert.equal(decodeRangeResult(result)!.entries.length, 30);
  check();
});

test("large writes: other writes of the key wait for a paused plan in order, and reads go on", () => {
  const { first, send, ask, resultOf, check } = callCluster(SMALL_SLICES);
  assert.equal(ask(first, "sadd a b"), 2);
  const lines = [`sadd ${names(100, " ")}`, "scard", "srem k0", "sadd k0 k1"];
  const open = lines.map((line) => send(first, line, {}, 0));
  assert.deepEqual(open.map(resultOf), [100, 2, 1, 1]);
  check();
});

test("large writes: a plan outlasts its timeout, and a resend finds its reply", () => {
  const { first, newCall, send, ask, resultOf, check } = callCluster({
    collections: { sliceRows: 1 },
  });
  ask(first, "scard");
  const [line, call] = [`rpush ${names(2_000, " ")}`, newCall()];
  const open = send(first, line, { call, timeoutMs: 1 }, 1);
  assert.equal(open.result, undefined);
  assert.equal(ask(first, line, { call: resent(call) }), 2_000);
  assert.notEqual(resultOf(open), "QUORUM_NOT_MET");
  assert.equal(ask(first, "llen"), 2_000);
  check();
});

test("large writes: the only member commits a large write through its log", () => {
  const collections = { ...SMALL_SLICES.collections, sliceRows: 3 };
  const { client, first, ask, logOf } = callCluster({ collections, nodes: 1, replicas: 1 });
  const takesEntry = (line: string): boolean => {
    const before = logOf(first).tail?.sequence;
    ask(first, line, { key: client.keyOf(`{0}${line}`) });
    return logOf(first).tail!.sequence !== before;
  };
  // The first commit of a term takes an entry too. The others have three and four rows.
  assert.deepEqual(["sadd x", "sadd x y", "sadd x y z"].map(takesEntry), [true, false, true]);
});

for (const isFull of [false, true]) {
  const disks = isFull ? "full disks" : "free disks";
  test(`large writes: a delete takes one row on ${disks}, and frees the others later`, () => {
    const cluster = callCluster(SMALL_SLICES);
    const { sim, first, ask, logOf, check } = cluster;
    ask(first, `sadd ${names(50, " ")}`);
    sim.runFor(1_000);
    if (isFull) for (const node of sim.nodes) sim.node(node).fillDisk();
    assert.equal(ask(first, "", { operation: "delete" }), "deleted");
    const { entry, previous } = logOf(first).tail!;
    assert.equal(Math.max(entry.rows.length, previous.rows.length), 1);
    assert.deepEqual([ask(first, "scard"), liveRows(cluster)], [0, 51]);
    sim.runFor(10_000);
    assert.equal(liveRows(cluster), 0);
    check();
  });
}

test("large writes: a collection has none of the members of a deleted one", () => {
  const cluster = callCluster(SMALL_SLICES);
  const { sim, first, second, ask, check } = cluster;
  ask(first, `sadd ${names(50, " ")}`);
  ask(first, "", { operation: "delete" });
  sim.node(first).crash();
  sim.runFor(500);
  assert.deepEqual(
    ["sadd k1 new", "scard", "ttl"].map((line) => ask(second, line)),
    [2, 2, -1],
  );
  check();
});

for (const [name, settings] of [
  ["a change feed", { journal: { retentionMs: 600_000 } }],
  ["a size limit", { maxKeys: 10 }],
] as const) {
  test(`large writes: a delete removes all rows at once in a bucket with ${name}`, () => {
    const buckets = { linearizable: { kind: "linearizable", group: "g", ...settings } } as const;
    const cluster = callCluster({ ...SMALL_SLICES, buckets });
    cluster.ask(cluster.first, `sadd ${names(50, " ")}`);
    assert.equal(cluster.ask(cluster.first, "", { operation: "delete" }), "deleted");
    assert.equal(liveRows(cluster), 0);
  });
}

test("large writes: a long script commits while plain commands keep changing its key", () => {
  const { first, start, send, resultOf, ask } = callCluster();
  ask(first, "get");
  const commands = Array.from({ length: 50 }, () => ({ kind: "get", key: KEY }) as const);
  const script = start(first, { kind: "script", commands, commits: true }, 0);
  const increments: OpenRequest[] = [];
  while (script.entry === undefined && increments.length < 900) {
    increments.push(send(first, "incr", {}, 1));
  }
  assert.equal(script.entry?.status, "ok");
  assert.deepEqual(
    increments.map(resultOf),
    increments.map((_, at) => at + 1),
  );
  assert.equal(ask(first, "get"), String(increments.length));
});

/** Slices take almost no virtual time otherwise. */
function slowSlices(t: TestContext): void {
  t.mock.method(
    DeadlineWheel.prototype,
    "deferSlice",
    function (this: DeadlineWheel, now: number, target: DeadlineTarget) {
      this.set(new Deadline(target), now + 1);
    },
  );
}

function putsOf({ client }: CallCluster, count: number) {
  return Array.from({ length: count }, (_, at) => {
    const [key, value] = [client.keyOf(`["p","${at}"]`), utf8Encode("v")];
    return { operation: "put", key, value, context: EMPTY_BYTES, ttlMs: 0 } as const;
  });
}

test("rule L43: the only member reads no row of a large entry whose request has timed out", (t) => {
  slowSlices(t);
  const cluster = callCluster({ ...SMALL_SLICES, nodes: 1, replicas: 1 });
  const { first, ask } = cluster;
  const items = putsOf(cluster, 100);
  const { key } = items[0]!;
  ask(first, "", { key });
  const body = { checks: [], items };
  // With so short a timeout, the request has released some keys before their rows are merged.
  assert.equal(ask(first, "", { operation: "batch", key, body, timeoutMs: 8 }), "OUTCOME_UNKNOWN");
  const gets = items.toReversed().map((item) => cluster.send(first, "", { key: item.key }, 0));
  cluster.sim.runFor(3_000);
  assert.deepEqual([...new Set(gets.map(cluster.resultOf))], ["found"]);
});

test("large writes: no read sees a part of a removal whose slices outlast its timeout", (t) => {
  slowSlices(t);
  const { sim, first, send, ask, resultOf } = callCluster(SMALL_SLICES);
  for (let at = 0; at < 90; at += 2) ask(first, `zadd 1 ${at} 1 ${at + 1}`);
  const removal = send(first, "zremrangebyrank 1 -1", { timeoutMs: 130 }, 0);
  const reads: OpenRequest[] = [];
  while (removal.outcome === undefined) reads.push(send(first, "zcard", {}, 5));
  sim.runFor(100);
  assert.deepEqual([removal.result, ...new Set(reads.map(resultOf))], [89, 90, 1]);
});

test("large writes: a plan keeps its result while it waits behind the check of a range", (t) => {
  slowSlices(t);
  const buckets = { linearizable: { kind: "linearizable", group: "g" } } as const;
  const cluster = callCluster({ ...SMALL_SLICES, buckets });
  const { client, first, send, ask } = cluster;
  const items = putsOf(cluster, 1);
  const { key, value } = items[0]!;
  const bounds = { from: "", to: RANGE_END };
  const checks = [{ key: client.keyOf('["p"]'), bounds, version: ABSENT_VERSION }];
  ask(first, "scard");
  const { mock } = t.mock.method(PausedPlan.prototype, "pause");
  const large = send(first, `sadd ${names(40, " ")}`, {}, 0);
  while (large.outcome === undefined) {
    send(first, "", { operation: "put", key, value }, 0);
    send(first, "", { operation: "batch", key, body: { checks, items } }, 1);
  }
  assert.deepEqual([large.result, mock.callCount()], [40, 1]);
});

test("large writes: a script holds a key for a short time if its caller may only read", (t) => {
  const { sim, first, start, send, resultOf, ask } = callCluster();
  ask(first, "get");
  // The run never ends.
  const { mock } = t.mock.method(ProgramPlan.prototype, "endProgram", () => {}, { times: 1 });
  const commands = Array.from({ length: 50 }, () => ({ kind: "get", key: KEY }) as const);
  start(first, { kind: "script", commands, commits: true }, 0);
  while (mock.callCount() === 0) sim.runFor(1);
  const held = send(first, "incr", {}, 150);
  assert.equal(held.result, undefined);
  assert.equal(typeof resultOf(held), "number");
});

test("large writes: a write that has waited for a hold until its timeout may be retried", (t) => {
  slowSlices(t);
  const { first, send, ask } = callCluster(SMALL_SLICES);
  ask(first, "scard");
  send(first, `sadd ${names(200, " ")}`, {}, 1);
  assert.equal(ask(first, "sadd late", { timeoutMs: 20 }), "OVERLOADED");
});

test("large collections: a request that times out while its collection loads says so", (t) => {
  const { first, send, ask, resultOf } = callCluster(SMALL_SLICES);
  ask(first, `sadd ${names(20, " ")}`);
  ask(first, "scard");
  // The load never ends.
  t.mock.method(LoadedCollection.prototype, "index", () => undefined);
  t.mock.method(LoadedCollection.prototype, "enqueue", () => {});
  for (const line of ["scard", "sadd late"]) {
    const open = send(first, line);
    assert.equal(resultOf(open), "OVERLOADED", line);
    assert.ok(JSON.stringify(open.outcome).includes(COLLECTION_BUSY_DETAIL), line);
  }
});

test("large writes: a script that times out behind another does not blame the replicas", (t) => {
  const { sim, first, send, ask } = callCluster();
  ask(first, "get");
  // The run never ends.
  const { mock } = t.mock.method(ProgramPlan.prototype, "endProgram", () => {}, { times: 1 });
  const script = { ...EMPTY_SCRIPT, isOrdered: true };
  send(first, "", script, 0);
  while (mock.callCount() === 0) sim.runFor(1);
  assert.equal(ask(first, "", { ...script, timeoutMs: 20 }), "OVERLOADED");
});

test("large writes: a script that has run blames the replicas if they do not vote", () => {
  const { sim, first, second, third, ask } = callCluster();
  ask(first, "get");
  for (const node of [second, third]) sim.node(node).pause();
  assert.equal(ask(first, "", { ...EMPTY_SCRIPT, timeoutMs: 100 }), "QUORUM_NOT_MET");
});

test("large collections: a command whose reads end too late does not blame a load", () => {
  const { sim, first, third, send, resultOf, hold } = callCluster();
  sim.node(third).crash();
  const reads = hold({ kind: "read" });
  const open = send(first, "incr", { timeoutMs: 100 });
  assert.ok(reads.messages.length > 0);
  sim.node(first).pause();
  reads.release();
  sim.runFor(100);
  sim.node(first).resume();
  assert.equal(resultOf(open), "QUORUM_NOT_MET");
});

test("rule L43: a local get of the only member shows no part of a large entry", (t) => {
  slowSlices(t);
  const cluster = callCluster({ ...SMALL_SLICES, nodes: 1, replicas: 1 });
  const { sim, first, ask, send } = cluster;
  const items = putsOf(cluster, 100);
  const { key } = items[0]!;
  ask(first, "", { key });
  const body = { checks: [], items };
  // With so short a timeout, the request releases some keys before their rows are merged.
  send(first, "", { operation: "batch", key, body, timeoutMs: 8 }, 0);
  const answers = new Set<string>();
  for (let step = 0; step < 300; step++) {
    sim.runFor(1);
    const values = items.map((item) => sim.node(first).readLocal(item.key));
    const found = values.filter((value) => value !== undefined).map((value) => value !== null);
    answers.add([...new Set(found)].join(" and "));
  }
  assert.deepEqual(
    [...answers].filter((answer) => answer !== ""),
    ["true"],
  );
});
