/** The direct commits and the reads of a cluster with one member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "#src/core/model/keys/key.ts";
import { LimitedBucket } from "#src/core/replica/size-limit/limited-bucket.ts";
import { commandRequest } from "#src/core/protocol/requests.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { Random } from "#src/core/base/random.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { asLocal } from "#src/core/protocol/call-id.ts";
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import { OpenKeys } from "#src/core/plans/open-keys.ts";
import { ValuePlan } from "#src/core/plans/value-plan.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { LOG_PARTITION } from "#src/core/storage/engine.ts";
import { readLog } from "#src/core/commit-log/log-store.ts";
import { decodeEntries } from "#src/core/journal/entry.ts";
import { FeedConsumer } from "#src/sim/cluster/journal-clients.ts";
import { type OpenRequest, resent } from "../../support/scenarios/log-calls.ts";
import { recordOf } from "../../support/simulator/checks/storage/stored-records.ts";
import {
  NODE,
  oneMember,
  PLAIN_GET,
  POWER_CUT,
  putOf,
  valueOf,
} from "../../support/scenarios/one-member.ts";

test("one voter: no write of a local caller and no read takes an entry", () => {
  const { local, send, batchOf, entryCount, client, check } = oneMember();
  const requests = [
    local("", putOf("1")),
    local("incr"),
    local("", { operation: "delete" }),
    local("", { ...putOf("5"), ignoresContext: false }),
    local("", batchOf("1", "{0}b", "{0}c")),
    local("", { ...putOf("1"), key: client.keyOf("{0}new") }),
  ];
  const results = ["stored", 2, "deleted", "stored", "result", "stored"];
  assert.deepEqual(requests.map(valueOf), results);
  const { outcome } = requests[3]!;
  assert.ok(outcome?.kind === "stored" && outcome.version && outcome.context.length > 0);
  const tokens = requests.map(({ token }) => token! - requests[0]!.token!);
  assert.deepEqual(tokens, [0, 1, 2, 3, 4, 5]);
  const gets = [
    { operation: "get" },
    { operation: "get", key: client.keyOf("{0}absent") },
  ] as const;
  const reads = gets.map((get) => send(NODE, "", get));
  assert.deepEqual([send(NODE, "", PLAIN_GET), ...reads].map(valueOf), ["5", "5", "not-found"]);
  assert.deepEqual(new Set(reads.map(({ token }) => token)), new Set([requests[5]!.token]));
  assert.equal(entryCount(), 0);
  check();
});

test("one voter: a put does not overtake an earlier write of its key or an entry in flight", () => {
  const { sim, node, local, send, newCall, client, entryCount, check } = oneMember();
  const writes = [local("incr", {}, 0), local("", putOf("5"), 0), local("incr", {}, 0)];
  const read = send(NODE, "", PLAIN_GET);
  assert.deepEqual([...writes, read].map(valueOf), [1, "stored", 6, "6"]);
  assert.equal(entryCount(), 0);
  node.slowDisk(30);
  const other = { ...putOf("1"), key: client.keyOf("{0}b") };
  const [remote, next] = [send(NODE, "incr", { call: newCall() }, 5), local("", other, 70)];
  assert.equal(entryCount(), 1);
  sim.runFor(100);
  assert.equal(next.token, remote.token! + 1);
  check();
});

test("one voter: an expiry is final, and a put still has the checks of its bucket", () => {
  const { sim, node, local, send, client, check } = oneMember({
    config: { recordBytesMax: 4_096, valueBytesMax: 4_096 },
  });
  assert.equal(local("", putOf("x".repeat(3_000))).result, "VALUE_TOO_LARGE");
  assert.equal(local("", { ...putOf("1"), ttlMs: 50 }, 60).result, "stored");
  assert.equal(send(NODE, "", PLAIN_GET).result, "not-found");
  node.jumpClock(-60_000);
  assert.equal(send(NODE, "", PLAIN_GET).result, "not-found");
  sim.changeBucket("linearizable", { maxKeys: 1 }, NODE);
  sim.runFor(3_000);
  const puts = ["b", "c", "d"].map((name) => {
    return local("", { ...putOf("1"), key: client.keyOf(`{0}${name}`) }).result;
  });
  assert.deepEqual(puts, ["stored", "BUCKET_FULL", "BUCKET_FULL"]);
  check();
});

test("one voter: the journal has each direct commit, with its token as its position", () => {
  const { node, partition, local, batchOf, entryCount, sim, check } = oneMember();
  const query = { journal: "linearizable", author: "", prefix: "", consumer: "" } as const;
  const read = (after: number) =>
    node.readJournal({ ...query, after, bytesMax: 1e6, leaseMs: 60_000, consumerTime: 0 })!;
  const { time } = read(0);
  sim.runFor(100);
  const writes = [local("", putOf("1")), local("incr"), local("", batchOf("1", "{0}b", "{0}c"))];
  assert.deepEqual(
    decodeEntries(read(time).entries)!.map(({ commit, rows }) => [commit, rows.length]),
    writes.map(({ token }, at) => [{ partition, sequence: token }, at === 2 ? 2 : 1]),
  );
  assert.equal(entryCount(), 0);
  check();
});

test("one voter: a new feed omits the last entry, although a restart merges it again", () => {
  const { sim, node, local, send, newCall } = oneMember();
  sim.changeBucket("linearizable", { journal: { retentionMs: 3_600_000 } }, NODE);
  sim.runFor(3_000);
  send(NODE, "", { ...putOf("1"), call: newCall() });
  local("", putOf("2"));
  node.crash();
  node.restart();
  const { record } = new FeedConsumer(sim, new Random(1), "linearizable");
  sim.runFor(500);
  assert.ok(record.openedAt < Infinity);
  sim.runFor(2_000);
  const { token } = local("", putOf("3"), 60_000);
  assert.deepEqual(
    record.writes.map(({ commit }) => commit?.sequence),
    [token],
  );
});

test("one voter: a full disk refuses a write definitely, and a delete uses the reserve", () => {
  for (const line of ["", "append 12345678"]) {
    const { sim, node, local, send, check } = oneMember();
    node.fillDisk();
    assert.equal(local(line, line === "" ? putOf("12345678") : {}).result, "OVERLOADED");
    assert.equal(valueOf(send(NODE, "", PLAIN_GET)), "0");
    assert.equal(local("", { operation: "delete" }).result, "deleted");
    node.freeDisk();
    sim.runFor(2_000);
    assert.equal(local("incr").result, 1);
    check();
  }
});

test("rule L37: all direct commits are durable when the member adopts a layout with another", () => {
  const cluster = oneMember({ nodes: 3, members: 1, replicas: 3 });
  const { sim, node, first, key, partition, local, send, check } = cluster;
  node.slowDisk(20);
  const writes: OpenRequest[] = [];
  sim.changeMembers(sim.nodes, NODE, () => {});
  while (node.layout.nodes.length === 1) writes.push(local("incr", {}, 1));
  // A row may also be ahead of the disk by a chosen entry, which the log would merge again.
  const { tail } = readLog(partition, (row) => sim.durableStoredRow(first, LOG_PARTITION, row));
  const durable = [...tail!.previous.rows, ...tail!.entry.rows].reduce(
    (record, { delta }) => record.join(decodeRecord(delta)!),
    recordOf(sim.durableStoredRow(first, partition, key))!,
  );
  assert.ok(durable.absorbs(recordOf(sim.storedRow(first, partition, key))!));
  node.resetDiskSpeed();
  assert.ok(sim.runUntil(() => sim.members.length === 3 && sim.isRebalanced, { within: 60_000 }));
  const sums = writes.map(({ result }) => result as number).sort((one, other) => one - other);
  assert.deepEqual(
    sums,
    [...writes.keys()].map((at) => at + 1),
  );
  node.crash();
  const read = send("n2", "get", {}, 2_000);
  assert.equal(read.result, `${writes.length}`);
  assert.ok(writes.every(({ token }) => token! <= read.token!));
  check();
});

test("rule L38: no response shows a direct commit that is not durable", () => {
  for (const line of ["", "incr"]) {
    const { sim, node, local, send, batchOf, client, check } = oneMember();
    const prefix = client.keyOf('["0"]');
    const body = { from: "", to: RANGE_END, reverse: false, limit: 9 };
    node.slowDisk(200);
    const write = local(line, line === "" ? putOf("1") : {}, 0);
    const sameTick = send(NODE, "get");
    const tuple = local("", batchOf("1", '["0",1]'));
    const reads = [
      send(NODE, "", PLAIN_GET),
      send(NODE, "get"),
      local("setnx 2"),
      send(NODE, "", { operation: "range", key: prefix, body }),
    ];
    const all = [write, sameTick, tuple, ...reads];
    assert.deepEqual(new Set(all.map(valueOf)), new Set([undefined]));
    assert.equal(send(NODE, "get", { key: client.keyOf("{0}other") }).result, null);
    sim.runFor(2_000);
    assert.deepEqual([sameTick, ...reads].map(valueOf), ["1", "1", "1", 0, "result"]);
    check();
  }
});

test("rule L39: tokens increase through a crash, although the clock has gone back", () => {
  const { sim, node, local, send, entryCount, check } = oneMember();
  const last = ["1", "2", "3"].map((value) => local("", putOf(value))).at(-1)!.token!;
  assert.equal(entryCount(), 0);
  node.crash(POWER_CUT);
  node.jumpClock(-60_000);
  node.restart();
  sim.runFor(1_000);
  assert.ok(send(NODE, "", putOf("3")).token! > last);
  check();
});

test("rule L40: a call of another process takes an entry, and finds its reply after a crash", () => {
  const { sim, node, local, send, newCall, entryCount, check } = oneMember();
  const calls = [newCall(), newCall()];
  assert.equal(send(NODE, "", { ...putOf("1"), call: calls[0] }).result, "stored");
  assert.equal(send(NODE, "incr", { call: calls[1] }).result, 2);
  assert.equal(local("incr").result, 3);
  assert.equal(entryCount(), 2);
  node.crash(POWER_CUT);
  node.restart();
  sim.runFor(20);
  assert.equal(send(NODE, "", { ...putOf("1"), call: resent(calls[0]!) }).result, "stored");
  assert.equal(send(NODE, "incr", { call: resent(calls[1]!) }).result, 2);
  assert.equal(send(NODE, "get").result, "3");
  check();
});

test("rule L40: a direct commit waits for a slow disk, and its timeout allows no resend", () => {
  for (const line of ["", "incr"]) {
    const { sim, node, local, check } = oneMember();
    const fields = line === "" ? putOf("1") : {};
    node.slowDisk(2_000);
    const { outcome } = local(line, { ...fields, timeoutMs: 100 }, 200);
    assert.ok(
      outcome?.kind === "failed" && outcome.code === "OUTCOME_UNKNOWN" && outcome.isSettled,
    );
    const patient = local(line, fields);
    sim.runFor(10_000);
    assert.equal(patient.result, line === "" ? "stored" : 2);
    check();
  }
});

test("one voter: a run takes an entry only if it changes a key with several commits", () => {
  const { key, client, local, entryCount, check } = oneMember();
  const incrementOf = (target: Key) => commandRequest(target, redisCall("incr"));
  local("incr", { later: [incrementOf(client.keyOf("{0}b"))] });
  assert.equal(entryCount(), 0);
  local("incr", { later: [incrementOf(key)] });
  assert.deepEqual([entryCount(), valueOf(local("incr"))], [1, 4]);
  check();
});

test("rule L38: a plain get needs no operation, unless its row is not durable or is closed", (t) => {
  const { sim, node, local, send } = oneMember();
  const { mock } = t.mock.method(LinearizableOperation.prototype, "start");
  assert.deepEqual([valueOf(send(NODE, "", PLAIN_GET)), mock.callCount()], ["0", 0]);
  node.slowDisk(200);
  local("", putOf("1"));
  assert.equal(send(NODE, "", PLAIN_GET).outcome, undefined);
  sim.runFor(1_000);
  const before = mock.callCount();
  t.mock.method(Catalogue.prototype, "isClosed", () => true, { times: 1 });
  assert.ok(send(NODE, "", PLAIN_GET).result !== "found" || mock.callCount() > before);
});

test("one voter: a put needs its plan only for a check, an open write or a damaged row", (t) => {
  const { sim, node, key, local, send, newCall, entryCount } = oneMember();
  const { mock } = t.mock.method(ValuePlan.prototype, "reads");
  const isPlanned = (): boolean => {
    const before = mock.callCount();
    local("", putOf("1"));
    return mock.callCount() > before;
  };
  assert.equal(isPlanned(), false);
  const open = t.mock.method(OpenKeys.prototype, "has", () => true);
  assert.equal(isPlanned(), true);
  open.mock.restore();
  const unique = t.mock.method(Catalogue.prototype, "uniqueIndexesOf", () => ({}));
  assert.equal(isPlanned(), true);
  unique.mock.restore();
  send(NODE, "", { ...putOf("2"), call: resent(asLocal(newCall())) });
  assert.equal(entryCount(), 1);
  sim.changeBucket("linearizable", { maxKeys: 9 }, NODE);
  sim.runFor(3_000);
  const { mock: reserve } = t.mock.method(LimitedBucket.prototype, "reserve");
  local("", putOf("1"));
  assert.equal(reserve.callCount(), 1);
  sim.changeBucket("linearizable", { maxKeys: null }, NODE);
  sim.runFor(3_000);
  local("", putOf("1"));
  node.damage(key);
  assert.equal(local("", putOf("3"), 2_000).result, "QUORUM_NOT_MET");
});
