/** The requests of a queue's client, one at a time and without a worker. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { BucketAccess } from "#src/client/api/buckets/bucket-access.ts";
import { sendCommand } from "#src/client/api/key-request.ts";
import { existingQueues } from "#src/client/api/queues/existing-queues.ts";
import { JobError } from "#src/client/api/queues/job-error.ts";
import { type JobContext, messageOf, recordFailure } from "#src/client/api/queues/job-failure.ts";
import { advanceOrder, joinList } from "#src/client/api/queues/job-order.ts";
import {
  afterLane,
  AT_ONCE,
  hasJobChanged,
  isOutage,
  type JobQuery,
  JobStore,
  type StoredJob,
} from "#src/client/api/queues/job-store.ts";
import {
  asRead,
  deadKeyOf,
  type JobFields,
  shownKeyOf,
} from "#src/client/api/queues/job-writes.ts";
import { QueueClient } from "#src/client/api/queues/queue-client.ts";
import type { JobTime } from "#src/client/api/queues/queue-contract.ts";
import { Queue } from "#src/client/api/queues/queue.ts";
import { nextTimeOf } from "#src/client/api/queues/schedules.ts";
import { Worker } from "#src/client/api/queues/worker.ts";
import { TransactionAttempt } from "#src/client/api/transaction-attempt.ts";
import type { CallRetries } from "#src/client/request/call-retries.ts";
import { sleep } from "#src/client/request/clock.ts";
import { bytes } from "#src/client/request/codec.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import {
  isInCallback,
  outsideCallback,
  runCallback,
} from "#src/client/request/running-callback.ts";
import { toFullKey } from "#src/client/request/user-key.ts";
import { Random } from "#src/core/base/random.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { callOf, type CommandCall } from "#src/core/commands/command.ts";
import { JOB_HAS_CHANGED, type JobRecord, type JobState } from "#src/core/commands/job-record.ts";
import { type NewJob, READ_RANGE_SIGNATURE } from "#src/core/commands/signatures.ts";
import { type BucketSettings, Catalogue, TTL_MS_MAX } from "#src/core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { AtomicItem } from "#src/core/protocol/atomic-batch.ts";
import {
  addItems,
  entryItems,
  internalKey,
  orderEntryOf,
  putItem,
  tenantHashOf,
  triggerItem,
} from "#src/core/protocol/enqueue-items.ts";
import { IndexPage } from "#src/core/protocol/index-page.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { HOUR_MS, never, start } from "../../support/scenarios/simulated-queue.ts";

// The virtual time would pass while the first schedule loads its library.
await nextTimeOf("* * * * *", "UTC", 0);

const keyOf = (name: string): Key => toFullKey("jobs", ["ada", name]);
const [A, USER_KEY] = [keyOf("a"), ["ada", "a"]];
const [LIST, TRIGGER] = [internalKey(A, "order"), internalKey(A, "trigger")];
const TENANT = tenantHashOf(A)!;
const entryOf = (name: string): string => name.padEnd(20);
const CLAIM = { state: "running", claim: "claim", isStarted: true } as const;
const RECHECK_MS = 60_000;

/** Starts a queue, and returns a store whose estimates of the cluster's time stand still. */
async function open(t: TestContext, tenantLimit?: number) {
  const cluster = await start(tenantLimit);
  const { finish, queue, time } = cluster;
  const ready = t.mock.method(JobStore.prototype, "ready");
  await finish(queue.get("any"));
  const { access } = ready.mock.calls[0]!.this as JobStore;
  ready.mock.restore();
  const now = Math.ceil(time.wallMs()) + 10_000;
  const times = { nowMs: { value: now }, reachedMs: { value: now - 10 } };
  const jobs = Object.defineProperties(new JobStore(access), times);
  const read = async (key: Key) => (await finish(jobs.read(key)))?.record;
  const change = (key: Key, fields?: JobFields) =>
    finish(jobs.step({ key, expected: {}, change: fields }));
  return {
    ...{ ...cluster, jobs, now, read, change },
    /** Enqueues a job with its name as its ID and its value, and then changes these fields. */
    add: async (name: string, fields?: JobFields, job: Partial<NewJob> = {}) => {
      const [key, value] = [keyOf(name), utf8Encode(JSON.stringify(name))];
      const entryId = tenantLimit === undefined ? undefined : entryOf(name);
      const added = { id: name, value, entryId, priority: 0, ...AT_ONCE, ...job };
      await finish(jobs.send(addItems(key, added)));
      if (fields) await change(key, fields);
      return (await finish(jobs.read(key)))!;
    },
    entries: async () => {
      const range = { by: "rank", start: 0, stop: -1 } as const;
      const query = callOf(READ_RANGE_SIGNATURE, { dataType: "list", range });
      const { parts } = await finish(sendCommand({ ...access.bucket, key: LIST }, query, {}));
      return parts.map(([, entry]) => orderEntryOf(LIST, entry).entryId.trim());
    },
  };
}

// The list of a tenant

async function openList(t: TestContext, tenantLimit?: number) {
  const store = await open(t, tenantLimit);
  const { jobs, finish, read, now } = store;
  return {
    ...store,
    addEnded: (count: number) => {
      const appends = Array.from({ length: count }, () => entryItems(keyOf("x"), entryOf("x"))[0]!);
      return finish(jobs.send([...appends, triggerItem(A)]));
    },
    /** Returns the jobs that were offered, and what the trigger is afterward. */
    advance: async (onStart: (job: StoredJob) => Promise<boolean> = async () => true) => {
      await finish(jobs.send([triggerItem(A)]));
      const offered: unknown[] = [];
      const offer = (job: StoredJob) => (offered.push(job.record.id), onStart(job));
      await finish(advanceOrder(jobs, (await finish(jobs.read(TRIGGER)))!, offer));
      const trigger = await read(TRIGGER);
      return [offered, trigger?.state === "delayed" ? trigger.at - now : trigger?.state];
    },
    states: async (names: string) => {
      const records = await finish(
        Promise.all(names.split("").map((name) => jobs.read(keyOf(name)))),
      );
      return records.map((job) => job?.record.state).join(" ");
    },
  };
}

test("rule Q7: of the first jobs of a list, one is offered and the others become ready", async (t) => {
  const { add, addEnded, advance, states, entries, now } = await openList(t, 4);
  await add("a", { ...CLAIM, at: now + HOUR_MS });
  await addEnded(2);
  for (const name of "bcde") await add(name);
  assert.deepEqual(await advance(), [["b"], RECHECK_MS]);
  assert.equal(await states("abcde"), "running waiting ready ready waiting");
  assert.deepEqual(await entries(), ["a", "b", "c", "d", "e"]);
  assert.deepEqual(await advance(async () => false), [["b"], RECHECK_MS]);
  assert.equal(await states("abcde"), "running ready ready ready waiting");
});

test("rule Q3: a job of a list does not become ready after another worker has claimed it", async (t) => {
  const { jobs, add, advance, states } = await openList(t, 1);
  await add("a");
  await advance(({ key }) => jobs.step({ key, expected: {}, change: CLAIM }).then(() => false));
  assert.equal(await states("a"), "running");
});

test("rule Q7: a job holds its place in every state, and is offered only while it waits", async (t) => {
  const { add, change, advance, states } = await openList(t, 1);
  for (const name of "ab") await add(name);
  for (const state of ["ready", "running", "stopping", "delayed"] as const) {
    await change(A, { state });
    assert.deepEqual([await advance(), await states("ab")], [[[], RECHECK_MS], `${state} waiting`]);
  }
});

test("rule Q3: no step of a list changes a job that has replaced the one that was read", async (t) => {
  const { jobs, finish, add, advance, now } = await openList(t, 2);
  const read = [await add("a"), await add("b", undefined, { at: now + HOUR_MS })];
  const step = t.mock.method(jobs, "step", async () => false);
  await advance(async () => false);
  await finish(joinList(jobs, read[0]!));
  const conditions = step.mock.calls.map(({ arguments: [sent] }) => [sent!.key, sent!.expected]);
  const [a, b] = read.map(({ key, record }) => [key, asRead(record)]);
  assert.deepEqual(conditions, [b, a, a]);
});

test("rule Q8: all jobs of a list may start once the queue has no limit", async (t) => {
  const { add, advance, states } = await openList(t);
  for (const name of "abc") await add(name, undefined, { entryId: entryOf(name) });
  assert.deepEqual([await advance(), await states("bc")], [[["a"], RECHECK_MS], "ready ready"]);
});

test("rule Q7: an entry counts while a job or a successor has its ID", async (t) => {
  const { add, change, advance, entries } = await openList(t, 1);
  await add("a", { ...CLAIM, entryId: undefined });
  await add("a", undefined, { entryId: entryOf("successor") });
  await add("b");
  assert.deepEqual(
    [await advance(), await entries()],
    [
      [[], RECHECK_MS],
      ["successor", "b"],
    ],
  );
  await change(A);
  assert.deepEqual(await advance(), [["a"], RECHECK_MS]);
  await change(A);
  await add("a", undefined, { entryId: entryOf("last") });
  assert.deepEqual(
    [await advance(), await entries()],
    [
      [["b"], RECHECK_MS],
      ["b", "last"],
    ],
  );
});

test("rule Q8: the trigger is deleted only once the whole list has ended", async (t) => {
  const { add, addEnded, advance, entries } = await openList(t, 1);
  for (const count of [0, 1, 2, 16]) {
    await addEnded(count);
    assert.deepEqual([await advance(), await entries()], [[[], undefined], []]);
  }
  await addEnded(128);
  await add("a");
  assert.deepEqual([await advance(), await entries()], [[[], "ready"], ["a"]]);
});

test("rule Q8: the trigger stays ready while unread entries may have a place", async (t) => {
  const { add, addEnded, advance, entries, states } = await openList(t, 2);
  await add("a", CLAIM);
  await addEnded(128);
  for (const name of "bc") await add(name);
  assert.deepEqual(
    [await advance(), await entries()],
    [
      [[], "ready"],
      ["a", "b", "c"],
    ],
  );
  assert.deepEqual([await advance(), await states("c")], [[["b"], RECHECK_MS], "waiting"]);
});

test("a worker reads no more of a list than it needs", async (t) => {
  const { jobs, add, addEnded, advance, change } = await openList(t, 1);
  const read = t.mock.method(jobs, "read");
  const jobReads = async (): Promise<number> => {
    read.mock.resetCalls();
    await advance();
    return read.mock.calls.filter((call) => call.arguments[0] !== TRIGGER).length;
  };
  await addEnded(1);
  assert.equal(await jobReads(), 1);
  for (const name of "abc") await add(name);
  await change(A);
  assert.equal(await jobReads(), 2);
});

test("rule Q8: the trigger wakes when the first job is due, which does not start before", async (t) => {
  const { add, change, advance, read, now } = await openList(t, 1);
  const { record } = await add("a", undefined, { at: now + HOUR_MS });
  assert.deepEqual([await advance(), await read(A)], [[[], HOUR_MS], record]);
  assert.deepEqual(await read(TRIGGER), { tenant: TENANT, state: "delayed", at: now + HOUR_MS });
  await add("b");
  const cases: [JobFields, unknown][] = [
    [{}, [[], RECHECK_MS]],
    [{ at: now - 9 }, [[], -9]],
    [{ at: now - 10 }, [["a"], RECHECK_MS]],
    [{ at: now + 5, isDelayed: undefined }, [["a"], RECHECK_MS]],
  ];
  for (const [fields, result] of cases) {
    await change(A, fields);
    assert.deepEqual(await advance(), result);
  }
});

test("rule Q8: a trigger checks a whole list a minute after the first of its times", async (t) => {
  const { add, addEnded, advance, now } = await openList(t, 2);
  await add("a", { ...CLAIM, at: now + 7_000 });
  assert.deepEqual(await advance(), [[], 7_000 + RECHECK_MS]);
  await addEnded(2);
  await add("b", { ...CLAIM, at: now + 5_000 });
  assert.deepEqual(await advance(), [[], 5_000 + RECHECK_MS]);
  await add("c");
  assert.deepEqual(await advance(), [[], RECHECK_MS]);
});

test("rule Q7: a worker that has read more jobs than the limit starts only the first", async (t) => {
  const { add, addEnded, advance, states, now } = await openList(t, 1);
  await addEnded(2);
  for (const name of "ab") await add(name, { at: now + 7_000 });
  assert.deepEqual([await advance(), await states("ab")], [[["a"], RECHECK_MS], "waiting waiting"]);
});

test("rule Q8: a job that is not due leaves its place under a higher limit, and writes the trigger", async (t) => {
  const { add, advance, read, now } = await openList(t, 2);
  await add("a", undefined, { at: now + HOUR_MS });
  await add("b");
  assert.deepEqual(await advance(), [["b"], "ready"]);
  const delayed = { id: "a", value: "a", tenant: TENANT, state: "delayed", at: now + HOUR_MS };
  assert.deepEqual(await read(A), delayed);
});

test("rule Q8: a trigger that was written after its read is neither delayed nor deleted", async (t) => {
  const { jobs, finish, add, addEnded, read } = await openList(t, 1);
  await addEnded(1);
  for (const between of [() => addEnded(1), () => add("a")]) {
    const trigger = (await finish(jobs.read(TRIGGER)))!;
    await between();
    await finish(advanceOrder(jobs, trigger, async () => true));
    assert.deepEqual(await read(TRIGGER), trigger.record);
    assert.equal(await finish(jobs.write(trigger, [triggerItem(A)])), false);
  }
  assert.equal(
    await finish(jobs.write((await finish(jobs.read(TRIGGER)))!, [triggerItem(A)])),
    true,
  );
});

test("a failed write of the trigger is reported only after the start of the job has ended", async (t) => {
  const { jobs, time, add, advance } = await openList(t, 1);
  await add("a");
  t.mock.method(jobs, "write", () => Promise.reject(new Error("failed")));
  let hasStarted = false;
  await assert.rejects(
    advance(() => sleep(100, time).then(() => (hasStarted = true))),
    /failed/,
  );
  assert.ok(hasStarted);
});

test("rule Q7: a ready job joins the end of its list once, and is due there", async (t) => {
  const { jobs, finish, add, read, entries, change } = await openList(t, 2);
  await add("b");
  await change(TRIGGER);
  const job = await add("a", { isDelayed: true }, { entryId: undefined });
  assert.deepEqual(
    [await finish(joinList(jobs, job)), await finish(joinList(jobs, job))],
    [true, false],
  );
  const [first, entryId, ...others] = await entries();
  assert.deepEqual([first, others, (await read(TRIGGER))?.state], ["b", [], "ready"]);
  const { at } = job.record;
  assert.deepEqual(await read(A), {
    id: "a",
    value: "a",
    tenant: TENANT,
    state: "waiting",
    at,
    entryId,
  });
});

// Failures

const ERROR = new Error("declined");
const SETTINGS = { retries: 2, backoffMs: 1_001, leaseMs: 7_000, deadLetterTtlMs: 2_000 };

/** Starts a queue with the running job "a". */
async function openFailing(t: TestContext, tenantLimit?: number) {
  const store = await open(t, tenantLimit);
  const { jobs, finish, add, change, now } = store;
  const { record: running } = await add("a", {
    ...CLAIM,
    at: now,
    priority: 3,
    mergedId: "merged",
  });
  await change(TRIGGER);
  /** Records a failure of the job with these fields. Returns the result and the reports. */
  const fail = async (
    fields: JobFields,
    error: unknown,
    {
      onFinalFailure,
      ...settings
    }: Partial<JobContext["settings"] & Pick<JobContext, "onFinalFailure">> = {},
  ) => {
    const reports: unknown[] = [];
    const report = (...args: unknown[]): void => void reports.push(args);
    const context = { jobs, settings: { ...SETTINGS, ...settings }, onFinalFailure, report };
    const job = { key: A, record: { ...running, ...fields }, expected: { claim: "claim" } };
    return [await finish(recordFailure(context as JobContext, job, error)), ...reports];
  };
  const letter = { id: "merged", value: "a", priority: 3, state: "dead", at: now };
  return { ...store, running, fail, letter };
}

test("a retry waits for a backoff that doubles up to an hour, or for the handler's delay", async (t) => {
  const { jobs, running, fail, read, change, now } = await openFailing(t);
  const { claim: _, ...kept } = running;
  const cases = [
    [undefined, ERROR, 1_127],
    [1, ERROR, 2_253],
    [2, new JobError("declined"), 4_505],
    [12, ERROR, HOUR_MS],
    [1, new JobError("declined", { delayMs: 0 }), 0],
    [1, new JobError("declined", { delayMs: 2 * HOUR_MS + 0.1 }), 2 * HOUR_MS + 1],
    [1, Object.assign(new Error("declined"), { delayMs: 5, permanent: true }), 2_253],
  ] as const;
  for (const [failures, error, pauseMs] of cases) {
    await change(A, CLAIM);
    t.mock.method(jobs.clock, "random", () => 0.5, { times: 1 });
    const result = await fail({ failures, expiries: 4 }, error, { retries: 13 });
    assert.deepEqual(result, [true, ["retry", error, A]]);
    const counts = { failures: (failures ?? 0) + 1, expiries: 4, error: "declined" };
    assert.deepEqual(await read(A), { ...kept, ...counts, state: "delayed", at: now + pauseMs });
  }
  await change(A, CLAIM);
  await fail({ failures: 2_000 }, ERROR, { retries: Infinity, backoffMs: 0 });
  assert.deepEqual([(await read(A))!.at, await read(TRIGGER)], [now, undefined]);
});

for (const [limit, entryId, trigger] of [
  [1, entryOf("a"), undefined],
  [2, undefined, "ready"],
  [3, undefined, "ready"],
] as const) {
  test(`rule Q8: a retry keeps its place only in order, and a dead letter frees it, with the limit ${limit}`, async (t) => {
    const { add, fail, read, change } = await openFailing(t, limit);
    await fail({}, ERROR);
    assert.deepEqual([(await read(A))!.entryId, (await read(TRIGGER))?.state], [entryId, trigger]);
    assert.deepEqual(await fail({}, ERROR), [false]);
    for (const onFinalFailure of [undefined, () => {}]) {
      await change(A);
      await add("a", CLAIM);
      await change(TRIGGER);
      await fail({ failures: 2 }, ERROR, { onFinalFailure });
      assert.deepEqual([await read(A), (await read(TRIGGER))?.state], [undefined, "ready"]);
    }
  });
}

test("rule Q10: the failure after the last retry stores a dead letter that expires", async (t) => {
  const { time, add, fail, read, change, letter } = await openFailing(t);
  assert.deepEqual(await fail({ failures: 1 }, ERROR), [true, ["retry", ERROR, A]]);
  await change(A, CLAIM);
  const { successor } = (await add("a", undefined, { id: "next" })).record;
  assert.deepEqual(await fail({ failures: 2, error: "old" }, ERROR), [
    true,
    ["dead-letter", ERROR, A],
  ]);
  await time.run(1_900);
  const stored = [await read(A), await read(deadKeyOf(A))];
  assert.deepEqual(stored, [successor, { ...letter, failures: 3, error: "declined" }]);
  await time.run(200);
  assert.deepEqual([await read(A), await read(deadKeyOf(A))], [successor, undefined]);
});

test("rule Q3: a failure of a job that has changed is neither stored nor reported", async (t) => {
  const { fail, read, change } = await openFailing(t);
  await change(A, { claim: "other" });
  const before = await read(A);
  const cases = [{}, { failures: 2 }, { isFinal: true, base64: "AA==" }] as const;
  for (const fields of cases) {
    for (const onFinalFailure of [undefined, () => {}, () => assert.fail()]) {
      assert.deepEqual(await fail(fields, ERROR, { onFinalFailure }), [false]);
    }
  }
  assert.deepEqual([await read(A), await read(deadKeyOf(A))], [before, undefined]);
});

test("rule Q11: a final failure commits while its job runs with its claim, whatever its lease", async (t) => {
  const { jobs, fail, read, change } = await openFailing(t);
  const cases: [JobFields, unknown][] = [
    [{ claim: "other" }, [false]],
    [{ state: "stopping" }, [false]],
    [{ at: Number.MAX_SAFE_INTEGER }, [true, ["dead-letter", ERROR, A]]],
  ];
  for (const [fields, result] of cases) {
    assert.equal(await read(deadKeyOf(A)), undefined);
    await change(A, CLAIM);
    const onFinalFailure = () =>
      outsideCallback(() => jobs.step({ key: A, expected: {}, change: fields }));
    assert.deepEqual(await fail({ failures: 2 }, ERROR, { onFinalFailure }), result);
  }
});

test("rule Q11: a final failure that throws keeps the job, and its next run has the first error", async (t) => {
  const { running, fail, read, letter, now } = await openFailing(t);
  const [broken, refused] = [new Error("broken"), new JobError("refused", { permanent: true })];
  const calls: { readonly error: unknown }[] = [];
  const onFinalFailure = (_: unknown, job: { readonly error: unknown }): void => {
    if (calls.push(job) === 1) throw broken;
  };
  assert.deepEqual(await fail({}, refused, { onFinalFailure }), [
    true,
    ["final-failure", broken, A],
  ]);
  const final = { isFinal: true, failures: 1, error: "refused" } as const;
  const kept = { ...running, ...final, at: now + SETTINGS.leaseMs };
  assert.deepEqual([await read(A), await read(deadKeyOf(A))], [kept, undefined]);
  assert.deepEqual(await fail(final, ERROR, { onFinalFailure }), [
    true,
    ["dead-letter", refused, A],
  ]);
  const failed = { key: ["ada", "a"], value: "a", id: "merged", error: refused };
  assert.deepEqual(calls, [failed, failed]);
  assert.equal(calls[0]!.error, refused);
  const stored = [await read(A), await read(deadKeyOf(A))];
  assert.deepEqual(stored, [undefined, { ...letter, failures: 1, error: "refused" }]);
});

test("rule Q11: a job stays failed for good after an outage in its final failure", async (t) => {
  const { running, fail, read, now } = await openFailing(t);
  const outage = new GrammeError("DISK_FULL", "the disk is full");
  const onFinalFailure = () => Promise.reject(outage);
  await assert.rejects(fail({ failures: 2 }, ERROR, { onFinalFailure }), outage);
  const final = { isFinal: true, failures: 3, error: "declined", at: now + SETTINGS.leaseMs };
  assert.deepEqual(await read(A), { ...running, ...final });
});

test("rule Q11: a job that cannot be decoded for its final failure gets a lease, and no retry", async (t) => {
  const { running, fail, read, now } = await openFailing(t);
  const [undecodable, options] = [{ base64: "AA==" }, { onFinalFailure: () => assert.fail() }];
  assert.deepEqual(await fail({ ...undecodable, failures: 2 }, ERROR, options), [true]);
  const final = { isFinal: true, failures: 3, error: "declined", at: now + SETTINGS.leaseMs };
  assert.deepEqual(await read(A), { ...running, ...final });
});

test("rule Q11: a worker without onFinalFailure keeps the error of a final failure", async (t) => {
  const { fail, read, letter } = await openFailing(t);
  const first = { failures: 1, error: "refused", base64: "AA==" };
  assert.deepEqual(await fail({ ...first, isFinal: true }, ERROR), [
    true,
    ["dead-letter", ERROR, A],
  ]);
  assert.deepEqual(await read(deadKeyOf(A)), { ...letter, ...first });
});

test("the message of a failure is a short text, whatever the handler throws", () => {
  const thrown = [ERROR, "text", { message: "x".repeat(601) }, null, undefined, { message: 1 }];
  const ofType = (type: string): string => `the handler threw a value of type ${type}`;
  const types = ["object", "undefined", "object"].map(ofType);
  assert.deepEqual(thrown.map(messageOf), ["declined", "text", "x".repeat(600), ...types]);
});

test("an outage is a temporary failure of the cluster, also as the cause of an error", () => {
  const codes = [
    "DISK_FULL",
    "OUT_OF_MEMORY",
    "BUCKET_FULL",
    "INDEX_NOT_READY",
    "OUTCOME_UNKNOWN",
  ] as const;
  const unavailable = new GrammeError("UNAVAILABLE", "down", { retryable: true });
  for (const cause of [...codes.map((code) => new GrammeError(code, "failed")), unavailable]) {
    assert.ok(isOutage(cause) && isOutage(new Error("outer", { cause })));
  }
  const cycle = new Error("cycle");
  cycle.cause = cycle;
  const others = [
    new GrammeError("TIMED_OUT", "late"),
    Object.assign(new Error(), { code: "DISK_FULL" }),
  ];
  for (const error of [...others, cycle, undefined, { cause: unavailable }]) {
    assert.ok(!isOutage(error));
  }
});

// Steps and the index

test("rule Q3: a step tells whether it has applied, and writes nothing else if it has not", async (t) => {
  const { jobs, finish, add, read, change } = await open(t);
  for (const others of [undefined, [], [triggerItem(A)]]) {
    for (const fields of [{ at: 1 }, undefined]) {
      await add("a");
      await change(TRIGGER);
      const step = (id: string) =>
        finish(jobs.step({ key: A, expected: { id }, change: fields, others }));
      assert.deepEqual([await step("other"), await read(TRIGGER)], [false, undefined]);
      assert.deepEqual([await step("a"), (await read(A))?.at], [true, fields?.at]);
      assert.equal((await read(TRIGGER)) !== undefined, others?.length === 1);
    }
  }
  await add("a");
  t.mock.method(jobs, "send", () => Promise.reject(ERROR));
  await assert.rejects(change(A), ERROR);
  const errors = [new GrammeError("WRONG_TYPE", "a list"), new Error(JOB_HAS_CHANGED)];
  assert.deepEqual(errors.map(hasJobChanged), [false, false]);
});

test("the index lists one state by lane, priority and time, in pages and backward", async (t) => {
  const { jobs, time, finish, add, enqueue, now } = await open(t);
  for (const [at, name] of ["a", "b", "c"].entries()) {
    await add(name, { state: "delayed", at: now + at });
  }
  for (const [at, name] of ["d", "e", "f"].entries()) {
    await add(name, { at: 9 - at, priority: at === 0 ? 1 : 0 });
  }
  for (const key of ["p", "q"]) await enqueue("plain", {}, key);
  // Until all replicas have these writes, the index also lists earlier positions.
  await time.run(500);
  const page = (state: JobState, query: Partial<JobQuery> = {}) =>
    finish(jobs.list(state, { limit: 9, ...query }));
  const names = async (state: JobState, query?: Partial<JobQuery>) => {
    const { listed, hasMore, lacks } = await page(state, query);
    assert.equal(lacks, undefined);
    return listed.map(({ key }) => shownKeyOf(key).at(-1)).join("") + (hasMore ? "…" : "");
  };
  const { listed } = await page("delayed");
  assert.deepEqual(
    listed.map(({ at }) => at - now),
    [0, 1, 2],
  );
  assert.equal(await names("delayed", { limit: 2 }), "ab…");
  assert.equal(await names("delayed", { after: listed[0]!.position }), "bc");
  assert.equal(await names("delayed", { backFrom: now + 1 }), "ba");
  assert.equal(await names("ready"), "pqdfe");
  const [plain, , urgent] = (await page("ready")).listed;
  assert.equal(await names("ready", { after: afterLane(plain!) }), "dfe");
  assert.equal(await names("ready", { after: afterLane(urgent!) }), "");
  await finish(jobs.send([putItem(TRIGGER, { state: "dead" } as JobRecord)]));
  assert.deepEqual(
    (await page("dead")).listed.map(({ at }) => at),
    [0],
  );
  const { largestBytes } = jobs;
  await finish(jobs.read(keyOf("none")));
  assert.deepEqual([largestBytes > 50, jobs.largestBytes], [true, largestBytes * 0.99]);
});

test("a page leaves out the partitions without a quorum only if the caller allows it", async (t) => {
  const { jobs, time, finish, add } = await open(t);
  await add("a");
  const copy = jobs.rows.copy.bind(jobs.rows);
  const down = { kind: "failed", code: "UNAVAILABLE", detail: "down" };
  const cut = t.mock.method(jobs.rows, "copy", (...[node, request]: Parameters<typeof copy>) =>
    node === "n1" ? copy(node, request) : Promise.resolve(down),
  );
  const { lacks } = await finish(jobs.list("ready", { limit: 9, mayBePartial: true }));
  assert.equal(lacks!(jobs.partitionOf(A)), true);
  t.mock.method(IndexPage.prototype, "hasQuorum", (partition: number) => partition === 1, {
    times: 2,
  });
  assert.deepEqual([lacks!(1), lacks!(2)], [false, true]);
  const whole = jobs.list("ready", { limit: 9 });
  await time.run(50);
  cut.mock.restore();
  assert.equal((await finish(whole)).lacks, undefined);
});

// The declaration and the cluster's time

/** Returns a store on a stub of the cluster, whose state the test sets. */
function stub(settings: BucketSettings | undefined, statedLimit?: number) {
  const state = {
    ...{ cached: settings, actual: settings, holds: true, keys: 0, onScan: () => {} },
    ...{ now: 500, wallMs: 9_000, calls: [] as unknown[] },
  };
  const random = new Random(1);
  const backend = {
    clock: { now: () => state.now, random: () => random.next() },
    wallMs: () => state.wallMs,
    isWallTimeExact: false,
    refreshLayout: async () => void (state.cached = state.actual),
  };
  const rows = {
    layout: (): object => ({
      catalogue: new Catalogue(state.cached ? [["jobs", state.cached]] : []),
    }),
    copy: async (_node: string): Promise<object> => ({ kind: "failed" }),
  };
  const declare = async (name: string, declared: BucketSettings): Promise<void> => {
    state.calls.push([name, (state.actual = declared)]);
  };
  const access = {
    name: "jobs",
    scope: { backend, catalogue: { declare }, journals: { rows } },
    bucket: { declaration: state },
    journals: () => ({ rows }),
    indexSource: () => ({ bucket: "jobs" }),
    ready: async () => void state.calls.push(isInCallback() ? "refused" : "ready"),
    scan: () => (state.onScan(), Array<string>(state.keys).fill("key")),
  } as unknown as BucketAccess<unknown>;
  const [jobs, client] = [
    new JobStore(access, { limit: statedLimit }),
    new QueueClient(access, statedLimit),
  ];
  return { state, backend, rows, access, jobs, client };
}

const inputOf = ([first]: readonly AtomicItem[]): NewJob =>
  (first as { body: CommandCall }).body.input as NewJob;

const queueWith = (tenantLimit?: number): BucketSettings => ({
  indexes: QUEUE_INDEXES,
  ...(tenantLimit && { tenantLimit }),
});

test("the first calls declare a queue once, with the limit that the handle states", async () => {
  for (const [stated, limit] of [[undefined], [Infinity], [1, 1], [3, 3]]) {
    const { state, jobs } = stub(undefined, stated);
    await runCallback(() => Promise.all([jobs.ready(), jobs.ready()]), assert.fail);
    assert.deepEqual(state.calls, ["ready", ["jobs", queueWith(limit)]]);
    assert.deepEqual([jobs.ready(), jobs.tenantLimit], [undefined, limit]);
  }
});

test("a handle does not declare a queue that another client has declared, or a bucket with keys", async () => {
  const [known, raced, used] = [stub(undefined), stub(undefined), stub({ maxKeys: 9 })];
  known.state.actual = queueWith(2);
  raced.state.onScan = () => (raced.state.actual = queueWith(2));
  raced.state.keys = used.state.keys = 1;
  const unconfirmed = stub(queueWith(2));
  unconfirmed.state.holds = false;
  for (const { jobs, state } of [known, raced, unconfirmed]) {
    await jobs.ready();
    assert.deepEqual([state.calls, jobs.tenantLimit], [["ready"], 2]);
  }
  await assert.rejects(used.jobs.ready()!, /has keys, so it cannot become a queue/);
  used.state.keys = 0;
  await used.jobs.ready();
  assert.ok(used.jobs.isDeclared);
});

test("a handle refuses another limit than it states, but follows a later change", async () => {
  const cases = [
    [
      2,
      1,
      /has the tenant limit 2, but was opened with the tenant limit 1.* set jobs --tenant-limit 1/,
    ],
    [2, Infinity, /was opened with no tenant limit.* unset jobs tenant-limit/],
    [undefined, 1, /has no tenant limit/],
  ] as const;
  for (const [limit, stated, message] of cases) {
    const { state, jobs } = stub(queueWith(limit), stated);
    await assert.rejects(jobs.ready()!, message);
    state.actual = queueWith(stated === Infinity ? undefined : stated);
    await jobs.ready();
    state.cached = queueWith(5);
    assert.equal(jobs.ready(), undefined);
  }
});

test("every call of a handle first checks its queue, and none is allowed in a callback", async () => {
  const { client } = stub(queueWith(2), 1);
  const value = utf8Encode("1");
  const direct = [
    () => client.enqueue("key", value, {}),
    () => client.list("ready").next(),
    () => client.stats(),
  ];
  const others = [
    () => client.get("key"),
    () => client.cancelItems("key"),
    () => client.cancel("key"),
    () => client.schedule("name", "* * * * *", value, {}),
  ];
  for (const call of [...direct, ...others]) {
    await assert.rejects(call(), { code: "KIND_MISMATCH" });
  }
  for (const call of [...direct, () => client.work(() => {}, { signal: AbortSignal.abort() })]) {
    await assert.rejects(
      runCallback<unknown>(call, () => {}),
      /without tx/,
    );
  }
});

test("a worker does not start after its store has closed", async (t) => {
  const { client, access } = stub(queueWith());
  const run = t.mock.method(Worker.prototype, "run", async () => {});
  Object.assign(access.scope, { isClosed: true });
  await client.work(() => {}, {});
  await assert.rejects(
    new Queue(access).work(() => {}),
    { code: "CLOSED" },
  );
  assert.equal(run.mock.callCount(), 0);
});

test("only a bucket with the index of a queue is an existing queue", () => {
  const namesWith = (settings: BucketSettings) =>
    existingQueues(stub(settings).access.scope).map(({ name }) => name);
  assert.deepEqual([namesWith(queueWith()), namesWith({ ttlMs: 1 })], [["jobs"], []]);
});

test("rule Q8: the end and the cancel of a job write the trigger of a tenant that may have a list", async () => {
  const [record, expected] = [{ state: "running", at: 0 } as const, { claim: "claim" }];
  for (const limit of [undefined, 1, 2]) {
    const { jobs, client } = stub(queueWith(limit));
    for (const userKey of [["ada", "a"], "plain"]) {
      const key = toFullKey("jobs", userKey);
      const others = limit !== undefined && key === A ? [triggerItem(A)] : [];
      assert.deepEqual(jobs.endOf(key, record, expected), { key, expected, others });
      assert.deepEqual((await client.cancelItems(userKey)).slice(1), others);
      const items = await client.enqueueItems(userKey, utf8Encode("1"), {});
      assert.equal(items.length, limit === 1 && key === A ? 3 : 1);
    }
    assert.deepEqual(jobs.endOf(A, { ...record, entryId: "e" }, expected).others, [triggerItem(A)]);
  }
});

test("every enqueue has its own ID and its own entry, even if it replays an earlier ID", async () => {
  const { jobs, client } = stub(queueWith(1));
  const value = utf8Encode("1");
  const first = inputOf(await client.enqueueItems(USER_KEY, value, {}));
  const second = inputOf(await client.enqueueItems(USER_KEY, value, {}));
  const replayed = inputOf(jobs.enqueueItems(A, first));
  const ids = [first.id, second.id, first.entryId, second.entryId, replayed.entryId];
  assert.deepEqual([new Set(ids).size, replayed.id], [5, first.id]);
});

test("a job and a schedule refuse a value that is too large", async () => {
  const [{ client }, value] = [stub(queueWith()), new Uint8Array(8 * 2 ** 20 + 1)];
  await assert.rejects(client.enqueueItems("key", value, {}), { code: "VALUE_TOO_LARGE" });
  await assert.rejects(client.schedule("name", "* * * * *", value, {}), {
    code: "VALUE_TOO_LARGE",
  });
});

test("an enqueue rounds its time up, and refuses invalid options", async () => {
  const timeOf = async (time: object, limit?: number) => {
    const items = await stub(queueWith(limit)).client.enqueueItems("key", utf8Encode("1"), time);
    const { delayMs, at, priority } = inputOf(items);
    return [delayMs, at, priority];
  };
  const cases: [JobTime, unknown][] = [
    [{}, [0, undefined, 0]],
    [{ delayMs: 1.1, priority: 1_000_000 }, [2, undefined, 1_000_000]],
    [{ delayMs: -5 }, [0, undefined, 0]],
    [{ delayMs: TTL_MS_MAX }, [TTL_MS_MAX, undefined, 0]],
    [{ at: 1.1, priority: 1 }, [0, 2, 1]],
    [{ at: new Date(7) }, [0, 7, 0]],
  ];
  for (const [time, input] of cases) assert.deepEqual(await timeOf(time), input);
  const invalid = [
    ...[-1, 0.5, 1_000_001].map((priority) => ({ priority })),
    ...[-Infinity, TTL_MS_MAX + 1].map((delayMs) => ({ delayMs })),
    ...[Infinity, new Date(NaN), "1"].map((at) => ({ at })),
    ...[{ at: 0, delayMs: 0 }, { delay: 1 }],
  ];
  for (const time of invalid) await assert.rejects(timeOf(time), { code: "INVALID_ARGUMENT" });
  for (const limit of [1, 2]) await assert.rejects(timeOf({ priority: 1 }, limit), /tenant limit/);
});

/** Returns a store whose nodes have the time 100,000, and of which only n2 responds. */
function stubWithTime() {
  const store = stub(queueWith());
  const { state, rows, jobs } = store;
  const { layout } = new Simulation({
    seed: 1,
    nodes: 3,
    partitions: 16,
    buckets: { jobs: queueWith() },
  });
  const nodes = { delayMs: 10.5, requests: 0, isUp: true };
  const pass = (ms: number): void => void ((state.now += ms), (state.wallMs += ms));
  rows.layout = () => layout;
  rows.copy = async (node) => {
    if (node !== "n2" || !nodes.isUp) return { kind: "failed" };
    nodes.requests++;
    await Promise.resolve();
    pass(nodes.delayMs);
    return { kind: "index-response", wallMs: 100_000 };
  };
  const readTime = (wait = async () => false) => jobs.readTime({ wait } as CallRetries);
  return { ...store, nodes, pass, readTime };
}

test("the cluster's time lies between two bounds, whatever the wall clock of the client shows", async () => {
  const { jobs, state, backend, pass, readTime, nodes } = stubWithTime();
  assert.equal(jobs.nowMs, 9_000);
  assert.deepEqual(
    [await Promise.all([readTime(), readTime()]), nodes.requests],
    [[100_012, 100_012], 1],
  );
  pass(20.75);
  state.wallMs = 5;
  assert.deepEqual([jobs.reachedMs, jobs.nowMs], [100_020, 100_033]);
  backend.isWallTimeExact = true;
  assert.deepEqual([jobs.reachedMs, jobs.nowMs], [5, 5]);
});

test("a client reads the time again if its reading is old or inexact, or its clock has jumped", async () => {
  const { state, pass, readTime, nodes } = stubWithTime();
  nodes.delayMs = 10;
  const requestsAfter = async (change: () => unknown) => (
    change(),
    await readTime(),
    nodes.requests
  );
  assert.equal(await requestsAfter(() => {}), 1);
  assert.equal(await requestsAfter(() => pass(59_989)), 1);
  assert.equal(await requestsAfter(() => pass(1)), 2);
  assert.equal(await requestsAfter(() => (state.wallMs -= 89)), 2);
  assert.equal(await requestsAfter(() => (state.wallMs -= 1)), 3);
  assert.equal(await requestsAfter(() => (state.wallMs += 90)), 4);
});

test("a client that needs the time waits for one node, and never uses an outdated reading", async () => {
  const { rows, pass, readTime, nodes } = stubWithTime();
  await readTime();
  pass(60_000);
  nodes.isUp = false;
  await assert.rejects(readTime(), { code: "UNAVAILABLE", retryable: true });
  assert.equal(await readTime(async () => (nodes.isUp = true)), 100_012);
  pass(60_000);
  const { copy } = rows;
  // One node fails first, and one never responds.
  rows.copy = async (node) => {
    if (node === "n3") return never();
    for (let turn = 0; node === "n2" && turn < 50; turn++) await Promise.resolve();
    return copy(node);
  };
  assert.equal(await readTime(), 100_012);
});

// The methods of a queue

test("get shows the job before its dead letter, and the successor of a canceled job", async (t) => {
  const { queue, finish, add, change, fail, now } = await openFailing(t);
  const get = async () => {
    const { key, id, state, at, failures, error, value } = (await finish(queue.get(USER_KEY)))!;
    assert.deepEqual(key, USER_KEY);
    return [id, state, at - now, failures, error, value];
  };
  await add("a", undefined, { id: "next", value: utf8Encode("2"), at: now + 5 });
  assert.deepEqual(await get(), ["merged", "running", 0, 0, undefined, "a"]);
  await fail({ failures: 2 }, ERROR, { deadLetterTtlMs: HOUR_MS });
  assert.deepEqual(await get(), ["next", "delayed", 5, 0, undefined, 2]);
  await change(A, CLAIM);
  for (const result of [true, false]) assert.equal(await finish(queue.cancel(USER_KEY)), result);
  assert.deepEqual(await get(), ["merged", "dead", 0, 3, "declined", "a"]);
  await add("a", undefined, { id: "last", at: now + 6 });
  assert.deepEqual(await get(), ["last", "delayed", 6, 0, undefined, "a"]);
  const results = [await finish(queue.discard(USER_KEY)), await finish(queue.discard(USER_KEY))];
  assert.deepEqual([results, (await get())[0]], [[true, false], "last"]);
});

test("a cancel for one state keeps a job that has another one", async (t) => {
  const { jobs, finish, add, read } = await open(t);
  const cancel = (state: JobState) => finish(new QueueClient(jobs.access).cancel(USER_KEY, state));
  const { record } = await add("a");
  assert.deepEqual([await cancel("delayed"), await read(A)], [false, record]);
  assert.deepEqual([await cancel("ready"), await read(A)], [true, undefined]);
});

test("rule Q10: a replay enqueues the letter, or the later value with its ID, at once", async (t) => {
  const { queue, finish, add, change, read, fail, now } = await openFailing(t);
  const later = { id: "later", value: utf8Encode("2"), at: now + HOUR_MS };
  const replayed = async (prepare: () => Promise<unknown>, pick = (job: JobRecord) => job) => {
    await fail({ failures: 2 }, ERROR);
    await prepare();
    const results = [await finish(queue.replay(USER_KEY)), await finish(queue.replay(USER_KEY))];
    assert.deepEqual([results, await read(deadKeyOf(A))], [[true, false], undefined]);
    const { id, mergedId = id, value, state, priority, failures } = pick((await read(A))!);
    assert.deepEqual([state, priority, failures], ["ready", 3, undefined]);
    await change(A, CLAIM);
    return [mergedId, value];
  };
  assert.deepEqual(await replayed(async () => {}), ["merged", "a"]);
  const twice = () =>
    add("a", undefined, { ...later, id: "replaced" }).then(() => add("a", undefined, later));
  assert.deepEqual(await replayed(twice), ["later", 2]);
  const behindRunning = () => add("a", CLAIM).then(twice);
  assert.deepEqual(await replayed(behindRunning, (job) => job.successor!), ["later", 2]);
});

test("rule Q8: a replay in an ordered queue joins the list, and a cancel writes the trigger", async (t) => {
  const { queue, finish, fail, read, change, entries } = await openFailing(t, 1);
  await fail({ failures: 2, priority: undefined }, ERROR);
  for (const [call, state] of [
    ["replay", "waiting"],
    ["cancel", undefined],
  ] as const) {
    await change(TRIGGER);
    assert.equal(await finish(queue[call](USER_KEY)), true);
    assert.deepEqual([(await read(A))?.state, (await read(TRIGGER))?.state], [state, "ready"]);
  }
  assert.equal(new Set(await entries()).size, 2);
});

test("rule Q10: a replay does not replace a value that is enqueued after its reads", async (t) => {
  const { queue, jobs, finish, fail, read } = await openFailing(t);
  await fail({ failures: 2 }, ERROR);
  const later = {
    id: "later",
    value: utf8Encode("2"),
    entryId: undefined,
    priority: 0,
    ...AT_ONCE,
  };
  const append = Reflect.get(TransactionAttempt.prototype, "append");
  function delayed(this: TransactionAttempt, itemsOf: Parameters<typeof append>[0]): void {
    append.call(this, () => outsideCallback(() => jobs.send(addItems(A, later))).then(itemsOf));
  }
  t.mock.method(TransactionAttempt.prototype, "append", delayed, { times: 1 });
  await finish(queue.replay(USER_KEY));
  assert.equal((await read(A))!.value, 2);
});

test("a listing has each job of its state once, on several pages and without triggers", async (t) => {
  const { db, queue, finish, list } = await open(t, 1);
  const keys = Array.from({ length: 66 }, (_, at) => `${100 + at}`);
  await finish(
    db.transaction((tx) => [...keys, USER_KEY].forEach((key) => tx.in(queue).enqueue(key, "job"))),
  );
  assert.deepEqual((await list("ready")).map(({ key }) => key as string).toSorted(), keys);
  await assert.rejects(list("other" as JobState), /one of/);
});

test("a listing shows a job at its current time, or else on the last page", async (t) => {
  const { add, list } = await open(t);
  for (const name of "abc") await add(name, { at: 5 });
  await add("d", { ...CLAIM, at: 5 });
  const entry = (name: string, at: number) => ({ key: keyOf(name), at, position: name });
  const pages = [
    {
      listed: [entry("a", 1), entry("b", 1), entry("b", 5), entry("d", 5), entry("x", 5)],
      hasMore: true,
    },
    { listed: [entry("a", 5), entry("c", 9)], hasMore: false },
  ];
  t.mock.method(
    JobStore.prototype,
    "list",
    async (_: JobState, { after }: JobQuery) => pages[[undefined, "x"].indexOf(after)],
  );
  assert.deepEqual(
    (await list("ready")).map(({ value }) => value),
    ["b", "a", "c"],
  );
});

test("an enqueue passes its time, its signal and the rest of its timeout to its write", async (t) => {
  const { queue, jobs, finish, time, read, now } = await open(t);
  t.mock.method(JobStore.prototype, "ready", () => sleep(400, time));
  const send = t.mock.method(JobStore.prototype, "send");
  const { signal } = new AbortController();
  await finish(queue.enqueue(USER_KEY, "job", { at: now, timeoutMs: 5_000, signal }));
  const options = send.mock.calls[0]!.arguments[1]!;
  assert.deepEqual([Math.round(options.timeoutMs! / 100), options.signal], [46, signal]);
  assert.equal((await read(A))!.at, now);
  for (const items of [[triggerItem(A)], entryItems(A, entryOf("a"))]) {
    await assert.rejects(finish(jobs.send(items, { signal: AbortSignal.abort() })), {
      code: "ABORTED",
    });
  }
});

test("a transaction enqueues with its options, and cancels in the order of its calls", async (t) => {
  const { db, queue, finish, read, now } = await open(t);
  await finish(
    db.transaction((tx) => {
      tx.in(queue).enqueue(USER_KEY, "canceled");
      tx.in(queue).cancel(USER_KEY);
      tx.in(queue).enqueue(USER_KEY, "kept", { at: now, priority: 2 });
    }),
  );
  const { id: _, ...record } = (await read(A))!;
  assert.deepEqual(record, {
    value: "kept",
    tenant: TENANT,
    state: "delayed",
    at: now,
    priority: 2,
  });
});

test("a queue and its workers check the limit that the handle states", async (t) => {
  const { jobs, finish } = await open(t, 2);
  const queue = new Queue<string>(jobs.access, 1);
  await assert.rejects(finish(queue.enqueue(USER_KEY, "job")), { code: "KIND_MISMATCH" });
  await assert.rejects(finish(queue.work(() => {})), { code: "KIND_MISMATCH" });
});

test("a job has the bytes that its value had at the call", async () => {
  const { db, finish } = await start();
  const [queue, value] = [db.queue("jobs", bytes), Uint8Array.of(1)];
  const call = queue.enqueue(USER_KEY, value);
  value[0] = 2;
  await finish(call);
  assert.equal((await finish(queue.get(USER_KEY)))!.value[0], 1);
});

test("a transaction refuses the queue of another store", async () => {
  const { work, queue, finish } = await start();
  const call = work().db.transaction((tx) => tx.in(queue).enqueue(USER_KEY, "job"));
  await assert.rejects(finish(call), /is of another store/);
});

test("rule Q9: a plain key cannot wait for an entry, which no worker would ever read", async (t) => {
  const { jobs, finish } = await open(t, 1);
  const job = { id: "id", value: utf8Encode("1"), entryId: entryOf("a"), priority: 0, ...AT_ONCE };
  await assert.rejects(finish(jobs.send(addItems(toFullKey("jobs", "plain"), job))), /is a queue/);
});

test("a schedule keeps its time unless its expression or its time zone changes", async (t) => {
  const { queue, finish, list, read } = await open(t);
  let nowMs = 0;
  let readMs = NaN;
  t.mock.method(JobStore.prototype, "readTime", async () => (readMs = nowMs));
  t.mock.getter(JobStore.prototype, "nowMs", () => readMs);
  const hourAfter = async (cron: string, value: string, timeZone?: string) => {
    await finish(queue.schedule("ada", cron, value, timeZone === undefined ? {} : { timeZone }));
    const { at, ...record } = (await read(internalKey(A, "schedule")))!;
    assert.deepEqual(record, { cron, timeZone: timeZone ?? "UTC", value, state: "scheduled" });
    return at / HOUR_MS;
  };
  assert.equal(await hourAfter("0 7 * * *", "first"), 7);
  nowMs = 7 * HOUR_MS;
  assert.equal(await hourAfter("0 7 * * *", "second"), 7);
  assert.equal(await hourAfter("0 6 * * *", "second"), 30);
  assert.equal(await hourAfter("0 6 * * *", "second", "Asia/Tokyo"), 21);
  const shown = (await list("scheduled")).map(({ key, cron, timeZone }) => [key, cron, timeZone]);
  assert.deepEqual(shown, [[["ada"], "0 6 * * *", "Asia/Tokyo"]]);
  const invalid = [
    [["ada", "0 0 31 2 *", ""], /a future time/],
    [["ada", "2030-01-01T00:00:00", ""], /a cron expression/],
    [["ada", 1, ""], /a cron expression/],
    [["ada", "often", ""], /invalid cron expression/],
    [["ada", "* * * * *", "", { timeZone: "Mars" }], /an IANA time zone/],
    [["ada", "* * * * *", "", { timezone: "UTC" }], /timezone/],
    [[1, "* * * * *", ""], /a string/],
  ] as const;
  for (const [args, message] of invalid) {
    await assert.rejects(
      finish(queue.schedule(...(args as unknown as [string, string, string]))),
      message,
    );
  }
  const results = [await finish(queue.unschedule("ada")), await finish(queue.unschedule("ada"))];
  assert.deepEqual([results, await list("scheduled")], [[true, false], []]);
});
