/** The atomic batches that a leader runs without their plan. See `commit-log/plain-commands.ts`. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { callOf } from "#src/core/commands/command.ts";
import {
  CLEAR_SIGNATURE,
  REPLACE_SIGNATURE,
  SUMMARY_SIGNATURE,
} from "#src/core/commands/signatures.ts";
import { Term } from "#src/core/commit-log/term.ts";
import { type BucketSettings, TTL_MS_MAX } from "#src/core/model/buckets/catalogue.ts";
import { EXPIRY_MS_MAX } from "#src/core/model/causality/register.ts";
import { ABSENT_VERSION, type KeyVersion } from "#src/core/model/crdt/key-version.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { BatchPlan } from "#src/core/plans/batch-plan.ts";
import {
  type AtomicBatch,
  type AtomicCheck,
  type AtomicItem,
  batchKeysOf,
  commandItem,
  decodeAtomicResults,
  decodeConflict,
} from "#src/core/protocol/atomic-batch.ts";
import { asLocal } from "#src/core/protocol/call-id.ts";
import type { ResultOutcome } from "#src/core/protocol/outcomes.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import {
  callCluster,
  type OpenRequest,
  type RequestFields,
  resent,
} from "../../support/scenarios/log-calls.ts";

const ACCEPTANCES = { kind: "log-accepted" } as const;
const TURN = { id: 1, isRerun: false, waitedMs: 0, turnMs: 1_000 };

/** A name in brackets is a tuple key. All other names are keys of one slot. */
function batchCluster(options: Partial<SimulationOptions> = {}, settings: BucketSettings = {}) {
  const buckets = { linearizable: { kind: "linearizable", ...settings } } as const;
  const cluster = callCluster({ buckets, ...options });
  const { sim, client, resultOf } = cluster;
  const key = (name: string): Key => client.keyOf(name.startsWith("[") ? name : `{0}${name}`);
  const start = (line: string, fields: RequestFields): OpenRequest =>
    cluster.send(sim.replicas(fields.key!)[0]!, line, fields, 0);
  const startBatch = (parts: Partial<AtomicBatch>, fields?: RequestFields): OpenRequest => {
    const body = { checks: [], items: [], ...parts };
    // The only member may commit the batch of a caller in its process directly.
    const call = options.nodes === 1 ? asLocal(cluster.newCall()) : cluster.newCall();
    const request = { key: batchKeysOf(body)[0]!, body, call };
    return start("", { operation: "batch", ...request, ...fields });
  };
  const startPut = (name: string, value: string, fields?: RequestFields): OpenRequest =>
    start("", { operation: "put", key: key(name), value: utf8Encode(value), ...fields });
  const read = (name: string) => {
    const open = start("", { key: key(name) });
    resultOf(open);
    return open.outcome!;
  };
  const valueOf = (name: string): string | undefined => {
    const outcome = read(name);
    return outcome.kind === "found" ? utf8Decode(outcome.siblings[0]!.value) : undefined;
  };
  const absent = (name: string): AtomicCheck => ({ key: key(name), version: ABSENT_VERSION });
  const current = (name: string): AtomicCheck => {
    const { version = ABSENT_VERSION } = read(name) as { version?: KeyVersion };
    return { key: key(name), version };
  };
  /** Returns the item that a transaction sends for a put. */
  const replace = (name: string, value: string, ttlMs: number | null = Infinity): AtomicItem => {
    const input = { value: utf8Encode(value), ttlMs: ttlMs ?? undefined };
    return commandItem(key(name), callOf(REPLACE_SIGNATURE, input));
  };
  const redis = (name: string, line: string): unknown => resultOf(start(line, { key: key(name) }));
  const batch = (parts: Partial<AtomicBatch>): unknown => resultOf(startBatch(parts));
  // The leader uses only its own rows once the voters have agreed on theirs.
  for (const name of ["z", '["p","z"]']) resultOf(startPut(name, "0"));
  sim.runFor(1_000);
  const requests = { start, startBatch, startPut, read, valueOf, redis, batch };
  return { ...cluster, ...requests, key, absent, current, replace };
}

type BatchCluster = ReturnType<typeof batchCluster>;

function countPlans(t: TestContext): () => number {
  const { mock } = t.mock.method(BatchPlan.prototype, "run");
  return () => mock.callCount();
}

const NAMES = ["a", "b", "c", "d", "e", "f"];
const OTHER_WRITES = [
  "getdel",
  "getdel",
  "incr",
  "sadd m",
  "pexpire 150",
  "pexpire 90000",
  "set 1",
];
const TTLS_MS = [150, 90_000, null, 0, 0.5, -1, TTL_MS_MAX, Number.MAX_SAFE_INTEGER];

function randomBatch(cluster: BatchCluster, random: Random): AtomicBatch {
  const { key, absent, current, replace } = cluster;
  const some = (chance: number): string[] => NAMES.filter(() => random.chance(chance));
  const checks = some(0.25).map((name) => (random.chance(0.95) ? current(name) : absent(name)));
  const isChecked = (item: AtomicItem): boolean => checks.some((each) => each.key === item.key);
  const itemOf = (name: string): AtomicItem => {
    const value = String(random.integer(100));
    if (random.chance(0.03)) return commandItem(key(name), redisCall("append", value));
    if (random.chance(0.6)) {
      return replace(name, value, random.chance(0.75) ? Infinity : random.pick(TTLS_MS));
    }
    const ttlMs = random.pick([0, 0, 150, 90_000]);
    return {
      operation: "put",
      key: key(name),
      value: utf8Encode(value),
      context: EMPTY_BYTES,
      ttlMs,
    };
  };
  const names = [...some(0.25), random.pick(NAMES)];
  const items = (random.chance(0.2) ? names : [...new Set(names)]).map(itemOf);
  // The plan assigns the dots of its views first, and the version of a new key shows that order.
  const rank = (item: AtomicItem): number => Number(item.operation === "put" && !isChecked(item));
  return { checks, items: items.toSorted((one, other) => rank(one) - rank(other)) };
}

/** Returns the outcomes of random batches, and the state of all keys after each few of them. */
function randomHistory(nodes: number, settings: BucketSettings): unknown[] {
  const cluster = batchCluster({ nodes, replicas: nodes }, settings);
  const { sim, key, start, startBatch, resultOf, read, redis, check } = cluster;
  const random = new Random(nodes);
  const history: unknown[] = [];
  for (let round = 0; round < 50; round++) {
    const batches = [0, 1].map(() => randomBatch(cluster, random));
    // The requests of a round arrive together, so the later ones find pending changes.
    const name = random.pick(NAMES);
    const other = random.chance(0.3)
      ? start(random.pick(OTHER_WRITES), { key: key(name) })
      : cluster.startPut(name, "1");
    if (random.chance(0.4)) resultOf(other);
    const sent = [other, ...batches.map((batch) => startBatch(batch))];
    for (const open of sent) resultOf(open);
    history.push(sent.map(({ outcome }) => outcome));
    for (const each of NAMES) history.push(read(each), redis(each, "pexpiretime"));
    sim.runFor(100);
  }
  check();
  return history;
}

for (const [nodes, subject, settings] of [
  [1, "one voter", {}],
  [3, "three voters", {}],
  [1, "a default TTL and a feed", { ttlMs: 450, journal: { retentionMs: 600_000 } }],
] as const) {
  test(`plain batches: random batches have the results of their plans, with ${subject}`, (t) => {
    const plans = countPlans(t);
    const actual = randomHistory(nodes, settings);
    const planned = plans();
    t.mock.method(BatchPlan.prototype, "opened", () => ({
      batch: { checks: [], items: [] },
      keys: [],
    }));
    for (const [at, expected] of randomHistory(nodes, settings).entries()) {
      assert.deepEqual(actual[at], expected);
    }
    const saved = plans() - 2 * planned;
    assert.ok(saved >= 20, `only ${saved} batches have run without their plans`);
  });
}

test("plain batches: checks and puts of values, of absent keys and of pending ones need no plan", (t) => {
  const { startBatch, startPut, resultOf, redis, batch, valueOf, absent, current, replace, check } =
    batchCluster();
  redis("deleted", "set 1");
  redis("deleted", "getdel");
  const plans = countPlans(t);
  const checks = [current("z"), absent("new"), absent("deleted")];
  const items = [replace("z", "1"), replace("new", "2", 1), replace("b", "3", TTL_MS_MAX)];
  assert.equal(batch({ checks, items, turn: TURN }), "result");
  for (const name of ["z", "c"]) startPut(name, "4");
  assert.equal(resultOf(startBatch({ items: [replace("z", "5"), replace("c", "5")] })), "result");
  assert.deepEqual([valueOf("z"), valueOf("b"), plans()], ["5", "3", 0]);
  check();
});

test("plain batches: an item reports the version and the context of its value", () => {
  const { startBatch, resultOf, read, current, replace } = batchCluster();
  const open = startBatch({ items: [replace("z", "1"), replace("new", "1")] });
  resultOf(open);
  const expected = ["z", "new"].map((name) => {
    return { existed: false, context: read(name).context, version: current(name).version };
  });
  assert.deepEqual(decodeAtomicResults((open.outcome as ResultOutcome).result), expected);
});

test("plain batches: an item gets, keeps or is refused its TTL as in a plan", () => {
  const { batch, redis, replace } = batchCluster({}, { ttlMs: 50_000 });
  const ttls = [Infinity, 9_000, null, 1.5, -1, 0].map((ttlMs) => {
    const result = batch({ items: [replace("a", "1", ttlMs)] });
    return result === "result" ? redis("a", "ttl") : result;
  });
  assert.deepEqual(ttls, [50, 9, 9, "INVALID_REQUEST", "INVALID_REQUEST", -2]);
  batch({ items: [replace("a", "1", Number.MAX_SAFE_INTEGER)] });
  assert.equal(redis("a", "pexpiretime"), EXPIRY_MS_MAX);
});

test("plain batches: two items of one key, and any other command than a put, need the plan", (t) => {
  const { key, batch, valueOf, replace, check } = batchCluster();
  const plans = countPlans(t);
  batch({ items: [replace("z", "1"), replace("z", "2")] });
  assert.equal(valueOf("z"), "2");
  batch({ items: [replace("a", "1"), commandItem(key("z"), callOf(CLEAR_SIGNATURE, undefined))] });
  assert.equal(valueOf("z"), undefined);
  assert.equal(plans(), 2);
  check();
});

test("plain batches: the version of a counter, a collection or a key with its own TTL needs the plan", (t) => {
  const { redis, batch, absent, replace } = batchCluster();
  redis("counter", "incr");
  redis("set", "sadd m");
  redis("z", "pexpire 90000");
  const plans = countPlans(t);
  for (const name of ["counter", "set", "z"]) {
    assert.equal(batch({ checks: [absent(name)], items: [replace("a", "1")] }), "CONFLICT");
    assert.equal(batch({ items: [replace(name, "1")] }), "result");
  }
  assert.equal(plans(), 6);
});

test("plain batches: the only member stores a batch of one put at once, and ends its turn", (t) => {
  const cluster = batchCluster({ nodes: 1, replicas: 1 });
  const { key, startBatch, startPut, resultOf, batch, valueOf, absent, current, replace } = cluster;
  const proposals = t.mock.method(Term.prototype, "propose").mock;
  for (const name of ["z", "new"]) {
    assert.equal(batch({ checks: [current(name)], items: [replace(name, "1")] }), "result");
  }
  assert.deepEqual([valueOf("z"), valueOf("new"), proposals.callCount()], ["1", "1", 0]);
  const items = [replace("z", "2")];
  assert.equal(batch({ checks: [absent("z")], items, turn: TURN }), "CONFLICT");
  const rerun = startBatch({ checks: [current("z")], items, turn: { ...TURN, isRerun: true } });
  assert.deepEqual([startPut("z", "3"), rerun].map(resultOf), ["stored", "result"]);
  assert.deepEqual([valueOf("z"), proposals.callCount()], ["3", 0]);
  batch({ items: [replace("z", "4"), replace("a", "4")] });
  resultOf(startBatch({ checks: [current("z")], items: [replace("b", "5")] }, { key: key("z") }));
  assert.deepEqual(["z", "a", "b"].map(valueOf), ["4", "4", "5"]);
  assert.equal(proposals.callCount(), 2);
  cluster.check();
});

test("rule L17: a check fails if its key has a pending change", () => {
  const { key, start, startBatch, startPut, resultOf, absent, current, replace } = batchCluster();
  for (const [name, write] of [
    ["z", () => startPut("z", "1")],
    ["new", () => startPut("new", "1")],
    ["z", () => start("getdel", { key: key("z") })],
  ] as const) {
    const checks = [name === "new" ? absent(name) : current(name)];
    write();
    assert.equal(resultOf(startBatch({ checks, items: [replace("a", "1")] })), "CONFLICT");
  }
});

test("rule L17: a batch runs again if a change of a key that it only checks is dropped", (t) => {
  // A twin of the cluster shows which version the dropped put will have.
  const twin = batchCluster();
  twin.resultOf(twin.startPut("z", "1"));
  const { sim, hold, startBatch, startPut, resultOf, valueOf, replace, check } = batchCluster();
  const plans = countPlans(t);
  const acceptances = hold(ACCEPTANCES);
  startPut("y", "1");
  sim.runFor(1);
  startPut("z", "1", { timeoutMs: 40 });
  const batch = startBatch({ checks: [twin.current("z")], items: [replace("a", "1")] });
  sim.runFor(1);
  assert.equal(plans(), 0);
  sim.runFor(150);
  acceptances.release();
  assert.deepEqual([resultOf(batch), valueOf("z"), valueOf("a")], ["CONFLICT", "0", undefined]);
  check();
});

test("rule L18: later batches of a range do not keep the check of that range waiting", () => {
  const { sim, key, hold, startBatch, startPut, replace, check } = batchCluster();
  const name = '["p","z"]';
  const acceptances = hold(ACCEPTANCES);
  startPut(name, "1");
  sim.runFor(20);
  const range = { key: key('["p"]'), bounds: { from: "", to: RANGE_END }, version: ABSENT_VERSION };
  const waiting = startBatch({ checks: [range], items: [replace('["p","a"]', "1")] });
  sim.runFor(20);
  startBatch({ items: [replace(name, "2")] });
  sim.runFor(20);
  acceptances.deliver();
  assert.equal(waiting.result, "CONFLICT");
  check();
});

test("plain batches: the check of a range is not that of the absent key which is its prefix", () => {
  const { key, batch, replace } = batchCluster();
  const range = { key: key('["p"]'), bounds: { from: "", to: RANGE_END }, version: ABSENT_VERSION };
  assert.equal(batch({ checks: [range], items: [replace('["p","a"]', "1")] }), "CONFLICT");
});

test("rule L19: the version of a value that has expired fails its check", () => {
  const { sim, batch, current, replace, check } = batchCluster();
  batch({ items: [replace("a", "1", 50)] });
  const checks = [current("a")];
  sim.runFor(50);
  assert.equal(batch({ checks, items: [replace("b", "1")] }), "CONFLICT");
  check();
});

test("rule L14: a new leader does not check a row that may lack entries", () => {
  const cluster = batchCluster();
  const { sim, first, second, key, isolate, lead, ask, redis, current, replace } = cluster;
  const body = { checks: [current("z")], items: [replace("z", "2")] };
  const missed = isolate(second);
  for (const name of ["z", "y", "y"]) redis(name, "set 1");
  missed.stop();
  sim.node(first).crash();
  lead(second);
  assert.equal(ask(second, "", { operation: "batch", key: key("z"), body }), "CONFLICT");
});

test("plain batches: a key whose row is damaged on the leader is not taken for absent", () => {
  const { sim, first, key, batch, absent, replace } = batchCluster();
  sim.node(first).damage(key("z"));
  assert.equal(batch({ checks: [absent("z")], items: [replace("a", "1")] }), "CONFLICT");
});

test("rule L22: a resent batch gets its stored reply, although its check no longer holds", () => {
  const { newCall, startBatch, resultOf, current, replace, check } = batchCluster();
  const [call, body] = [newCall(), { checks: [current("z")], items: [replace("z", "1")] }];
  const [original, copy] = [call, resent(call)].map((each) => {
    const open = startBatch(body, { call: each });
    assert.equal(resultOf(open), "result");
    return [open.token, open.outcome!.kind === "result" && [...open.outcome!.result]];
  });
  assert.deepEqual(copy, original);
  check();
});

test("plain batches: a rerun ends its turn, and the first run of another transaction waits for that", (t) => {
  const { sim, startBatch, resultOf, batch, valueOf, absent, current, replace } = batchCluster();
  const checks = [current("z")];
  assert.equal(
    batch({ checks: [absent("z")], items: [replace("z", "1")], turn: TURN }),
    "CONFLICT",
  );
  const other = startBatch({ checks, items: [replace("z", "2")], turn: { ...TURN, id: 2 } });
  sim.runFor(20);
  assert.equal(other.result, undefined);
  // The other batch gives up its place after a while, and its key is then no longer open.
  assert.deepEqual([resultOf(other), decodeConflict(other.outcome!.context)], ["CONFLICT", []]);
  const plans = countPlans(t);
  const rerun = { checks, items: [replace("z", "3")], turn: { ...TURN, isRerun: true } };
  assert.equal(batch(rerun), "result");
  assert.equal(batch({ items: [replace("z", "4")], turn: { ...TURN, id: 3 } }), "result");
  assert.deepEqual([plans(), valueOf("z")], [0, "4"]);
});

for (const nodes of [1, 3]) {
  test(`plain batches: a write without a transaction waits for a turn, with ${nodes} nodes`, () => {
    const cluster = batchCluster({ nodes, replicas: nodes });
    const { sim, startBatch, startPut, resultOf, batch, absent, current, replace } = cluster;
    const items = [replace("z", "1")];
    const writes = [
      () => startPut("z", "2"),
      () => startBatch({ items }),
      () => startBatch({ items: [replace("y", "1"), ...items] }),
    ];
    for (const write of writes) {
      const checks = [current("z")];
      batch({ checks: [absent("z")], items, turn: TURN });
      const other = write();
      sim.runFor(5);
      assert.equal(batch({ checks, items, turn: { ...TURN, isRerun: true } }), "result");
      resultOf(other);
      assert.notEqual(other.outcome!.kind, "failed");
    }
  });
}

test("plain batches: a preview and an invalid batch write nothing", () => {
  const { key, startBatch, resultOf, batch, valueOf, replace } = batchCluster();
  const items = [replace("z", "1")];
  const preview = { key: key("z"), query: callOf(SUMMARY_SIGNATURE, undefined) };
  assert.equal(batch({ items, preview }), "result");
  assert.equal(resultOf(startBatch({ items }, { key: key("other") })), "INVALID_REQUEST");
  assert.equal(valueOf("z"), "0");
});

test("plain batches: a unique index and a size limit check the items", () => {
  const indexes = { email: { paths: ["email"], unique: true } };
  for (const [settings, code] of [
    [{ group: "main", indexes }, "UNIQUE_VIOLATION"],
    [{ group: "main", maxKeys: 3, policy: "reject" }, "BUCKET_FULL"],
  ] as const) {
    const { batch, replace } = batchCluster({}, settings);
    const results = ["a", "b"].map((name) => batch({ items: [replace(name, '{"email":"x"}')] }));
    assert.deepEqual(results, ["result", code]);
  }
});

test("plain batches: the limits on the bytes and rows of a batch hold", (t) => {
  const limits = { config: { recordBytesMax: 4_096 }, collections: { sliceRows: 2 } };
  const { batch, current, replace } = batchCluster(limits);
  const plans = countPlans(t);
  const names = ["a", "b", "c", "d", "e"];
  for (const name of names) batch({ items: [replace(name, "x".repeat(850)), replace("y", "1")] });
  assert.equal(plans(), 0);
  assert.equal(
    batch({ checks: names.map(current), items: [replace("y", "2")] }),
    "VALUE_TOO_LARGE",
  );
  assert.equal(batch({ items: [replace("y", "x".repeat(2_048))] }), "VALUE_TOO_LARGE");
  assert.equal(plans(), 2);
  assert.equal(batch({ items: ["f", "g", "h"].map((name) => replace(name, "1")) }), "result");
  assert.ok(plans() > 2, "a batch of more than one slice has run in one step");
});
