/** The rules for runs of several commands. See docs/internals/runs.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { callOf, type CommandCall } from "#src/core/commands/command.ts";
import { READ_HISTORY } from "#src/core/commands/keys.ts";
import { POP } from "#src/core/commands/parts.ts";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { failed, type Outcome } from "#src/core/protocol/outcomes.ts";
import { type ClientRequest, clientRequest, operationOf } from "#src/core/protocol/requests.ts";
import { laterOutcomesOf } from "#src/core/protocol/run.ts";
import { TermAgreement } from "#src/core/commit-log/agreement.ts";
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import { groupsOf } from "#src/core/commit-log/messages.ts";
import type { Term } from "#src/core/commit-log/term.ts";
import { hasCurrentRows } from "#src/core/commit-log/plain-commands.ts";
import type { PlanEnv } from "#src/core/plans/env.ts";
import { Draft } from "#src/core/plans/draft.ts";
import { rowOfResult } from "#src/core/journal/written-row.ts";
import { RowLoader } from "#src/core/node/row-loader.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { LimitedBucket } from "#src/core/replica/size-limit/limited-bucket.ts";
import { PreparedKeys } from "#src/core/plans/prepare.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import {
  callCluster,
  type OpenRequest,
  type RequestFields,
  resent,
  resultIn,
} from "../../support/scenarios/log-calls.ts";

/** A Redis command such as `incr a`, or a request. `get`, `set` and `del` are plain requests. */
type Line = string | ClientRequest;

/** Each member of a collection has its own row, and a slice has two rows. */
const SMALL_SLICES = { collections: { rowLimits: { parts: 1, bytes: 1_024 }, sliceRows: 2 } };

function runCluster(options: Partial<SimulationOptions> = {}, settings: BucketSettings = {}) {
  const buckets = { linearizable: { kind: "linearizable", ...settings } } as const;
  const cluster = callCluster({ buckets, ...options });
  const key = (name: string): Key => cluster.client.keyOf(`{0}${name}`);
  const requestOf = (line: Line): ClientRequest => {
    if (typeof line !== "string") return line;
    const [name, target, ...operands] = line.split(" ") as [string, string, ...string[]];
    const plain = { key: key(target), ignoresContext: true };
    if (name === "get") return clientRequest({ ...plain, operation: "get" });
    if (name === "del") return clientRequest({ ...plain, operation: "delete" });
    if (name !== "set") return command(target, redisCall(name, ...operands));
    const [value, ttlMs] = [utf8Encode(operands[0]!), Number(operands[1] ?? 0)];
    return clientRequest({ ...plain, operation: "put", value, ttlMs });
  };
  const command = (target: string, body: CommandCall): ClientRequest =>
    clientRequest({ operation: operationOf(body), key: key(target), body });
  const start = (lines: readonly Line[], fields: RequestFields = {}, node = cluster.first) => {
    const [first, ...later] = lines.map(requestOf);
    const call =
      first!.operation === "get" || first!.operation === "query" ? undefined : cluster.newCall();
    return cluster.send(node, "", { ...first, later, call, ...fields }, 0);
  };
  /** Returns the result of each command that has run. */
  const resultsOf = (open: OpenRequest): unknown[] => {
    cluster.resultOf(open);
    return [open.outcome!, ...laterOutcomesOf(open.outcome!)].map(textOf);
  };
  const results = (...lines: Line[]): unknown[] => resultsOf(start(lines));
  /** The names of the keys in each group of the leader's last entry. */
  const groups = (): string[] => {
    const { entry } = cluster.logOf(cluster.first).tail!;
    return groupsOf(entry, entry.rows).map((rows) => rows.map((row) => row.key.at(-1)).join(""));
  };
  results("set z 0");
  cluster.sim.runFor(1_000);
  return { ...cluster, key, command, requestOf, start, resultsOf, results, groups };
}

function textOf(outcome: Outcome): unknown {
  return outcome.kind === "found" ? utf8Decode(outcome.siblings[0]!.value) : resultIn(outcome);
}

function times<Item>(count: number, itemOf: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => itemOf(at));
}

for (const nodes of [1, 3, 5]) {
  test(`runs: each command sees the earlier ones, with ${nodes} nodes`, () => {
    const { sim, start, resultsOf, check } = runCluster({ nodes, replicas: Math.min(nodes, 3) });
    const lines = ["set a 1", "set a 2", "incr a", "get a", "set a 7", "get a", "del a", "get a"];
    const expected = ["stored", "stored", 3, "3", "stored", "7", "deleted", "not-found"];
    for (const node of sim.nodes) assert.deepEqual(resultsOf(start(lines, {}, node)), expected);
    check();
  });
}

test("runs: a forwarded run is one request, one entry and one response", () => {
  const { third, hold, start, resultsOf } = runCluster();
  const kinds: string[] = [];
  hold({ where: ({ kind }) => (kinds.push(kind), false) });
  const lines = times(100, (at) => `set k${at} v`);
  assert.equal(resultsOf(start(lines, {}, third)).length, 100);
  const count = (name: string): number => kinds.filter((kind) => kind === name).length;
  assert.deepEqual(["forward-request", "log-accept", "forward-response"].map(count), [1, 2, 1]);
});

test("runs: gets and puts of plain values need no prepare", (t) => {
  const { results } = runCluster();
  const { mock } = t.mock.method(PreparedKeys.prototype, "row");
  results("set a 1", "set b 1 9000", "get z");
  assert.deepEqual(results("set a 2", "set a 3", "set b 2", "get z", "get c").slice(3), [
    "0",
    "not-found",
  ]);
  assert.deepEqual([results("get a", "get b"), mock.callCount()], [["3", "2"], 0]);
});

test("runs: a put has the version and the context of its value", () => {
  const { requestOf, start, resultOf } = runCluster();
  const [put, get] = ["set z 1", "get z"].map((line) => ({
    ...requestOf(line),
    ignoresContext: false,
  }));
  const [stored, found] = [put!, get!].map((request) => {
    const open = start([request]);
    resultOf(open);
    return "version" in open.outcome! ? [open.outcome.version, open.outcome.context] : undefined;
  });
  assert.deepEqual(stored, found ?? "no version");
});

test("runs: the consecutive commands of a key share a delta, and distinct keys share a group", () => {
  const { results, groups } = runCluster();
  const lines = ["set c 1", ...times(20, () => "incr a"), ...times(20, () => "incr b")];
  assert.deepEqual(
    results(...lines).slice(1),
    times(40, (at) => 1 + (at % 20)),
  );
  assert.deepEqual(groups(), ["cab"]);
});

test("rule L45: each change of a key is in a group of its own, and a feed gets every one", () => {
  const { results, groups } = runCluster({}, { journal: { retentionMs: 600_000 } });
  results("set a 1", "incr b", "incr b", "set c 1", "set a 2");
  assert.deepEqual(groups(), ["ab", "bca"]);
});

test("rule L20: a run of distinct keys is one group, even if they have pending changes", () => {
  const { start, resultOf, groups } = runCluster();
  [start(["set b 1"]), start(["set a 1", "set b 2", "set c 1"])].forEach(resultOf);
  assert.deepEqual(groups(), ["abc"]);
});

test("rule L20: a later write has a higher token than a run that has read its key", () => {
  const { start, resultOf } = runCluster();
  const open = [start(["set a 1", "get b"]), start(["set b 1"])];
  open.forEach(resultOf);
  assert.ok(open[1]!.token! > open[0]!.token!);
});

test("rule L46: a command that fails has no effect, and the others go on", () => {
  const { command, results } = runCluster({ config: { recordBytesMax: 64_000 } });
  const lines = ["hset h a x", "lpush h a", "hincrby h a 1", "get h", "hset h a y b y"];
  assert.deepEqual(results(...lines), [1, "WRONG_TYPE", "NOT_A_NUMBER", "WRONG_TYPE", 1]);
  times(4, () => results(`rpush l ${"x".repeat(20_000)}`));
  // The pop fails only after it has changed the view.
  const pop = command("l", callOf(POP, { dataType: "list", from: "first", count: 4 }));
  assert.deepEqual(results("set a 1", "rpush l a", pop, "rpush l b"), ["stored", 5]);
  assert.deepEqual([results(pop, "rpush l b"), results("llen l")], [["VALUE_TOO_LARGE"], [5]]);
});

test("runs: a value that is too large fails even if the next command removes it", () => {
  const { results } = runCluster({ config: { recordBytesMax: 8_000 } });
  const lines = ["hset h a x", `hset h b ${"x".repeat(9_000)}`, "hdel h b"];
  assert.deepEqual([results(...lines), results(...lines.slice(1))], [[1], ["VALUE_TOO_LARGE"]]);
});

test("runs: the history for WATCH shows changes that undo each other", () => {
  const { command, start, resultOf, results } = runCluster();
  const history = (): unknown => resultOf(start([command("a", callOf(READ_HISTORY, undefined))]));
  for (const lines of [
    ["incr a", "getdel a"],
    ["sadd a x", "srem a x"],
  ]) {
    const before = history();
    assert.equal(results("set b 1", ...lines).length, 3);
    assert.notDeepEqual(history(), before);
  }
});

test("rule L44: a run ends before another partition or bucket, and before a write after a read", () => {
  const { client, requestOf, results, check } = runCluster({}, {});
  const put = requestOf("set a 9");
  for (const key of [client.keyOf("{1}a"), keyOf("other", "{0}a")]) {
    assert.deepEqual(results("set a 1", { ...put, key }, "set a 2"), ["stored"]);
  }
  assert.deepEqual(results("get a", "get z", "set a 3", "get a"), ["1", "0"]);
  assert.deepEqual(results("set a 4", { ...put, ttlMs: 2 ** 50 }), ["stored"]);
  check();
});

test("runs: only the first command runs in a Dynamo bucket, or after an atomic batch", () => {
  const { requestOf, start, resultsOf, results } = runCluster();
  const put = requestOf("set a 1");
  const inDynamo = { ...put, key: keyOf("default", "a") };
  assert.deepEqual(resultsOf(start([inDynamo, inDynamo], { call: undefined })), ["stored"]);
  const batch = clientRequest({
    operation: "batch",
    key: put.key,
    body: { checks: [], items: [put as never] },
  });
  assert.deepEqual(results(batch, "get a"), ["result"]);
});

test("rule L22: a resent run returns all of its stored outcomes, also from the next leader", () => {
  const { sim, first, second, newCall, start, resultsOf, results, check } = runCluster();
  const [lines, call] = [["set a 1", "incr a", "get a", "lpush a x", "incr b"], newCall()];
  const expected = ["stored", 2, "2", "WRONG_TYPE", 1];
  assert.deepEqual(resultsOf(start(lines, { call })), expected);
  results("set a 5");
  assert.deepEqual(resultsOf(start(lines, { call: resent(call) })), expected);
  sim.node(first).crash();
  sim.runFor(500);
  assert.deepEqual(resultsOf(start(lines, { call: resent(call) }, second)), expected);
  assert.deepEqual(resultsOf(start(["get a", "get b"], {}, second)), ["5", "1"]);
  check();
});

test("rule L41: the reply of a run is bound to the keys of its later commands too", () => {
  const { newCall, start, resultsOf } = runCluster();
  const call = newCall();
  resultsOf(start(["set a 1", "get z"], { call }));
  assert.deepEqual(resultsOf(start(["set a 1", "get y"], { call })), ["stored", "not-found"]);
});

test("rule L17: a run that reads a pending change waits for it", () => {
  const { sim, first, hold, start, resultsOf, check } = runCluster();
  const accepts = hold({ from: first, kind: "log-accept" });
  start(["set z 1"]);
  const reads = [["get a", "get z"], ["get z"]].map((lines) => start(lines));
  sim.runFor(50);
  assert.deepEqual(
    reads.map(({ outcome }) => outcome),
    [undefined, undefined],
  );
  accepts.release();
  assert.deepEqual(reads.map(resultsOf), [["not-found", "1"], ["1"]]);
  check();
});

test("rule L17: a run is dropped with the commit that one of its later commands has seen", () => {
  const { sim, first, hold, start, resultsOf, check } = runCluster();
  const accepts = hold({ from: first, kind: "log-accept" });
  start(["set y 1"]);
  sim.runFor(1);
  start(["set z 5"], { timeoutMs: 40 });
  const [run, put] = [start(["set a 1", "incr z"]), start(["set z 7"])];
  sim.runFor(150);
  accepts.release();
  assert.deepEqual([resultsOf(run), resultsOf(put)], [["stored", 1], ["stored"]]);
  check();
});

test("rule L14: a new leader reads all keys of a run that it may have missed", () => {
  const { sim, first, second, third, isolate, lead, start, resultsOf, results } = runCluster();
  results("set a 1", "set b 1", "set c 1");
  const missed = isolate(second);
  for (const value of [2, 3, 4]) results(`set a ${value}`, `set b ${value}`, `set c ${value}`);
  times(2, () => results("set y 1"));
  missed.stop();
  sim.node(first).crash();
  lead(second);
  const lines = ["set a 5", "get b", "set c 5", "incr b"];
  assert.deepEqual(resultsOf(start(lines, {}, second)), ["stored", "4", "stored", 5]);
  assert.deepEqual(resultsOf(start(["get a", "get b", "get c"], {}, third)), ["5", "5", "5"]);
});

test("rule L19: a run sees a key as absent only once the log has removed it", () => {
  const { sim, first, logOf, results } = runCluster();
  for (const line of ["get a", "strlen a", "set a 2"]) {
    results("set a 1 20", "set b 1 20");
    sim.runFor(30);
    assert.deepEqual(results("set z 0", line), ["stored"]);
    assert.equal(results(line, line.replace(" a", " b"), "get z").length, 3);
    const { entry, previous } = logOf(first).tail!;
    assert.ok(
      [entry, previous].some(({ rows }) => rows.length === 2),
      "one commit removes both",
    );
  }
});

test("runs: a run ends at its limits of bytes and of rows", () => {
  const large = runCluster();
  large.results(`set v ${"x".repeat(100_000)}`);
  assert.equal(large.results(...times(9, () => "get v")).length, 2);
  assert.equal(large.results("set a 1", ...times(9, () => "getrange v 0 -1")).length, 3);
  large.results(`set v ${"x".repeat(1_500_000)}`);
  assert.equal(
    large.results("get a", ...times(9, (at) => (at % 2 ? "get a" : "strlen v"))).length,
    5,
  );
  const { results } = runCluster(SMALL_SLICES);
  assert.equal(results(...times(20, (at) => `set k${at} 1`)).length, 8);
  assert.deepEqual(results("set a 1", `sadd s ${times(20, String).join(" ")}`), ["stored"]);
});

test("runs: a large or costly command runs only as the first one", () => {
  const { results } = runCluster(SMALL_SLICES);
  assert.deepEqual(results(`sadd s ${times(20, String).join(" ")}`, "scard s"), [20]);
  assert.deepEqual(results("scard s"), [20]);
  assert.deepEqual(results("incr a", "scard s", "set s 1", "get s"), [1, 20]);
  assert.deepEqual(results("set a 1", "setbit b 1 1"), ["stored"]);
});

test("runs: the first command does not wait for the collection of a later one to load", () => {
  const { sim, results } = runCluster(SMALL_SLICES);
  results(`sadd s ${times(20, String).join(" ")}`);
  // An idle collection is dropped from memory.
  sim.runFor(10 * 60_000);
  assert.deepEqual(results("incr a", "scard s"), [1]);
  assert.deepEqual([results("scard s"), results("incr a", "scard s")], [[20], [2, 20]]);
});

test("runs: a run ends at the node's limit on requests in flight", () => {
  const { results } = runCluster({ config: { inFlightMax: 2 } });
  assert.deepEqual(results("incr a", "incr a", "incr a"), [1, 2]);
});

test("runs: the size limit and the default TTL of a bucket apply to each command", () => {
  const { sim, results } = runCluster({}, { maxKeys: 3, ttlMs: 60_000, group: "g" });
  assert.deepEqual(results("set a 1", "incr b", "incr c", "set d 1"), ["stored", 1]);
  assert.deepEqual(results("set b 1", "set a 2", "set d 1"), ["stored", "stored"]);
  sim.runFor(1_000);
  assert.deepEqual(results("ttl a", "ttl b"), [59, 59]);
});

test("runs: a unique index checks each command against the earlier ones", () => {
  const indexes = { email: { paths: ["email"], unique: true } };
  const { results } = runCluster({}, { group: "g", indexes });
  const set = (name: string, email: string): string => `set ${name} {"email":"${email}"}`;
  const lines = [set("a", "x"), set("b", "y"), "del a", set("c", "x"), set("d", "y")];
  assert.deepEqual(results(...lines), ["stored", "stored", "deleted", "stored"]);
  assert.deepEqual(results(set("d", "y")), ["UNIQUE_VIOLATION"]);
});

test("runs: a key that cannot be prepared does not fail the commands before it", () => {
  const { sim, key, results } = runCluster();
  results("set b 1");
  sim.runFor(1_000);
  for (const node of sim.nodes) sim.node(node).damage(key("b"));
  assert.deepEqual(results("incr a", "incr b"), [1]);
});

test("rule L38: a run of the only member waits for the direct commits of all its keys", () => {
  const { sim, first, newCall, start, resultsOf } = runCluster({ nodes: 1, replicas: 1 });
  sim.node(first).slowDisk(200);
  start(["set b 1"], { call: { ...newCall(), isLocal: true } });
  sim.runFor(5);
  const read = start(["get a", "get b"]);
  sim.runFor(50);
  assert.equal(read.outcome, undefined);
  assert.deepEqual(resultsOf(read), ["not-found", "1"]);
});

test("rule L17: a put replaces a pending change of a stored value on every replica", () => {
  const { sim, first, second, lead, start, resultsOf, results, check } = runCluster();
  for (const line of ["incr z", "del z"]) {
    assert.equal(results(line, "set z 7", "set z 8", "get z").at(-1), "8");
    assert.deepEqual(results("get z"), ["8"]);
  }
  sim.node(first).crash();
  lead(second);
  assert.deepEqual(resultsOf(start(["get z"], {}, second)), ["8"]);
  check();
});

test("rule L20: a write that follows a run in the same entry has a higher token", () => {
  const { first, hold, sim, start, resultOf } = runCluster();
  const accepts = hold({ from: first, kind: "log-accept" });
  start(["set y 1"]);
  sim.runFor(1);
  const open = [start(["set a 1", "get b"]), start(["set b 1"])];
  sim.runFor(1);
  accepts.release();
  open.forEach(resultOf);
  assert.ok(open[1]!.token! > open[0]!.token!);
});

test("runs: a key whose row is damaged on the leader ends the run, and is then read from peers", () => {
  const { sim, first, key, results } = runCluster();
  for (const firstLine of ["get z", "strlen z"]) {
    results("set b 1");
    sim.runFor(1_000);
    sim.node(first).damage(key("b"));
    assert.equal(results(firstLine, "get b").length, 1);
    assert.deepEqual(results("get b"), ["1"]);
  }
});

test("runs: the first command runs alone if the quorum read of a later key fails", () => {
  const { sim, first, second, third, key, isolate, lead, start, resultsOf, results } = runCluster();
  results("set b 1");
  const missed = isolate(second);
  times(3, () => results("set y 1"));
  missed.stop();
  sim.node(first).crash();
  sim.node(third).damage(key("b"));
  lead(second);
  assert.deepEqual(resultsOf(start(["set a 1", "get b"], {}, second)), ["stored"]);
});

test("runs: a get or a put of a collection sees its stored and its pending chunks", () => {
  const { sim, first, hold, start, resultsOf, results } = runCluster(SMALL_SLICES);
  results("sadd s 1 2");
  sim.runFor(10 * 60_000);
  assert.deepEqual([results("get s"), results("set s v")], [["WRONG_TYPE"], ["stored"]]);
  const accepts = hold({ from: first, kind: "log-accept" });
  start(["sadd t 1 2"]);
  sim.runFor(5);
  const put = start(["set t v"]);
  sim.runFor(5);
  accepts.release();
  assert.deepEqual(resultsOf(put), ["stored"]);
  for (const name of ["s", "t"]) {
    assert.deepEqual([results(`get ${name}`), results(`del ${name}`)], [["v"], ["deleted"]]);
    assert.deepEqual([results(`sadd ${name} 9`), results(`scard ${name}`)], [[1], [1]]);
  }
});

test("runs: a run ends at a removal that is too large for one commit", () => {
  const { results } = runCluster({
    collections: { rowLimits: { parts: 1, bytes: 1_024 } },
    config: { recordBytesMax: 4_096 },
  });
  times(8, (at) => results(`zadd s 1 a${at} 1 b${at}`));
  assert.deepEqual(results("incr a", "zremrangebyrank s 1 -1"), [1]);
  assert.deepEqual(results("zremrangebyrank s 1 -1", "incr a"), ["VALUE_TOO_LARGE"]);
  assert.deepEqual([results("get a"), results("zcard s")], [["1"], [16]]);
});

test("runs: a run ends before a write for which too many replicas have no space", () => {
  const { sim, second, third, results } = runCluster();
  for (const node of [second, third]) sim.node(node).fillDisk();
  results("set y 1");
  sim.runFor(1_000);
  assert.deepEqual(results("del z", "strlen z", "set b 1"), ["deleted", 0]);
  assert.deepEqual(results("del z", "strlen b", "incr b"), ["deleted", 0]);
});

test("runs: the rows of the earlier commands count toward the limit of bytes", () => {
  const { results } = runCluster();
  const lines = times(5, (at) => `set k${at} ${"x".repeat(100_000)}`);
  assert.equal(results(...lines).length, 2);
});

test("runs: the only member runs the later commands behind a direct put", () => {
  const { newCall, start, resultsOf } = runCluster({ nodes: 1, replicas: 1 });
  const call = { ...newCall(), isLocal: true } as const;
  assert.deepEqual(resultsOf(start(["set a 1", "get a"], { call })), ["stored", "1"]);
});

test("rule L14: a run of a new leader ends before a key that its prepare has left out", () => {
  for (const line of ["get b", "set b 9", "strlen b"]) {
    const { sim, first, second, isolate, lead, start, resultsOf, results } = runCluster();
    for (const name of ["u", "v", "w"]) results(`set ${name} ${"x".repeat(1_500_000)}`);
    results("set b 1");
    sim.runFor(1_000);
    const missed = isolate(second);
    results("set u 1", "set v 1", "set w 1", "set b 22");
    times(2, () => results("set y 1"));
    missed.stop();
    sim.node(first).crash();
    lead(second);
    // The outdated rows are so large that they fill the prepare.
    const run = start(["set a 1", "get u", "get v", "get w", line], {}, second);
    assert.deepEqual(resultsOf(run), ["stored", "1", "1", "1"]);
  }
});

test("rule L17: a put follows the pending change of a request that has timed out", () => {
  const { sim, first, second, hold, lead, start, resultsOf, check } = runCluster();
  const accepts = hold({ from: first, kind: "log-accept" });
  start(["incr z"], { timeoutMs: 40 });
  sim.runFor(80);
  const put = start(["set z 7"]);
  sim.runFor(1);
  accepts.release();
  assert.deepEqual([resultsOf(put), resultsOf(start(["get z"]))], [["stored"], ["7"]]);
  sim.node(first).crash();
  lead(second);
  assert.deepEqual(resultsOf(start(["get z"], {}, second)), ["7"]);
  check();
});

test("runs: a later command that needs more than the slices of a run is left to the next", () => {
  const { results } = runCluster(SMALL_SLICES);
  assert.deepEqual(results("set a 1", `sadd s ${times(200, String).join(" ")}`), ["stored"]);
  assert.deepEqual(results("scard s"), [0]);
  const members = times(200, (at) => `1 m${at}`).join(" ");
  // This command pauses before it has changed anything.
  assert.deepEqual(results("srem t x", `zadd t xx ${members}`), [0]);
});

test("runs: a size limit or a unique index checks each command of one key", () => {
  const indexes = { email: { paths: ["email"], unique: true } };
  for (const settings of [{ maxKeys: 9 }, { indexes }]) {
    const { results, groups } = runCluster({}, { group: "g", ...settings });
    assert.deepEqual(results("set c 1", "incr a", "incr a"), ["stored", 1, 2]);
    assert.deepEqual(groups(), ["ca", "a"]);
  }
});

test("rule L14: the rows of a node that is refilling them are not current", () => {
  const term = { agreement: { isReached: () => true } } as Term;
  const env = { isRefilling: (partition: number) => partition === 1 } as unknown as PlanEnv;
  assert.deepEqual([hasCurrentRows(env, term, 0), hasCurrentRows(env, term, 1)], [true, false]);
});

test("runs: a feed does not show a later delete as an expiry", () => {
  const { first, logOf, results } = runCluster({}, { journal: { retentionMs: 600_000 } });
  results("set a 1", "del z");
  assert.deepEqual(
    logOf(first).tail!.entry.rows.map((row) => rowOfResult(row)!.isExpiry),
    [false, false],
  );
});

test("runs: a run ends before a write that must wait for eviction, but not before a read", (t) => {
  const { key, results } = runCluster({}, { maxKeys: 9, group: "g" });
  t.mock.method(
    LimitedBucket.prototype,
    "mustWait",
    (each: ClientRequest) => each.key === key("z"),
  );
  assert.deepEqual(results("set a 1", "get z", "set z 1"), ["stored", "0"]);
});

test("runs: a run ends before a command whose commit cannot be made", (t) => {
  const { results } = runCluster();
  const failure = failed("OVERLOADED", "injected");
  const faults = [
    () => t.mock.method(Draft.prototype, "open", () => failure),
    () => t.mock.method(Draft.prototype, "isExpiring", () => true),
    () =>
      t.mock.method(Draft.prototype, "allChanges", function* () {
        yield 0;
        return failure;
      }),
    () => t.mock.method(Replica.prototype, "nextDot", () => undefined),
  ];
  for (const inject of faults) {
    const { mock } = inject();
    const line = inject === faults.at(-1) ? "set b 1" : "incr b";
    assert.deepEqual(results("set z 1", line), ["stored"]);
    mock.restore();
    assert.deepEqual(results("get b"), ["not-found"]);
  }
});

const SHARED = { isShared: true };

test("rule L57: a shared run ends at a get of a key with pending changes, and does not wait for them", () => {
  const { sim, first, third, hold, start, resultsOf, check } = runCluster();
  // The changes stay pending, but the leader can still confirm its term.
  const votes = hold({ kind: "log-accept" });
  const put = start(["set a 1"]);
  sim.runFor(20);
  assert.deepEqual(resultsOf(start(["get z", "get a", "get z"], SHARED, first)), ["0"]);
  // The follower forwards its first run, and has compared its root by the second one.
  for (const node of [first, third]) {
    assert.deepEqual(resultsOf(start(["get a", "get z"], SHARED, node)), ["CONFLICT"]);
  }
  sim.runFor(20);
  assert.deepEqual(resultsOf(start(["get a", "get z"], SHARED, third)), ["not-found", "0"]);
  assert.equal(put.result, undefined);
  votes.release();
  assert.deepEqual(resultsOf(start(["get a", "get z"], SHARED)), ["1", "0"]);
  check();
});

test("rule L57: a shared run has no effect if its first put needs a plan", () => {
  const { sim, start, results, resultsOf, check } = runCluster();
  results("set a 1 100");
  sim.runFor(101);
  assert.deepEqual(resultsOf(start(["set a 2", "set z 2"], SHARED)), ["CONFLICT"]);
  assert.deepEqual(results("get a", "get z"), ["not-found", "0"]);
  assert.deepEqual(resultsOf(start(["set b 3", "set z 3"], SHARED)), ["stored", "stored"]);
  check();
});

test("rule L57: a node with a slow disk refuses a shared run, unless it is resent", (t) => {
  const { third, start, resultsOf, newCall } = runCluster();
  const [lines, call] = [["set a 1", "set b 1"], newCall()];
  resultsOf(start(lines, { ...SHARED, call }));
  t.mock.getter(RowLoader.prototype, "isActive", () => true);
  assert.deepEqual(resultsOf(start(["get a", "get b"], SHARED, third)), ["CONFLICT"]);
  assert.deepEqual(resultsOf(start(lines, SHARED)), ["CONFLICT"]);
  const again = start(lines, { ...SHARED, call: resent(call) });
  assert.deepEqual(resultsOf(again), ["stored", "stored"]);
});

test("rule L22: a resent shared run gets its stored reply, and no refusal", () => {
  const { start, resultsOf, newCall, check } = runCluster();
  const [lines, call] = [["set a 1", "set b 1"], newCall()];
  for (const id of [call, resent(call)]) {
    assert.deepEqual(resultsOf(start(lines, { ...SHARED, call: id })), ["stored", "stored"]);
  }
  check();
});

test("rule L25: the refusal of a resent shared run stops its first request", () => {
  const { start, results, resultsOf, newCall, check } = runCluster();
  const [lines, call] = [["set a 1", "set b 1"], newCall()];
  for (const id of [resent(call), call]) {
    const open = start(lines, { ...SHARED, call: id });
    assert.deepEqual(resultsOf(open), ["CONFLICT"]);
    assert.ok(open.outcome!.kind === "failed" && open.outcome!.isSettled);
  }
  assert.deepEqual(results("get a", "get b"), ["not-found", "not-found"]);
  check();
});

test("rule L57: a leader whose rows may be outdated refuses a shared run", (t) => {
  const { first, start, resultsOf } = runCluster();
  t.mock.method(TermAgreement.prototype, "isReached", () => false);
  assert.deepEqual(resultsOf(start(["get a", "get z"], SHARED, first)), ["CONFLICT"]);
});

test("runs: a request that has been refused does not run when a late timer resumes it", (t) => {
  const { sim, first, hold, start, results, resultsOf, check } = runCluster();
  const votes = hold({ kind: "log-accept" });
  start(["set a 1"]);
  sim.runFor(20);
  const { mock } = t.mock.method(LinearizableOperation.prototype, "proceed");
  assert.deepEqual(resultsOf(start(["get a", "set b 2"], SHARED, first)), ["CONFLICT"]);
  const refused = mock.calls[0]!;
  votes.release();
  sim.runFor(20);
  (refused.this as LinearizableOperation).proceed(...refused.arguments);
  assert.deepEqual(results("get a", "get b"), ["1", "not-found"]);
  check();
});
