/** The commands and the writes of a queue, without a cluster. See docs/internals/queues.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  asRead,
  checkValueSize,
  deadKeyOf,
  deleteItem,
  type JobFields,
  jobKeyOf,
  newId,
  shownKeyOf,
  stepItems,
} from "#src/client/api/queues/job-writes.ts";
import { SYSTEM_CLOCK } from "#src/client/request/clock.ts";
import { toFullKey, type UserKey } from "#src/client/request/user-key.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { callOf, type CommandCall, type CommandContext } from "#src/core/commands/command.ts";
import {
  bytesOfPayload,
  decodeRecord,
  idOf,
  inState,
  isInternalKey,
  JOB_HAS_CHANGED,
  type JobRecord,
  payloadOf,
  tenantOf,
} from "#src/core/commands/job-record.ts";
import { JOB_COMMANDS } from "#src/core/commands/jobs.ts";
import {
  CANCEL_JOB_SIGNATURE,
  END_JOB_SIGNATURE,
  ENQUEUE_SIGNATURE,
  type NewJob,
  REPLACE_SIGNATURE,
  RPUSH_SIGNATURE,
} from "#src/core/commands/signatures.ts";
import { Collection } from "#src/core/model/crdt/collection.ts";
import { KeyView } from "#src/core/model/crdt/key-view.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { type AtomicItem, commandItem } from "#src/core/protocol/atomic-batch.ts";
import {
  addItems,
  enqueueLengthAt,
  entryItems,
  internalKey,
  orderEntryOf,
  putItem,
  tenantHashOf,
  triggerItem,
} from "#src/core/protocol/enqueue-items.ts";

const NOW = 1_000;
const full = (key: UserKey): Key => toFullKey("jobs", key);
const KEY = full(["ada", "reply"]);
const ENTRY_ID = "e".repeat(20);
const bytesOf = (value: unknown): Uint8Array => utf8Encode(JSON.stringify(value));
const callIn = (item: AtomicItem): CommandCall => (item as { body: CommandCall }).body;

const JOB: NewJob = {
  ...{ id: "new", value: bytesOf("later"), tenant: 7, entryId: undefined },
  ...{ priority: 0, delayMs: 0, at: undefined },
};
/** The fields of every record that `JOB` adds. */
const ADDED = { id: "new", value: "later", tenant: 7 };
const READY = { ...ADDED, state: "ready", lane: 7, rank: 0, at: NOW } as const;
const OLD = { id: "old", value: "earlier", tenant: 7 };
const RUNNING = {
  ...OLD,
  state: "running",
  at: 5_000,
  claim: "claim",
  isStarted: true,
  entryId: "entry",
  priority: 2,
  merges: 3,
  failures: 1,
} as const;

/** Runs a command on a key that has this record, and returns its reply and the new record. */
function run(stored: JobRecord | undefined, call: CommandCall, valueBytesMax = Infinity) {
  const view = new KeyView(new Collection(), NOW);
  if (stored) view.replace(bytesOf(stored), Infinity);
  const types: unknown[] = [];
  const expect = (dataType: unknown): void => void types.push(dataType);
  const command = JOB_COMMANDS.find(({ name }) => name === call.command.name)!;
  const reply = command.run(view, call.input, { valueBytesMax, expect } as CommandContext);
  assert.deepEqual([types, view.expiresAtMs], [["text"], Infinity]);
  const bytes = view.get("");
  return { reply, record: bytes && (JSON.parse(utf8Decode(bytes)!) as JobRecord) };
}

function enqueue(stored: JobRecord | undefined, job: Partial<NewJob> = {}, bytesMax?: number) {
  return run(stored, callOf(ENQUEUE_SIGNATURE, { ...JOB, ...job }), bytesMax).record!;
}

function stepCall(expected: JobFields, change?: JobFields, isRequired = false): CommandCall {
  return callIn(stepItems({ key: KEY, expected, change }, isRequired)[0]!);
}

test("an enqueue adds a job that is due at the later of its time and its delay", () => {
  const delayed = { ...ADDED, state: "delayed" };
  const waiting = { ...ADDED, state: "waiting", entryId: "entry" };
  const cases: [Partial<NewJob>, object][] = [
    [{}, READY],
    [{ priority: 3 }, { ...READY, priority: 3, rank: -3 }],
    [{ at: NOW - 1 }, READY],
    [{ at: NOW }, READY],
    [{ at: NOW + 1 }, { ...delayed, at: NOW + 1 }],
    [
      { delayMs: 1, priority: 3 },
      { ...delayed, at: NOW + 1, priority: 3 },
    ],
    [
      { delayMs: 9, at: NOW + 5 },
      { ...delayed, at: NOW + 9 },
    ],
    [{ entryId: "entry" }, { ...waiting, at: NOW }],
    [
      { entryId: "entry", delayMs: 1 },
      { ...waiting, at: NOW + 1, isDelayed: true },
    ],
    [
      { entryId: "entry", at: NOW + 1 },
      { ...waiting, at: NOW + 1, isDelayed: true },
    ],
  ];
  for (const [job, record] of cases) assert.deepEqual(enqueue(undefined, job), record);
  for (const job of [{ at: Infinity }, { delayMs: NaN }]) {
    assert.throws(() => enqueue(undefined, job), /must be finite/);
  }
});

test("rule Q2: a merge takes the time and the place of the job that is due first", () => {
  const merged = { ...ADDED, id: "old", mergedId: "new", merges: 1 };
  const delayed = (at: number) => ({ state: "delayed", at }) as const;
  const waiting = (entryId: string, at: number) => ({ state: "waiting", entryId, at }) as const;
  const early = (entryId: string, at: number) => ({ ...waiting(entryId, at), isDelayed: true });
  const ready = (at: number) => ({ state: "ready", lane: 7, rank: 0, at });
  const cases: [object, Partial<NewJob>, object][] = [
    [ready(1), { delayMs: 5 }, ready(1)],
    [{ ...ready(1), entryId: "a" }, { entryId: "b" }, { ...ready(1), entryId: "a" }],
    [delayed(NOW + 1), {}, ready(NOW)],
    [delayed(NOW), {}, delayed(NOW)],
    [delayed(NOW + 5), { delayMs: 4 }, delayed(NOW + 4)],
    [delayed(NOW + 5), { delayMs: 6 }, delayed(NOW + 5)],
    [early("a", NOW + 5), { entryId: "b" }, waiting("b", NOW)],
    [early("a", NOW + 5), { entryId: "b", delayMs: 4 }, early("b", NOW + 4)],
    [early("a", NOW + 5), { entryId: "b", delayMs: 5 }, early("a", NOW + 5)],
    [early("a", NOW - 1), { entryId: "b" }, early("a", NOW - 1)],
    // These jobs are due. Their times are from a node whose clock was ahead.
    [ready(NOW + 9), { delayMs: 5 }, ready(NOW + 9)],
    [waiting("a", NOW + 9), { entryId: "b", delayMs: 5 }, waiting("a", NOW + 9)],
    [
      { ...early("a", NOW + 9), ...ready(NOW + 9) },
      { entryId: "b" },
      { ...early("a", 0), ...ready(NOW + 9) },
    ],
  ];
  for (const [stored, job, place] of cases) {
    assert.deepEqual(enqueue({ ...OLD, ...stored } as JobRecord, job), { ...merged, ...place });
  }
});

test("rule Q2: a merge counts, keeps the higher priority, and keeps nothing of the old value", () => {
  const old = { id: "old", mergedId: "second", merges: 4, base64: "AA==", rejectedAt: 1 };
  for (const [priority, later] of [
    [3, 5],
    [5, 3],
    [5, 0],
  ] as const) {
    assert.deepEqual(enqueue({ ...old, state: "ready", at: NOW, priority }, { priority: later }), {
      ...READY,
      id: "old",
      mergedId: "new",
      merges: 5,
      priority: 5,
      rank: -5,
    });
  }
  const { value, base64 } = enqueue(READY, { value: Uint8Array.of(0) });
  assert.deepEqual([value, base64], [undefined, "AA=="]);
});

test("rule Q1: an enqueue changes only the successor of a job that has started", () => {
  const [retry, given] = [
    { state: "delayed", at: 9_000 },
    { state: "ready", at: 1 },
  ] as const;
  for (const job of [
    RUNNING,
    ...[retry, given].map((at) => ({ ...OLD, ...at, isStarted: true as const })),
  ]) {
    const once = enqueue(job);
    assert.deepEqual(once, { ...job, successor: READY });
    assert.deepEqual(enqueue(once, { id: "last", value: bytesOf(3), delayMs: 5 }), {
      ...job,
      successor: { ...READY, mergedId: "last", merges: 1, value: 3 },
    });
  }
});

test("rule Q1: a job that no longer counts as started is merged with its successor", () => {
  const job = enqueue(enqueue(RUNNING), { id: "last", value: bytesOf(3), delayMs: 5 });
  const { record } = run(job, stepCall({}, { state: "ready", at: 1, isStarted: undefined }));
  const kept = { id: "old", at: 1, entryId: "entry", priority: 2, rank: -2 };
  assert.deepEqual(record, { ...READY, ...kept, mergedId: "last", merges: 4, value: 3 });
});

test("rule Q3: a step changes nothing unless the job has every expected field", () => {
  const others = [{ id: "x" }, { state: "ready" }, { at: 5_001 }, { claim: "x" }, { entryId: "x" }];
  const absent = [{ claim: undefined }, { entryId: undefined }];
  const reads = [...others, ...absent].map((other) => ({ ...RUNNING, ...other }) as JobRecord);
  const cases = [
    ...reads.map((read) => [RUNNING, asRead(read)] as const),
    ...reads.map(
      (stored) => [JSON.parse(JSON.stringify(stored)) as JobRecord, asRead(RUNNING)] as const,
    ),
    [undefined, {}] as const,
  ];
  for (const [record, expected] of cases) {
    assert.deepEqual(run(record, stepCall(expected)), { reply: false, record });
    assert.deepEqual(run(record, stepCall(expected, { at: 1 })), { reply: undefined, record });
    for (const change of [undefined, { at: 1 }]) {
      const refusal = { code: "WRONG_TYPE", message: JOB_HAS_CHANGED };
      assert.throws(() => run(record, stepCall(expected, change, true)), refusal);
    }
  }
});

test("rule Q3: a step still applies after a merge, and returns the number of merges", () => {
  const change = { state: "running", at: 1, claim: "claim" } as const;
  assert.deepEqual(run(READY, stepCall(asRead(READY), change, true)), {
    reply: 0,
    record: { ...ADDED, ...change },
  });
  assert.equal(run(enqueue(enqueue(READY)), stepCall(asRead(READY), change)).reply, 2);
});

test("rule Q3: a job has a claim only while it runs or stops, and a lane only while it is ready", () => {
  const { claim, ...kept } = { ...RUNNING, successor: READY, at: 6_000 };
  const extras = { running: { claim }, stopping: { claim }, ready: { lane: 7, rank: -2 } };
  for (const [state, extra] of Object.entries({ ...extras, delayed: {}, waiting: {} })) {
    const change = { state, at: 6_000 } as JobFields;
    const { record } = run({ ...RUNNING, successor: READY }, stepCall({ claim }, change));
    assert.deepEqual(record, { ...kept, state, ...extra });
  }
  assert.equal(inState({}, "ready", 0).rank, 0);
});

test("rule Q5: only a renewal cannot move the time of a job back", () => {
  const atAfter = (stored: JobRecord, change: JobFields) =>
    run(stored, stepCall({}, change)).record!.at;
  assert.equal(atAfter(RUNNING, { at: 4_999 }), 5_000);
  assert.equal(atAfter(RUNNING, { at: 5_001 }), 5_001);
  assert.equal(atAfter(RUNNING, { state: "delayed", at: 1 }), 1);
  assert.equal(atAfter(READY, { state: "running", at: 1 }), 1);
  assert.equal(atAfter(RUNNING, { state: "ready" }), 5_000);
});

test("a step removes the fields that are undefined, and keeps those that are 0", () => {
  const { entryId: _, ...kept } = RUNNING;
  const { record } = run(
    RUNNING,
    stepCall({ error: undefined }, { entryId: undefined, failures: 0 }),
  );
  assert.deepEqual(record, { ...kept, failures: 0 });
  const end = (text: string) =>
    run(READY, callOf(END_JOB_SIGNATURE, { expected: utf8Encode(text), isRequired: false })).reply;
  assert.deepEqual([end('{"claim":{}}'), end('{"at":"1000"}')], [true, false]);
  assert.equal(end("{}".padEnd(8_192)), true);
  assert.throws(() => end("{}".padEnd(8_193)), /at most 8192 bytes/);
});

test("rule Q4: the end of a job leaves exactly its successor", () => {
  const end = stepCall({ claim: "claim" });
  assert.deepEqual(run(RUNNING, end), { reply: true, record: undefined });
  for (const job of [{}, { delayMs: 5, priority: 1 }, { entryId: "next", delayMs: 5 }]) {
    const record = enqueue(undefined, job);
    assert.deepEqual(run(enqueue(RUNNING, job), end), { reply: true, record });
  }
});

test("rule Q6: a cancel removes the successor, and keeps only the place of a claimed job", () => {
  const cancel = (job?: JobRecord) => run(job, callOf(CANCEL_JOB_SIGNATURE, undefined)).record;
  const { id, claim, entryId, isStarted, at } = RUNNING;
  const stopping = { id, claim, entryId, isStarted, at, state: "stopping" } as const;
  for (const job of [RUNNING, enqueue(RUNNING), stopping, enqueue(stopping)]) {
    assert.deepEqual(cancel(job), stopping);
  }
  const retry = enqueue(inState(RUNNING, "delayed", 1));
  for (const job of [undefined, READY, retry]) assert.equal(cancel(job), undefined);
});

test("only an enqueue and a cancel need no grant to read", () => {
  const blind = JOB_COMMANDS.filter((command) => command.isBlind?.(JOB) === true);
  assert.deepEqual(
    blind.map(({ name }) => name),
    [ENQUEUE_SIGNATURE.name, CANCEL_JOB_SIGNATURE.name],
  );
});

/** Returns the length of the value with which the record has this size. */
const lengthFor = (record: JobRecord, bytes: number): number =>
  bytes - bytesOf({ ...record, value: "" }).length;
const jobOfSize = (bytes: number) => ({ value: bytesOf("x".repeat(lengthFor(READY, bytes))) });
const TOO_LARGE = { code: "VALUE_TOO_LARGE" };

test("an enqueue leaves room for the fields that the steps of a large job add", () => {
  enqueue(undefined, jobOfSize(4_096), 4_096);
  assert.throws(() => enqueue(undefined, jobOfSize(4_096), 4_095), TOO_LARGE);
  assert.throws(() => enqueue(undefined, jobOfSize(4_097), 8_192), TOO_LARGE);
  const job = enqueue(undefined, jobOfSize(4_097), 8_193);
  assert.equal(run(job, stepCall({}, { error: "x".repeat(4_000) }), 8_193).reply, 0);
  assert.equal(run({ ...RUNNING, successor: job }, stepCall({}), 4_097).reply, true);
  assert.throws(() => enqueue(RUNNING, jobOfSize(4_097), 8_193), TOO_LARGE);
});

test("a job that has started and its successor cannot both be large", () => {
  const large = 512 * 1024;
  const running = (bytes: number) => ({ ...RUNNING, value: "x".repeat(lengthFor(RUNNING, bytes)) });
  enqueue(running(large + 1), jobOfSize(large));
  enqueue({ ...running(large), successor: READY }, jobOfSize(large + 1));
  assert.throws(() => enqueue(running(large + 1), jobOfSize(large + 1)), TOO_LARGE);
});

test("a payload returns the exact bytes, and is JSON only if that keeps them", () => {
  const nested = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);
  const objects = (count: number): string => JSON.stringify(Array(count - 1).fill({}));
  const json = ["null", "0", "false", '""', '{"é":[1]}', nested(1_000), objects(1_000)];
  const others = ["", "text", "1.0", "[ ]", nested(1_001), objects(1_001)].map((each) =>
    utf8Encode(each),
  );
  const cases = [
    ...[...json, JSON.stringify("x".repeat(2_000))].map(
      (each) => [utf8Encode(each), "value"] as const,
    ),
    ...[...others, Uint8Array.of(0x22, 0xff, 0x22)].map((each) => [each, "base64"] as const),
  ];
  for (const [bytes, field] of cases) {
    const payload = JSON.parse(JSON.stringify(payloadOf(bytes))) as object;
    assert.deepEqual([Object.keys(payload), [...bytesOfPayload(payload)]], [[field], [...bytes]]);
  }
  assert.equal(utf8Decode(bytesOfPayload({})), "null");
});

test("a value is a record only if it and its successor have the fields that a node computes with", () => {
  const valid = { state: "ready", at: 0 } as const;
  for (const record of [valid, { ...valid, successor: valid }, RUNNING]) {
    assert.deepEqual(decodeRecord(bytesOf(record)), record);
  }
  const wrong = [{ state: 1 }, { at: undefined }, { at: "0" }, { priority: "1" }, { merges: "1" }];
  for (const record of wrong.map((field) => ({ ...valid, ...field }))) {
    assert.equal(decodeRecord(bytesOf(record)), undefined);
    assert.equal(decodeRecord(bytesOf({ ...valid, successor: record })), undefined);
  }
  for (const bytes of [bytesOf(null), utf8Encode("{"), Uint8Array.of(0xff)]) {
    assert.equal(decodeRecord(bytes), undefined);
  }
  assert.deepEqual([valid, READY, { ...READY, mergedId: "m" }].map(idOf), ["", "new", "m"]);
});

test("the internal keys belong to the tenant, and are no keys of jobs", () => {
  assert.deepEqual([KEY, full(["ada"]), full("a\0b")].map(tenantOf), [
    full(["ada"]),
    full(["ada"]),
    full("a\0b"),
  ]);
  assert.equal(deadKeyOf(KEY), full(["ada", "reply", "~gramme", "dead"]));
  for (const name of ["order", "trigger", "schedule"] as const) {
    const key = internalKey(KEY, name);
    assert.deepEqual([key, shownKeyOf(key)], [full(["ada", "~gramme", name]), ["ada"]]);
    assert.throws(() => jobKeyOf("jobs", ["ada", "~gramme", name]), /cannot have the part/);
  }
  for (const userKey of ["plain", "a/b", ["ada"], ["ada", 1, "~gramme"], ["~gramme", "x"]]) {
    const key = jobKeyOf("jobs", userKey);
    assert.deepEqual([key, deadKeyOf(key)].map(isInternalKey), [false, true]);
    assert.deepEqual([key, deadKeyOf(key)].map(shownKeyOf), [userKey, userKey]);
  }
  const hashes = [KEY, full(["ada", 2]), toFullKey("other", ["ada"])].map(tenantHashOf);
  assert.equal(new Set(hashes).size, 1);
  const distinct = new Set(
    ["a", "b", "c", "d", "e", "f", "g", "h"].map((tenant) => tenantHashOf(full([tenant, 1]))!),
  );
  assert.deepEqual([distinct.size, Math.min(...distinct) >= 0], [8, true]);
  assert.equal(tenantHashOf(full("plain")), undefined);
});

test("a key and a value may have exactly their largest size", () => {
  jobKeyOf("jobs", "k".repeat(1_000));
  assert.throws(() => jobKeyOf("jobs", "k".repeat(1_001)), /at most 1000 encoded bytes, got 1001/);
  const bytes = new Uint8Array(8 * 2 ** 20 + 1);
  assert.equal(checkValueSize(bytes.subarray(1), KEY).length, 8 * 2 ** 20);
  assert.throws(() => checkValueSize(bytes, KEY), TOO_LARGE);
});

test("an ID has 20 characters from two random numbers", () => {
  const randoms = [2 ** -50, 1 - 2 ** -53];
  assert.equal(newId({ ...SYSTEM_CLOCK, random: () => randoms.shift()! }), "0000000001vvvvvvvvvv");
});

test("rule Q8: an entry names its job, and is written with a trigger that is ready at once", () => {
  for (const key of [KEY, full(["ada"]), full(["ada", "é", 1.5])]) {
    const [tenant, list] = [tenantHashOf(key), internalKey(key, "order")];
    const add = (entryId?: string) =>
      commandItem(key, callOf(ENQUEUE_SIGNATURE, { ...JOB, tenant, entryId }));
    const [append, trigger] = entryItems(key, ENTRY_ID) as [AtomicItem, AtomicItem];
    assert.deepEqual(addItems(key, JOB), [add()]);
    assert.deepEqual(addItems(key, { ...JOB, entryId: ENTRY_ID }), [
      add(ENTRY_ID),
      append,
      trigger,
    ]);
    const [entry] = callIn(append).input as [Uint8Array];
    assert.deepEqual(append, commandItem(list, callOf(RPUSH_SIGNATURE, [entry])));
    assert.deepEqual(orderEntryOf(list, entry), { entryId: ENTRY_ID, key });
    const value = bytesOf({ tenant, state: "ready", lane: tenant, rank: 0, at: 0 });
    const put = callOf(REPLACE_SIGNATURE, { value, ttlMs: Infinity });
    assert.deepEqual(trigger, commandItem(internalKey(key, "trigger"), put));
  }
});

test("the grant enqueue covers exactly the writes of an enqueue, at any position", () => {
  const ordered = (key = KEY, entryId = ENTRY_ID) => addItems(key, { ...JOB, entryId });
  const [add, append, trigger] = ordered() as [AtomicItem, AtomicItem, AtomicItem];
  const batch = [deleteItem(KEY), ...ordered(), ...addItems(KEY, JOB), trigger];
  assert.deepEqual(
    batch.map((_, at) => enqueueLengthAt(batch, at)),
    [0, 3, 0, 0, 1, 0],
  );
  const withCall = (item: AtomicItem, call: Partial<CommandCall>) =>
    commandItem(item.key, { ...callIn(item), ...call });
  const asOperation = (item: AtomicItem, operation: string) =>
    ({ ...item, operation }) as AtomicItem;
  const renamed = { command: { ...callIn(append).command, name: "lpush" } };
  const [triggerKey, { input }] = [trigger.key, callIn(trigger)];
  const refused = [
    [add],
    [add, append],
    [add, trigger, append],
    [add, ordered(KEY, "f".repeat(20))[1]!, trigger],
    [add, ordered(full(["ada", "other"]))[1]!, trigger],
    [add, withCall(append, renamed), trigger],
    [add, append, triggerItem(full(["bob"]))],
    [add, append, putItem(triggerKey, { state: "delayed", at: 0 })],
    [add, append, withCall(trigger, { input: { ...(input as object), ttlMs: 1 } })],
    [withCall(add, { input: { ...JOB, entryId: ENTRY_ID } }), append, trigger],
    [{ ...add, operation: "put", body: undefined } as unknown as AtomicItem],
    ...[0, 1, 2].flatMap((at) => [
      ordered().with(at, { ...ordered()[at]!, ttlMs: 1 }),
      ordered().with(at, asOperation(ordered()[at]!, "put")),
    ]),
    ...[0, 19, 21].map((length) => ordered(KEY, "e".repeat(length))),
    ...[triggerKey, deadKeyOf(KEY), deadKeyOf(full("plain"))].map((key) => addItems(key, JOB)),
  ];
  for (const [at, items] of refused.entries()) assert.equal(enqueueLengthAt(items, 0), 0, `${at}`);
});
