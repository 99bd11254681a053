/** The workers of a queue: how they find jobs, run an attempt, and outlast failures. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { JobError } from "#src/client/api/queues/job-error.ts";
import { type JobQuery, JobStore, type Listed } from "#src/client/api/queues/job-store.ts";
import type { Job, JobFailure, JobTime } from "#src/client/api/queues/queue-contract.ts";
import { QueueSignal } from "#src/client/api/queues/queue-signal.ts";
import { nextTimeOf } from "#src/client/api/queues/schedules.ts";
import type { Store } from "#src/client/api/store.ts";
import { sleep } from "#src/client/request/clock.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { toFullKey, type UserKey } from "#src/client/request/user-key.ts";
import type { JobRecord } from "#src/core/commands/job-record.ts";
import { AFTER_ALL } from "#src/core/model/buckets/index-entry.ts";
import type { AtomicItem } from "#src/core/protocol/atomic-batch.ts";
import { INDEX_PAGE_MAX } from "#src/core/protocol/index-query.ts";
import { unavailable } from "#src/core/retry/call-outcome.ts";
import { storeJobs } from "../../support/job-records.ts";
import {
  beforeStep,
  CUT,
  HOUR_MS,
  KEY,
  never,
  OLD_CODEC,
  start,
} from "../../support/scenarios/simulated-queue.ts";

// The virtual time would pass while the library for cron expressions loads.
await nextTimeOf("* * * * *", "UTC", 0);

type Method = "list" | "read" | "send" | "step";
type Result<Name extends Method> = Promise<Awaited<ReturnType<JobStore[Name]>>>;

const FULL_KEY = toFullKey("jobs", KEY);
const OUTAGE = new GrammeError("UNAVAILABLE", "no quorum", { retryable: true });
const FATAL = new GrammeError("KIND_MISMATCH", "the bucket is no queue");
const numbers = (count: number): number[] => [...Array(count).keys()];
const reasonOf = ({ signal }: Job<string>): unknown => (signal.reason as GrammeError)?.code;
const codeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.catch((error: GrammeError) => error.code);

/** Replaces a method of every `JobStore`. The replacement calls `proceed` to run the original. */
function intercept<Name extends Method>(
  t: TestContext,
  name: Name,
  replacement: (proceed: () => Result<Name>, ...args: Parameters<JobStore[Name]>) => Result<Name>,
): void {
  const original: unknown = Reflect.get(JobStore.prototype, name);
  t.mock.method(
    JobStore.prototype,
    name,
    function (this: JobStore, ...args: Parameters<JobStore[Name]>) {
      return replacement(
        () => (original as (...all: unknown[]) => Result<Name>).apply(this, args),
        ...args,
      );
    },
  );
}

/** Returns the fields that a step sets, or undefined for any other write. */
function changeOf([item]: readonly AtomicItem[]): Partial<JobRecord> | undefined {
  const { change } = (item as { body: { input?: { change?: Uint8Array } } }).body.input ?? {};
  return change && (JSON.parse(Buffer.from(change).toString()) as Partial<JobRecord>);
}

const isClaim = (items: readonly AtomicItem[]): boolean => changeOf(items)?.state === "running";

/** Keeps each page of a state as it was first listed, like a replica that is behind. */
function keepListed(t: TestContext, state: string): void {
  let kept: readonly Listed[] = [];
  intercept(t, "list", async (proceed, listedState, { after }) => {
    const page = await proceed();
    if (listedState !== state || after !== undefined) return page;
    if (kept.length === 0) kept = page.listed;
    return { ...page, listed: kept };
  });
}

/** Returns the queries for ready jobs, which grow as the workers send them. */
function readyQueries(t: TestContext): JobQuery[] {
  const queries: JobQuery[] = [];
  intercept(t, "list", (proceed, state, query) => {
    if (state === "ready") queries.push(query);
    return proceed();
  });
  return queries;
}

/** Makes the jobs with these keys look as if they had ended, although the index lists them. */
function outdate(t: TestContext, keys: readonly UserKey[]): void {
  const ended = new Set(keys.map((key) => toFullKey("jobs", key)));
  intercept(t, "read", async (proceed, key) => (ended.has(key) ? undefined : proceed()));
}

/** Enqueues jobs with one time, so their keys decide their order. Each has its key as its value. */
function enqueueAll(db: Store, keys: readonly UserKey[], time?: JobTime): Promise<void> {
  return db.transaction((tx) => {
    for (const key of keys) tx.in(db.queue<string>("jobs")).enqueue(key, String(key), time);
  });
}

// One attempt

test("each attempt has the key, the value and the ID of its job, and the next number", async () => {
  const { queue, finish, enqueue, work, values, started, keys } = await start();
  const [error, failures] = [new Error("failed"), [] as JobFailure[]];
  await enqueue("job");
  const { id } = (await finish(queue.get(KEY)))!;
  const onError = (failure: JobFailure) => failures.push(failure);
  work(({ attempt }) => attempt === 3 || Promise.reject(error), { backoffMs: 0, onError });
  await values();
  assert.deepEqual(
    started.map((job) => [job.key, job.value, job.id, job.attempt, job.signal.aborted]),
    [1, 2, 3].map((attempt) => [KEY, "job", id, attempt, false]),
  );
  const retry = { type: "retry", error, key: KEY };
  assert.deepEqual([failures, await keys()], [[retry, retry], []]);
});

test("an attempt is aborted at its timeout, which uses up a retry", async () => {
  const { time, enqueue, work, values, until, started } = await start();
  const { failures } = work(({ attempt }) => attempt > 1 || never(), { timeoutMs: 700 });
  await enqueue("job");
  await until(100, () => started.length === 1);
  const startedAt = time.now();
  await until(1_000, () => started[0]!.signal.aborted);
  assert.equal(Math.round(time.now() - startedAt), 700);
  await values(2_500);
  assert.deepEqual([started.map(reasonOf), failures], [["TIMED_OUT", undefined], ["retry"]]);
});

test("a handler that returns after its timeout does not complete its job", async (t) => {
  const { time, enqueue, work, values, started } = await start();
  let isDue = true;
  intercept(t, "step", (proceed) => {
    if (!isDue) return proceed();
    isDue = false;
    return Promise.reject(OUTAGE);
  });
  work(({ attempt }) => attempt > 1 || sleep(200, time), { timeoutMs: 100, backoffMs: 0 });
  await enqueue("job");
  await values(1_500);
  assert.deepEqual(
    started.map(({ attempt }) => attempt),
    [1, 2],
  );
});

for (const offsetMs of [-HOUR_MS, HOUR_MS]) {
  test(`times are those of the cluster, if a worker's clock is off by ${offsetMs} ms`, async (t) => {
    const { time, enqueue, work, values, started } = await start();
    const steps: unknown[] = [];
    await enqueue("job", { delayMs: 1_000 });
    const startedAt = time.now();
    const seconds = (ms: number): number => Math.abs(Math.round(ms / 100) / 10);
    intercept(t, "send", (proceed, items) => {
      const { state, at = time.wallMs() } = changeOf(items) ?? {};
      steps.push([seconds(time.now() - startedAt), state, seconds(at - time.wallMs())]);
      return proceed();
    });
    const fail = () => sleep(2_200, time).then(() => Promise.reject(OUTAGE));
    work(fail, { leaseMs: 3_000 }).backend.clock.offsetMs = offsetMs;
    await values(4_000);
    assert.deepEqual(steps, [
      [1, "ready", 0],
      [1, "running", 3],
      [2, undefined, 3],
      [3, undefined, 3],
      [3.2, "delayed", 1],
    ]);
    assert.equal(started[0]!.signal.aborted, false);
  });
}

test("a job outlasts its first lease, and no other worker takes it", async () => {
  const { enqueue, work, values, held, returns, started, keys } = await start();
  const workers = [work(held, { leaseMs: 1_000 }), work(held, { leaseMs: 1_000 })];
  await enqueue("job");
  assert.deepEqual([await values(2_500), started[0]!.signal.aborted], [["job"], false]);
  returns[0]!();
  await values(100);
  assert.deepEqual([await keys(), workers.flatMap(({ failures }) => failures)], [[], []]);
});

for (const [step, slowStep] of ["claim", "renewal"].entries()) {
  test(`a lease counts from when its ${slowStep} was sent, and its end aborts the handler`, async (t) => {
    const { time, enqueue, work, until, started } = await start();
    await enqueue("job");
    const sentAt: number[] = [];
    intercept(t, "send", async (proceed) => {
      if (sentAt.push(time.now()) > step + 1) return never();
      const reply = await proceed();
      return sleep(500, time).then(() => reply);
    });
    work(never, { leaseMs: 3_000 });
    await until(5_000, () => started[0]?.signal.aborted === true);
    assert.deepEqual(
      [Math.round(time.now() - sentAt[step]!), reasonOf(started[0]!)],
      [3_000, "CONFLICT"],
    );
  });
}

for (const moment of ["the handler", "complete", "the commit", "a renewal"]) {
  test(`a process that is paused for its whole lease does not begin ${moment}`, async (t) => {
    const { time, db, finish, enqueue, work, values, started } = await start();
    await enqueue("job");
    const events: unknown[] = [];
    // The clock stands at the very end of the lease, and the timer of the lease has not run yet.
    let endsAt = 0;
    const pauseBefore = (next: string) => {
      if (next === moment) t.mock.method(worker.backend.clock, "now", () => endsAt);
    };
    intercept(t, "send", async (proceed, items) => {
      if (!isClaim(items)) return (changeOf(items) && events.push("renewed"), proceed());
      endsAt = time.now() + 3_000;
      return proceed().finally(() => pauseBefore("the handler"));
    });
    const stop = new AbortController();
    const handler = async (job: Job<string>) => {
      stop.abort();
      pauseBefore("a renewal");
      if (moment === "a renewal") return never();
      pauseBefore("complete");
      const completed = job.complete((tx) => {
        events.push("callback");
        tx.in(worker.db.bucket("data")).put("written", 1);
        pauseBefore("the commit");
      });
      return events.push(await codeOf(completed), job.signal.aborted);
    };
    const worker = work(handler, { leaseMs: 3_000, signal: stop.signal });
    await values(1_200);
    const expected = { complete: ["CONFLICT", true], "the commit": ["callback", "CONFLICT", true] };
    assert.deepEqual(events, Reflect.get(expected, moment) ?? []);
    assert.deepEqual(started.map(reasonOf), moment === "the handler" ? [] : ["CONFLICT"]);
    assert.deepEqual(worker.failures, ["lease-lost"]);
    assert.equal(await finish(db.bucket("data").get("written")), undefined);
  });
}

for (const phase of ["nothing", "a failed commit", "a repeated callback"]) {
  test(`a renewal that finds another claim aborts the handler, after ${phase}`, async () => {
    const { db, finish, enqueue, work, values, started } = await start();
    const handler = async (job: Job<string>) => {
      const data = worker.db.bucket("data");
      let calls = 0;
      if (phase === "nothing") return never();
      await codeOf(
        job.complete(async (tx) => {
          if (calls++ > 0) return never();
          if (phase === "a failed commit") return tx.in(worker.db.bucket("jobs")).put("k", 1);
          await tx.in(data).get("k");
          await tx.outside(() => data.put("k", 1));
        }),
      );
      return never();
    };
    const worker = work(handler, { leaseMs: 3_000 });
    await enqueue("job").then(() => values());
    await finish(storeJobs(db, "jobs", [[KEY, { claim: "another" }]]));
    await values(1_100);
    assert.deepEqual([reasonOf(started[0]!), worker.failures], ["CONFLICT", ["lease-lost"]]);
  });
}

for (const [error, count, abortedAt] of [
  [OUTAGE, 1, undefined],
  [OUTAGE, Infinity, 4_500],
  [FATAL, 1, 4_500],
] as const) {
  test(`a lease is ${abortedAt ? "lost" : "kept"} if ${count} renewals fail with ${error.code}`, async (t) => {
    const { time, enqueue, work, until, started } = await start();
    let failed = 0;
    intercept(t, "step", (proceed, { change }) => {
      const isRenewal = change !== undefined && change.state === undefined;
      return isRenewal && failed++ < count ? Promise.reject(error) : proceed();
    });
    const { failures } = work(never, { leaseMs: 4_500 });
    await enqueue("job");
    await until(100, () => started.length === 1);
    const [startedAt, { signal }] = [time.now(), started[0]!];
    await time.run(5_000, () => signal.aborted);
    const ms = signal.aborted ? Math.round((time.now() - startedAt) / 100) * 100 : undefined;
    assert.deepEqual([ms, failures[0]], [abortedAt, "outage"]);
  });
}

test("the end of a job is repeated through an outage, so the job runs once", async (t) => {
  const { time, enqueue, work, values, keys } = await start();
  const endsAt = time.now() + 1_500;
  intercept(t, "step", (proceed) => (time.now() < endsAt ? Promise.reject(OUTAGE) : proceed()));
  const { failures } = work();
  await enqueue("job");
  assert.deepEqual([await values(2_500), failures], [["job"], ["outage", "outage"]]);
  assert.deepEqual(await keys(), []);
});

for (const [error, outages] of [
  [OUTAGE, 3],
  [FATAL, 1],
] as const) {
  test(`a worker frees the place of a job whose end always fails with ${error.code}`, async (t) => {
    const { enqueue, work, values } = await start();
    intercept(t, "step", (proceed, { key }) =>
      key === FULL_KEY ? Promise.reject(error) : proceed(),
    );
    const { failures } = work(undefined, { leaseMs: 2_500, concurrency: 1 });
    await enqueue("first").then(() => values(100));
    await enqueue("second", {}, "other");
    assert.deepEqual(await values(2_200), ["first", "second"]);
    assert.deepEqual(failures, [...numbers(outages).map(() => "outage"), "lease-lost"]);
  });
}

for (const [how, end] of Object.entries({
  returns: () => {},
  throws: () => assert.fail(),
  "meets an outage": () => Promise.reject(OUTAGE),
  completes: (job: Job<string>) => job.complete(() => {}),
})) {
  test(`rule Q3: an attempt that ${how} leaves the job of another claim alone`, async () => {
    const { db, queue, finish, enqueue, work, values, held, returns } = await start();
    const stop = new AbortController();
    const handler = (job: Job<string>) => (stop.abort(), held().then(() => end(job)));
    const { failures } = work(handler, { signal: stop.signal });
    await enqueue("first").then(() => values(50));
    await finish(db.bucket("jobs").delete(KEY));
    work(never);
    await enqueue("second").then(() => values(50));
    returns[0]!();
    assert.deepEqual([await values(100), failures], [["first", "second"], ["lease-lost"]]);
    assert.equal((await finish(queue.get(KEY)))?.state, "running");
  });

  test(`rule Q6: an attempt that ${how} after a cancel frees its key at once`, async () => {
    const { queue, finish, enqueue, work, values, held, returns, keys } = await start(1);
    const { failures } = work((job) => job.value === "second" || held().then(() => end(job)));
    await enqueue("first").then(() => values(50));
    await finish(queue.cancel(KEY));
    await enqueue("second");
    assert.deepEqual(await values(50), ["first"]);
    returns[0]!();
    assert.deepEqual([await values(150), failures], [["first", "second"], ["lease-lost"]]);
    assert.deepEqual(await keys(), []);
  });
}

test("an outage in a handler delays its job by a second, and only a JobError counts", async () => {
  const { queue, finish, enqueue, work, values, started } = await start();
  const wrapped = new JobError("refused", { delayMs: 0, cause: OUTAGE });
  const { failures } = work(
    () => started.length > 2 || Promise.reject(started.length === 1 ? OUTAGE : wrapped),
  );
  await enqueue("job");
  assert.equal((await values(900)).length, 1);
  assert.equal((await finish(queue.get(KEY)))!.error, OUTAGE.message);
  await values();
  assert.deepEqual(
    [started.map(({ attempt }) => attempt), failures],
    [
      [1, 1, 2],
      ["outage", "retry"],
    ],
  );
});

// Completions

test("a job completes once, may enqueue its key, and needs no lease afterward", async () => {
  const { time, db, finish, enqueue, work, values, started, keys } = await start();
  let results: unknown[] = [];
  const handler = async (job: Job<string>) => {
    if (job.value === "next") return;
    const complete = () =>
      job.complete((tx) => {
        tx.in(worker.db.bucket("data")).counter("done").add();
        tx.in(worker.db.queue<string>("jobs")).enqueue(KEY, "next");
        return "result";
      });
    results = await Promise.all([complete(), complete()].map(codeOf));
    await sleep(1_500, time);
    throw new Error("late");
  };
  const worker = work(handler, { leaseMs: 1_000 });
  await enqueue("first");
  assert.deepEqual(await values(1_700), ["first", "next"]);
  assert.deepEqual(
    [results, worker.failures],
    [["result", "INVALID_ARGUMENT"], ["after-completion"]],
  );
  assert.equal(await finish(db.bucket("data").counter("done").value()), 1);
  assert.deepEqual([started[0]!.signal.aborted, await keys()], [false, []]);
});

test("a completion that is not awaited commits, and one that has failed causes a retry", async () => {
  const { time, db, finish, enqueue, work, values, started, keys } = await start();
  const errors: unknown[] = [];
  const handler = (job: Job<string>) => {
    if (job.attempt === 1) return void job.complete(undefined as never);
    void job.complete(() => Promise.reject(FATAL));
    if (job.attempt === 2) return;
    void job.complete(async (tx) => {
      await sleep(1_200, time);
      tx.in(worker.db.bucket("data")).put("attempt", job.attempt);
    });
  };
  const onError = ({ type, error }: JobFailure) => errors.push(type, (error as GrammeError).code);
  const worker = work(handler, { backoffMs: 0, leaseMs: 1_000, onError });
  await enqueue("job").then(() => values(1_600));
  assert.deepEqual(errors, ["retry", "INVALID_ARGUMENT", "retry", FATAL.code]);
  assert.equal(await finish(db.bucket("data").get("attempt")), 3);
  assert.deepEqual([started.map(reasonOf), await keys()], [numbers(3).map(() => undefined), []]);
});

test("a timeout ends a completion that is not awaited, and refuses later ones", async () => {
  const { enqueue, work, values, started } = await start();
  const results: unknown[] = [];
  const handler = (job: Job<string>) => {
    for (const body of [never, () => results.push("called")]) {
      void codeOf(job.complete<unknown>(body)).then((code) => results.push(code));
    }
  };
  const { failures } = work(handler, { timeoutMs: 100 });
  await enqueue("job").then(() => values());
  assert.deepEqual([results, failures, started.length], [["TIMED_OUT", "TIMED_OUT"], ["retry"], 1]);
});

test("a completion is refused after its attempt has ended", async () => {
  const { finish, enqueue, work, values, started } = await start();
  work(() => assert.fail());
  await enqueue("job").then(() => values(100));
  assert.equal(await finish(codeOf(started[0]!.complete(() => assert.fail()))), "CONFLICT");
});

test("a completion of a canceled job fails with CONFLICT, and aborts the handler", async () => {
  const { db, queue, finish, enqueue, work, values } = await start();
  const results: unknown[] = [];
  const worker = work(async (job) => {
    await queue.cancel(KEY);
    const completed = job.complete((tx) => tx.in(worker.db.bucket("data")).put("written", 1));
    results.push(await codeOf(completed), job.signal.aborted);
  });
  await enqueue("job").then(() => values(200));
  assert.deepEqual(results, ["CONFLICT", true]);
  assert.equal(await finish(db.bucket("data").get("written")), undefined);
});

test("a handler is aborted if its job is gone, and the commit that was under way fails", async (t) => {
  const { time, db, enqueue, work, values, started } = await start();
  const failSlowly: typeof backend.submit = (_, settle) => {
    time.after(1_200, () => settle({ ...unavailable("refused"), isFinal: true }));
    return 0;
  };
  const handler = async (job: Job<string>) => {
    await db.bucket("jobs").delete(KEY);
    t.mock.method(backend, "submit", failSlowly, { times: 1 });
    return codeOf(job.complete(() => {})).then(never);
  };
  const { backend } = work(handler, { leaseMs: 3_000 });
  await enqueue("job").then(() => values(1_400));
  assert.deepEqual(started.map(reasonOf), ["CONFLICT"]);
});

for (const late of ["commit", "renewal", "response of the renewal"]) {
  test(`a completion that overtakes a renewal aborts nothing, with a late ${late}`, async (t) => {
    const { time, enqueue, work, values, started, keys } = await start();
    intercept(t, "step", async (proceed) => {
      if (late === "renewal") await sleep(200, time);
      return proceed().finally(() => late.startsWith("response") && sleep(200, time));
    });
    const handler = async (job: Job<string>) => {
      const { backend } = worker;
      const submit = backend.submit.bind(backend);
      const slowly: typeof submit = (request, settle) =>
        submit(request, (outcome) => void time.after(200, () => settle(outcome)));
      await sleep(late === "commit" ? 900 : 1_100, time);
      if (late === "commit") t.mock.method(backend, "submit", slowly, { times: 1 });
      await job.complete(() => {});
      await sleep(3_200, time);
    };
    const worker = work(handler, { leaseMs: 3_000 });
    await enqueue("job").then(() => values(4_500));
    assert.deepEqual([started.map(reasonOf), worker.failures, await keys()], [[undefined], [], []]);
  });
}

// Cancels

test("rule Q6: a worker aborts only its canceled jobs, on any page and after a failed check", async (t) => {
  const { queue, finish, enqueue, work, values, started, keys } = await start();
  const stop = new AbortController();
  work(({ value }) => value === "short" || never(), { signal: stop.signal });
  await enqueue("short").then(() => values(600));
  for (const key of ["a", "b", "c"]) await enqueue(key, {}, key).then(() => values(30));
  stop.abort();
  let isDue = true;
  const list = Reflect.get(JobStore.prototype, "list");
  async function inPages(this: JobStore, ...[state, query]: Parameters<typeof list>) {
    if (query.mayBePartial !== true) return never();
    if (isDue) throw ((isDue = false), OUTAGE);
    const page = await list.call(this, state, { ...query, limit: 1 });
    const outdated = { key: toFullKey("jobs", "b"), at: 0, position: "" };
    return { ...page, listed: [outdated, ...page.listed] };
  }
  t.mock.method(JobStore.prototype, "list", inPages);
  for (const key of ["a", "c"]) await finish(queue.cancel(key));
  await values(800);
  assert.deepEqual(started.map(reasonOf), [undefined, "CONFLICT", undefined, "CONFLICT"]);
  assert.deepEqual(await keys(), ["b"]);
});

test("rule Q6: another worker removes a canceled job at the end of its lease", async () => {
  const { queue, finish, enqueue, work, values, started } = await start(1);
  const { backend } = work(never, { leaseMs: 3_000 });
  await enqueue("first").then(() => values(50));
  backend.cut = CUT;
  await finish(queue.cancel(KEY));
  await enqueue("second", {}, ["ada", "other"]);
  const { failures } = work();
  assert.deepEqual(await values(2_800), ["first"]);
  assert.deepEqual([await values(400), failures], [["first", "second"], []]);
  assert.equal(reasonOf(started[0]!), "CONFLICT");
});

// Claims

test("rule Q2: a worker runs the value and the ID that were merged before its claim", async (t) => {
  const { queue, finish, enqueue, work, values, started } = await start();
  await enqueue("first");
  beforeStep(t, '"running"', () => queue.enqueue(KEY, "second"));
  work(never);
  assert.deepEqual(await values(100), ["second"]);
  assert.equal(started[0]!.id, (await finish(queue.get(KEY)))!.id);
});

test("a worker gives a job back if it cannot decode the value that was merged", async (t) => {
  const { queue, enqueue, work, values, started } = await start();
  await enqueue("old");
  beforeStep(t, '"running"', () => queue.enqueue(KEY, "new"));
  work(undefined, {}, OLD_CODEC);
  assert.deepEqual(await values(100), []);
  work();
  assert.deepEqual([await values(100), started[0]!.attempt], [["new"], 1]);
});

test("rule Q12: a merged value that no worker can decode does not wait for a refund", async (t) => {
  const { queue, enqueue, work, values, list } = await start();
  await enqueue("old");
  beforeStep(t, '"running"', () => queue.enqueue(KEY, "new"));
  work(undefined, { undecodableMs: 1_000, onFinalFailure: () => {} }, OLD_CODEC);
  assert.deepEqual([await values(3_000), (await list("dead")).length], [[], 1]);
});

test("rule Q1: a job that a closing store has given back is not merged with a later one", async () => {
  const { finish, enqueue, work, values } = await start();
  const { db } = work(never);
  await enqueue("first").then(() => values());
  await finish(db.close());
  await enqueue("second");
  work();
  assert.deepEqual(await values(), ["first", "first", "second"]);
});

test("rule Q7: a retry waits for its place in the list, although it has an entry", async () => {
  const { db, finish, enqueue, work, values, held, returns } = await start(1);
  for (const value of ["a", "b"]) await enqueue(value, {}, ["ada", value]);
  const retry = { state: "delayed", at: 1, isStarted: true } as const;
  await finish(storeJobs(db, "jobs", [[["ada", "b"], retry]]));
  work(held);
  assert.deepEqual(await values(), ["a"]);
  returns[0]!();
  assert.equal((await values()).length, 2);
});

for (const how of ["canceled", "deleted", "claimed by another worker"]) {
  test(`rule Q3: a merged job does not start if it was ${how} after its claim`, async (t) => {
    const { time, db, queue, enqueue, work, values, keys } = await start();
    await enqueue("first");
    let isDue = true;
    intercept(t, "send", async (proceed, items) => {
      if (!isClaim(items) || !isDue) return proceed();
      isDue = false;
      await queue.enqueue(KEY, "merged");
      const reply = await proceed();
      await (how === "canceled" ? queue.cancel(KEY) : db.bucket("jobs").delete(KEY));
      if (how.startsWith("claimed")) await queue.enqueue(KEY, "other").then(() => work(never));
      return sleep(100, time).then(() => reply);
    });
    const { failures } = work(never);
    const expected = how.startsWith("claimed") ? [["other"], [KEY]] : [[], []];
    assert.deepEqual([await values(300), await keys(), failures], [...expected, []]);
  });
}

for (const limit of [undefined, 1, 2]) {
  test(`competing workers run each job once, and keep all places, with the limit ${limit}`, async () => {
    const { enqueue, work, values, started } = await start(limit);
    const handler = ({ value }: Job<string>) => value === "long" && never();
    const workers = numbers(2).map(() => work(handler, { concurrency: 2 }));
    for (const at of numbers(4)) await enqueue(`${at}`, {}, [at % 2, at]);
    assert.deepEqual((await values(300)).toSorted(), ["0", "1", "2", "3"]);
    for (const at of numbers(5)) await enqueue("long", {}, [at, "long"]);
    await values(300);
    assert.deepEqual([started.length, workers.flatMap(({ failures }) => failures)], [8, []]);
  });
}

for (const limit of [undefined, 8]) {
  test(`a tenant gets half of the free places of a worker, with the limit ${limit}`, async () => {
    const { enqueue, work, values, held, returns } = await start(limit);
    work(held, { concurrency: 4 });
    for (const at of numbers(4)) await enqueue("a", {}, ["a", at]);
    assert.equal((await values(200)).join(""), "aa");
    for (const at of numbers(2)) await enqueue("b", {}, ["b", at]);
    assert.equal((await values(200)).join(""), "aab");
    returns[2]!();
    assert.equal((await values(200)).join(""), "aabb");
    for (const at of [0, 1, 3]) returns[at]!();
    assert.equal((await values(200)).join(""), "aabbaa");
  });
}

test("a worker fills its places with the oldest plain keys, and refills a free one", async () => {
  const { enqueue, work, values, held, returns, started } = await start();
  for (const key of "edcba") await enqueue(key, {}, key);
  const { backend } = work(held, { concurrency: 3 });
  assert.deepEqual((await values(100)).toSorted(), ["c", "d", "e"]);
  returns[0]!();
  assert.deepEqual((await values(50)).slice(3), ["b"]);
  await values(2_000);
  assert.deepEqual([started.length, backend.indexQueries < 150], [4, true]);
  returns[1]!();
  assert.deepEqual((await values(50)).slice(3), ["b", "a"]);
});

test("tenants take turns, and the jobs of each start in their order", async () => {
  const { enqueue, work, values } = await start();
  for (const tenant of "ab") {
    for (const at of [3, 2, 1]) await enqueue(`${tenant}${at}`, {}, [tenant, at]);
  }
  work(undefined, { concurrency: 1 });
  assert.match((await values(300)).join(""), /^(a3b3a2b2a1b1|b3a3b2a2b1a1)$/);
});

test("tenants take turns although the backlog of each is longer than a page", async () => {
  const { enqueue, work, values } = await start();
  for (const tenant of "abc") for (const at of numbers(40)) await enqueue(tenant, {}, [tenant, at]);
  work(undefined, { concurrency: 1 });
  const order = (await values(5_000)).join("");
  assert.equal(order, order.slice(0, 3).repeat(40));
});

test("a worker does not start a key again while its earlier handler runs", async () => {
  const { db, finish, enqueue, work, values, held, returns } = await start();
  work(held);
  await enqueue("first").then(() => values(50));
  await finish(db.bucket("jobs").delete(KEY));
  await enqueue("second");
  assert.deepEqual(await values(100), ["first"]);
  returns[0]!();
  assert.deepEqual(await values(100), ["first", "second"]);
});

for (const obstacle of ["undecodable", "outdated"]) {
  test(`a worker finds a job behind more than a page of ${obstacle} ones`, async (t) => {
    const { db, finish, enqueue, work, values } = await start();
    const keys = numbers(18).map((at) => ["new", at]);
    await finish(enqueueAll(db, keys));
    if (obstacle === "outdated") outdate(t, keys);
    work(undefined, { concurrency: 1 }, OLD_CODEC);
    await values(300);
    await enqueue("old", {}, ["new", "last"]);
    assert.deepEqual(await values(300), ["old"]);
  });
}

for (const others of [[], [["b", 0]]]) {
  test(`an outdated job does not take the room of the next, with ${others.length} lanes behind`, async (t) => {
    const { db, finish, work, values } = await start();
    const outdated = [["a", 0], ...others];
    await finish(enqueueAll(db, [...outdated, ["a", 1]]));
    outdate(t, outdated);
    work(undefined, { concurrency: 2 });
    // The other jobs are outdated only for a read, so a signal may start them later.
    assert.equal((await values(300))[0], "a,1");
  });
}

test("a lane keeps its turn if only the job of another lane has started", async (t) => {
  const { db, finish, work, values } = await start();
  await finish(enqueueAll(db, ["plain", ["a", 0], ["a", 1]]));
  outdate(t, [["a", 0]]);
  const queries = readyQueries(t);
  work(never, { concurrency: 2 });
  assert.deepEqual(await values(100), ["plain", "a,1"]);
  assert.notEqual(queries[1]!.after, undefined);
});

test("a worker reads one page of a backlog for which it has no room", async (t) => {
  const { db, finish, work, values } = await start();
  await finish(
    enqueueAll(
      db,
      numbers(20).map((at) => ["a", at]),
    ),
  );
  const queries = readyQueries(t);
  work(never, { concurrency: 2 });
  assert.deepEqual(await values(100), ["a,0"]);
  const positions = queries.flatMap(({ after }) => after ?? []);
  assert.deepEqual([new Set(positions).size, positions[0]!.endsWith(AFTER_ALL)], [1, true]);
});

test("a worker that loses claims takes jobs from later parts of larger pages, for a while", async (t) => {
  const { db, finish, work, values } = await start();
  await finish(
    enqueueAll(
      db,
      numbers(20).map((at) => ["a", at]),
    ),
  );
  let claims = 0;
  intercept(t, "send", async (proceed, items) =>
    isClaim(items) && claims++ < 2 ? undefined : proceed(),
  );
  const queries = readyQueries(t);
  const { backend } = work(({ key }) => key[1] === 1 && never(), { concurrency: 1 });
  t.mock.method(backend.clock, "random", () => 0.99 - claims / 1e6);
  assert.deepEqual(await values(300), ["a,19", "a,17", "a,18", "a,0", "a,1"]);
  assert.deepEqual(
    queries.map(({ limit }) => limit),
    [17, 34, 68, 51, 34, 17, 17],
  );
});

test("a worker returns without a signal to the jobs that it has passed over", async (t) => {
  const { db, queue, finish, work, values } = await start();
  const keys = numbers(20).map((at) => ["a", at]);
  await finish(enqueueAll(db, keys));
  outdate(t, keys.slice(2));
  t.mock.method(QueueSignal.prototype, "request", () => {});
  beforeStep(t, '"running"', () => queue.cancel(keys[0]!));
  t.mock.method(work(never, { concurrency: 1 }).backend.clock, "random", () => 0.99);
  assert.deepEqual(await values(200), ["a,1"]);
});

test("a worker needs no signal for the jobs that its own steps make ready", async (t) => {
  const { db, finish, work, values } = await start(3);
  await finish(
    enqueueAll(
      db,
      numbers(4).map((at) => ["a", at]),
    ),
  );
  t.mock.method(QueueSignal.prototype, "request", () => {});
  work(never);
  assert.equal((await values(200)).length, 3);
});

test("a job that ends in the middle of a cycle causes another cycle", async (t) => {
  const { time, db, finish, enqueue, work, values, held, returns } = await start();
  const keys = numbers(5).map((at) => [at]);
  await finish(enqueueAll(db, ["a", "b", ...keys]));
  outdate(t, keys);
  t.mock.method(QueueSignal.prototype, "request", () => {});
  work(held, { concurrency: 3 });
  const [, second] = await values(100);
  await enqueue("successor", {}, second);
  let isDue = true;
  intercept(t, "list", async (proceed, state) => {
    const page = await proceed();
    if (state !== "ready" || !isDue) return page;
    isDue = false;
    returns[1]!();
    return sleep(100, time).then(() => page);
  });
  returns[0]!();
  assert.deepEqual((await values(300)).slice(2), ["successor"]);
});

test("rule Q7: an ordered job that one worker cannot decode keeps its place for another", async () => {
  const { enqueue, work, values } = await start(1);
  for (const value of ["new", "old"]) await enqueue(value, {}, ["a", value]);
  work(undefined, {}, OLD_CODEC);
  assert.deepEqual(await values(100), []);
  work();
  assert.deepEqual(await values(200), ["new", "old"]);
});

test("a worker never treats a trigger as a job", async (t) => {
  const { enqueue, work, values } = await start(1);
  work();
  await values(100);
  const keys = new Set<string>();
  intercept(t, "send", (proceed, items) => (changeOf(items) && keys.add(items[0]!.key), proceed()));
  for (const delayMs of [0, 100]) await enqueue("job", { delayMs }).then(() => values(300));
  assert.deepEqual([await values(0), [...keys]], [["job", "job"], [FULL_KEY]]);
});

test("rule Q7: jobs without an entry join the list, and run one at a time", async (t) => {
  const { enqueue, work, values, held, returns } = await start(1);
  const unaware = t.mock.method(JobStore.prototype, "needsList", () => false);
  for (const at of [1, 2]) await enqueue("job", {}, ["a", at]);
  unaware.mock.restore();
  for (const _ of [1, 2]) work(held);
  assert.equal((await values(200)).length, 1);
  returns[0]!();
  assert.equal((await values(200)).length, 2);
});

test("jobs whose leases have expired twice run one at a time, beside other jobs", async (t) => {
  const { db, finish, enqueue, work, values, held, returns, started } = await start();
  const store = async (key: string, expiries: number) => {
    await finish(storeJobs(db, "jobs", [[key, { expiries, value: key }]]));
  };
  for (const key of ["lost", "b", "c"]) await store(key, 2);
  // The first claim fails, and that of an ordinary job too. Neither may change whose turn it is.
  const refused = new Set(["lost", "refused"].map((key) => toFullKey("jobs", key)));
  intercept(t, "send", async (proceed, items) => {
    if (!isClaim(items) || !refused.delete(items[0]!.key)) return proceed();
    return db
      .bucket("jobs")
      .delete(items[0]!.key.endsWith("lost") ? "lost" : "refused")
      .then(proceed);
  });
  work(held);
  assert.equal((await values(100)).length, 1);
  await store("once", 1);
  await enqueue("refused", {}, "refused");
  assert.deepEqual((await values(100)).slice(1), ["once"]);
  returns[1]!();
  await values(100);
  assert.equal(started.length, 2);
  returns[0]!();
  assert.deepEqual((await values(100)).toSorted(), ["b", "c", "once"]);
});

// Values that a worker cannot decode

test("rule Q12: the time of an undecodable job counts from its first rejection", async () => {
  const { enqueue, work, values, list } = await start();
  await enqueue("new");
  const stop = new AbortController();
  const first = work(undefined, { undecodableMs: 2_000, signal: stop.signal }, OLD_CODEC);
  await values(1_000);
  stop.abort();
  const second = work(undefined, { undecodableMs: 2_000, onFinalFailure: () => {} }, OLD_CODEC);
  second.backend.clock.offsetMs = HOUR_MS;
  await values(900);
  assert.deepEqual([first.failures, second.failures], [["undecodable"], []]);
  await values(200);
  const letters = (await list("dead")).map(({ key, failures }) => [key, failures]);
  assert.deepEqual([second.failures, letters], [["dead-letter"], [[KEY, 1]]]);
  assert.ok(second.backend.indexQueries < 100);
});

test("rule Q12: a worker looks at a rejected job again, whose value a merge has replaced", async () => {
  const { enqueue, work, values } = await start();
  const errors: unknown[] = [];
  const onError = ({ error, key }: JobFailure) => errors.push((error as GrammeError).code, key);
  const { backend } = work(undefined, { onError }, OLD_CODEC);
  for (const key of ["a", "b"]) await enqueue("new", {}, key).then(() => values(1_000));
  await enqueue("old", {}, "a");
  assert.deepEqual(await values(28_200), ["old"]);
  assert.deepEqual(errors, ["CODEC_FAILED", "a", "CODEC_FAILED", "b"]);
  assert.ok(backend.indexQueries < 400);
});

test("rule Q12: a value that is merged just before the dead letter runs", async (t) => {
  const { queue, enqueue, work, values, list } = await start();
  await enqueue("new");
  intercept(t, "step", async (proceed, { others }) => {
    if (others?.length === 1) await queue.enqueue(KEY, "old");
    return proceed();
  });
  work(undefined, { undecodableMs: 0 }, OLD_CODEC);
  assert.deepEqual([await values(200), await list("dead")], [["old"], []]);
});

for (const hasRefund of [true, false]) {
  test(`rule Q11: an undecodable job that has run waits only for a refund: ${hasRefund}`, async () => {
    const { db, finish, work, values, list } = await start();
    await finish(storeJobs(db, "jobs", [[KEY, { isStarted: true, failures: 2, value: "new" }]]));
    const onFinalFailure = hasRefund ? () => {} : undefined;
    const worker = work(undefined, { undecodableMs: 0, onFinalFailure }, OLD_CODEC);
    await values(100);
    assert.deepEqual(worker.failures, [hasRefund ? "undecodable" : "dead-letter"]);
    assert.deepEqual(
      (await list("dead")).map(({ failures }) => failures),
      hasRefund ? [] : [3],
    );
  });
}

test("a job becomes a dead letter at once only if its codec fails permanently", async () => {
  const { enqueue, work, values, list } = await start();
  const decode = (bytes: Uint8Array): never => {
    const value = OLD_CODEC.decode(bytes);
    if (value === "foreign") throw Object.assign(new Error(value), { permanent: true });
    throw new JobError("outer", { permanent: value === "permanent", cause: new Error("inner") });
  };
  for (const key of ["permanent", "temporary", "foreign"]) await enqueue(key, {}, key);
  work(undefined, {}, { ...OLD_CODEC, decode });
  await values(100);
  assert.deepEqual(
    (await list("dead")).map(({ key, error }) => [key, error]),
    [["permanent", "inner"]],
  );
});

// Jobs with a time

for (const limit of [undefined, 1]) {
  test(`delayed jobs start at their times, with the limit ${limit}`, async () => {
    const { time, enqueue, work, values } = await start(limit);
    const lateMs: number[] = [];
    work(({ value }) => lateMs.push(time.wallMs() - Number(value)));
    await values(100);
    for (const delayMs of [HOUR_MS, 900, 300]) {
      const at = time.wallMs() + delayMs;
      await enqueue(`${at}`, { at }, [delayMs, "job"]);
    }
    await values(1_000);
    assert.deepEqual(
      lateMs.map((ms) => ms >= 0 && ms < 60),
      [true, true],
    );
  });
}

for (const [state, delayMs] of [
  ["ready", 0],
  ["delayed", 50],
] as const) {
  test(`an outdated listing of ${state} jobs starts no retry early, and no job twice`, async (t) => {
    const { enqueue, work, values } = await start();
    await enqueue("retried", { delayMs }, "retried");
    await enqueue("running", { delayMs }, "running");
    keepListed(t, state);
    const handler = ({ value }: Job<string>) => (value === "running" ? never() : assert.fail());
    const workers = [work(handler), work(handler)];
    assert.deepEqual((await values(400)).toSorted(), ["retried", "running"]);
    assert.deepEqual(
      workers.flatMap(({ failures }) => failures),
      ["retry"],
    );
  });
}

test("an outdated listing of delayed jobs does not move an expired lease without a failure", async (t) => {
  const { time, db, finish, enqueue, work, values, started } = await start();
  await enqueue("job", { delayMs: 1 });
  keepListed(t, "delayed");
  const expired = { state: "running", claim: "c", isStarted: true, at: time.wallMs() } as const;
  let isDue = true;
  intercept(t, "read", async (proceed) => {
    if (isDue) await ((isDue = false), storeJobs(db, "jobs", [[KEY, expired]]));
    return proceed();
  });
  work(undefined, { backoffMs: HOUR_MS });
  await finish(values(200));
  assert.equal(started.length, 0);
});

test("a backlog of due jobs becomes ready although the worker is full", async () => {
  const { time, db, queue, finish, enqueue, work, values } = await start();
  work(never, { concurrency: 1 });
  await enqueue("running", {}, "running").then(() => values(700));
  const at = time.wallMs() + 200;
  await finish(
    db.transaction((tx) => {
      for (const job of numbers(20)) tx.in(queue).enqueue(["a", job], "due", { at });
      tx.in(queue).enqueue(["a", "later"], "later", { delayMs: HOUR_MS });
    }),
  );
  await values(400);
  const { counts } = await finish(queue.stats());
  assert.deepEqual([counts.ready, counts.delayed], [20, 1]);
});

test("a backlog of large jobs is moved completely, and delays no other tenant", async (t) => {
  const { time, db, queue, finish, work, values } = await start();
  const at = time.wallMs() + 100;
  const sizes = { a: 22, b: 1, c: 3 };
  await finish(
    db.transaction((tx) => {
      for (const [tenant, size] of Object.entries(sizes)) {
        for (const job of numbers(size)) tx.in(queue).enqueue([tenant, job], tenant, { at });
      }
    }),
  );
  const read = Reflect.get(JobStore.prototype, "read");
  t.mock.method(JobStore.prototype, "read", function (this: JobStore, key: typeof FULL_KEY) {
    return read.call(this, key).finally(() => (this.largestBytes = 2 * 2 ** 20));
  });
  intercept(t, "list", async (proceed, state) =>
    state === "ready" ? { listed: [], hasMore: false } : proceed(),
  );
  const moved: unknown[] = [];
  intercept(t, "step", (proceed, { key }) => (moved.push(key), proceed()));
  const { backend } = work();
  await values(400);
  assert.ok(backend.indexQueries < 200);
  const placeOf = (key: UserKey): number => moved.indexOf(toFullKey("jobs", key));
  assert.deepEqual(
    [moved.length, placeOf(["c", 2]) < 18, placeOf(["b", 0]) < 20],
    [26, true, true],
  );
});

test("a due job is moved behind more than a page of outdated ones with its time", async (t) => {
  const { db, finish, work, values } = await start();
  const keys = numbers(18).map((at) => ["a", at]);
  await finish(enqueueAll(db, keys, { delayMs: 1 }));
  outdate(t, keys.slice(0, -1));
  const { backend } = work();
  assert.deepEqual([await values(300), backend.indexQueries < 150], [["a,17"], true]);
});

test("a job is due in the very millisecond of its time, and not before", async (t) => {
  const { time, enqueue, work, values } = await start();
  const at = time.wallMs() + 100;
  await enqueue("due", { at }, "due");
  await enqueue("early", { at: at + 1 }, "early");
  t.mock.getter(JobStore.prototype, "reachedMs", () => at);
  work();
  assert.deepEqual(await values(50), ["due"]);
});

test("an expired lease counts as a failure and an expiry, after the handler is aborted", async (t) => {
  const { enqueue, work, values, started } = await start();
  const { backend } = work(never, { leaseMs: 1_000 });
  await enqueue("job").then(() => values(50));
  backend.cut = CUT;
  const counts: unknown[] = [];
  intercept(t, "step", (proceed, { change }) => {
    if (change?.state === "delayed") counts.push(change.failures, change.expiries);
    return proceed();
  });
  const { failures } = work(() => counts.push(started[0]!.signal.aborted), { backoffMs: 0 });
  assert.equal((await values(900)).length, 1);
  await values(200);
  assert.deepEqual([counts, started[1]!.attempt, failures], [[1, 1, true], 2, ["retry"]]);
});

test("an expiry adds to the earlier failures and expiries of its job", async (t) => {
  const { db, finish, work, values, started } = await start();
  const expired = { state: "running", claim: "c", isStarted: true, at: 1 } as const;
  await finish(storeJobs(db, "jobs", [[KEY, { ...expired, failures: 3, expiries: 1 }]]));
  const expiries: unknown[] = [];
  intercept(t, "step", (proceed, { change }) => (expiries.push(change?.expiries), proceed()));
  work(() => assert.fail(), { backoffMs: 0 });
  await values(300);
  // The default is five retries.
  assert.deepEqual([expiries[0], started.map(({ attempt }) => attempt)], [2, [5, 6]]);
});

test("rule Q3: a job is not made ready in place of the due one that it has replaced", async (t) => {
  const { queue, enqueue, work, values } = await start();
  await enqueue("due", { delayMs: 1 });
  const replace = () => queue.enqueue(KEY, "later", { delayMs: HOUR_MS });
  beforeStep(t, '"ready"', () => queue.cancel(KEY).then(replace));
  work();
  assert.deepEqual(await values(200), []);
});

test("a schedule that is removed after a worker has read it enqueues nothing", async (t) => {
  const { queue, finish, work, values, keys } = await start();
  await finish(queue.schedule("tick", "* * * * * *", "value"));
  intercept(t, "read", (proceed) => proceed().finally(() => queue.unschedule("tick")));
  work();
  assert.deepEqual([await values(1_200), await keys()], [[], []]);
});

test("rule Q5: a renewal between the read of a lease and its expiry keeps the job", async (t) => {
  const { time, db, finish, work, values, list } = await start();
  const running = { state: "running", claim: "c", isStarted: true, at: time.wallMs() } as const;
  await finish(storeJobs(db, "jobs", [[KEY, running]]));
  beforeStep(t, '"delayed"', () => storeJobs(db, "jobs", [[KEY, { at: running.at + HOUR_MS }]]));
  const { failures } = work(undefined, { backoffMs: 0 });
  assert.deepEqual([await values(200), failures, (await list("running")).length], [[], [], 1]);
});

test("a schedule has one job for all missed times, and then one for each time", async () => {
  const { time, queue, finish, work, values, started } = await start();
  const first = Math.floor(time.wallMs() / 1_000) * 1_000 + 1_000;
  await finish(queue.schedule("tick", "* * * * * *", "value"));
  await values(3_500);
  for (const _ of [1, 2]) work();
  await values(1_700);
  assert.deepEqual(
    started.map(({ key, value }) => [key, value]),
    [0, 3_000, 4_000].map((ms) => [["tick", first + ms], "value"]),
  );
});

test("a schedule keeps its time zone, and is removed after its last time", async () => {
  const { queue, finish, work, values, keys } = await start(1);
  // A simulation starts on 14 November 2023, at 22:13:20 UTC.
  const timeZone = "Europe/Paris";
  work();
  await finish(queue.schedule("twice", "22,23 13 23 14 11 * 2023", "value", { timeZone }));
  assert.deepEqual([await values(2_500), await keys()], [["value", "value"], []]);
});

test("a worker that never becomes idle starts a delayed job on time", async () => {
  const { time, queue, enqueue, work, values } = await start();
  const handler = ({ value, key }: Job<string>) =>
    value === "busy" && queue.enqueue(key, value).then(() => sleep(50, time));
  for (const key of ["a", "b"]) await enqueue("busy", {}, key);
  work(handler, { concurrency: 1 });
  await values(100);
  await enqueue("delayed", { delayMs: 100 });
  assert.ok((await values(400)).includes("delayed"));
});

// The end of a worker

test("a stopped worker ends its running job, takes no other, and leaves no timer", async () => {
  const { time, queue, finish, enqueue, values, keys } = await start();
  const [stop, events] = [new AbortController(), [] as unknown[]];
  await enqueue("first");
  const handler = async ({ value, signal }: Job<string>) => {
    await sleep(100, time);
    stop.abort();
    await queue.enqueue("other", "second");
    await sleep(100, time);
    events.push(value, signal.aborted);
  };
  const startedAt = time.now();
  await finish(queue.work(handler, { signal: stop.signal }));
  assert.deepEqual([events, time.now() - startedAt < 300], [["first", false], true]);
  await finish(queue.work(handler, { signal: stop.signal }));
  await values(5_500);
  assert.deepEqual([events.length, time.isIdle, await keys()], [2, true, ["other"]]);
});

test("a worker that is stopped during a listing claims nothing", async (t) => {
  const { enqueue, work, values } = await start();
  const stop = new AbortController();
  await enqueue("job");
  intercept(t, "list", (proceed) => proceed().finally(() => stop.abort()));
  work(undefined, { signal: stop.signal });
  assert.deepEqual(await values(100), []);
});

test("a stopped worker waits for a late claim, and for its job", async (t) => {
  const { time, queue, finish, enqueue, keys } = await start();
  const stop = new AbortController();
  await enqueue("job");
  beforeStep(t, '"running"', () => (stop.abort(), sleep(1_500, time)));
  await finish(queue.work(() => sleep(100, time), { signal: stop.signal }));
  assert.deepEqual(await keys(), []);
});

for (const moment of ["handler", "claim", "completion"]) {
  test(`a store that closes during a ${moment} gives the job back without a failure`, async (t) => {
    const { time, queue, finish, enqueue, work, values, started } = await start();
    await enqueue("job");
    if (moment === "claim") beforeStep(t, '"running"', () => sleep(200, time));
    const { db, failures } = work((job) =>
      moment === "completion" ? void job.complete(never) : never(),
    );
    await values(100);
    const closedAt = time.now();
    await finish(db.close());
    assert.deepEqual(started.map(reasonOf), moment === "claim" ? [] : ["CLOSED"]);
    const { state, at, failures: count } = (await finish(queue.get(KEY)))!;
    assert.deepEqual([state, count, failures], ["ready", 0, []]);
    assert.ok(time.now() - closedAt < 200 && Math.abs(at - time.wallMs()) < 100);
  });
}

test("rule Q3: a closing store does not give back a job that has another claim", async () => {
  const { db, queue, finish, enqueue, work, values } = await start();
  const worker = work(never);
  await enqueue("job").then(() => values(50));
  await finish(storeJobs(db, "jobs", [[KEY, { claim: "another" }]]));
  await finish(worker.db.close());
  assert.equal((await finish(queue.get(KEY)))?.state, "running");
});

test("a closing store repeats no write, and waits only drainMs for one", async (t) => {
  const { time, finish, enqueue, work, values } = await start();
  for (const key of [KEY, "stuck"]) await enqueue("job", {}, key);
  const { db, failures } = work(never);
  await values(100);
  intercept(t, "step", (_, { key }) => (key === FULL_KEY ? Promise.reject(OUTAGE) : never()));
  const closedAt = time.now();
  await finish(db.close());
  assert.deepEqual(
    [Math.round(time.now() - closedAt), failures],
    [5_000, ["outage", "lease-lost"]],
  );
});

for (const method of ["list", "read"] as const) {
  test(`a worker fails with an error of ${method} that is no outage`, async (t) => {
    const { queue, finish, enqueue } = await start();
    await enqueue("job");
    intercept(t, method, () => Promise.reject(FATAL));
    await assert.rejects(finish(queue.work(() => {}, { onError: () => {} })), FATAL);
  });

  test(`a worker ends without an error if ${method} fails while its store closes`, async (t) => {
    const { time, db, queue, finish, enqueue, values } = await start();
    await enqueue("job");
    intercept(t, method, () => sleep(200, time).then(() => Promise.reject(FATAL)));
    const ended = codeOf(queue.work(() => {}));
    await values(100);
    await finish(db.close());
    assert.equal(await finish(ended), undefined);
  });

  test(`a worker reports an outage of ${method} once a second, and then goes on`, async (t) => {
    const { time, enqueue, work, values } = await start();
    await enqueue("job");
    const endsAt = time.now() + 1_500;
    intercept(t, method, (proceed, ...[subject]: unknown[]) => {
      const fails = time.now() < endsAt && (subject === "ready" || subject === FULL_KEY);
      return fails ? Promise.reject(OUTAGE) : proceed();
    });
    const { failures } = work(undefined, { concurrency: 1 });
    assert.deepEqual([await values(2_200), failures], [["job"], ["outage", "outage"]]);
  });
}

test("a worker fails with the first error of onError, and refuses a missing handler", async () => {
  const { queue, finish, enqueue } = await start();
  for (const key of ["a", "b"]) await enqueue("job", {}, key);
  let calls = 0;
  const onError = () => Promise.reject(new Error(`call ${++calls}`));
  await assert.rejects(finish(queue.work(() => assert.fail(), { onError })), /call 1/);
  await assert.rejects(finish(queue.work(undefined as never)), { code: "INVALID_ARGUMENT" });
});

test("a worker that states another tenant limit fails before it runs a job", async () => {
  const { db, finish, enqueue } = await start();
  await enqueue("job");
  const [ordered, stop] = [db.queue("jobs", undefined, { ordered: true }), new AbortController()];
  const ended = ordered.work(() => stop.abort(), { signal: stop.signal });
  assert.equal(await finish(codeOf(ended)), "KIND_MISMATCH");
});

// Partitions that are unavailable

for (const error of [
  new GrammeError("DAMAGED", "no intact copy"),
  new RangeError("a bad record"),
]) {
  test(`a worker reports a job that fails with ${error.name}, and runs the next one`, async (t) => {
    const { enqueue, work, values } = await start();
    for (const key of [KEY, ["ada", "next"]]) await enqueue(key[1]!, {}, key);
    intercept(t, "read", (proceed, key) => (key === FULL_KEY ? Promise.reject(error) : proceed()));
    const failures: JobFailure[] = [];
    work(undefined, { concurrency: 1, onError: (failure) => failures.push(failure) });
    assert.deepEqual(await values(200), ["next"]);
    assert.deepEqual(failures[0], { type: "outage", error, key: KEY });
  });
}

for (const delayMs of [0, 1]) {
  test(`a partition that hangs takes no further places, with a delay of ${delayMs} ms`, async (t) => {
    const { enqueue, work, values } = await start();
    await enqueue("stuck", { delayMs });
    const healed = Promise.withResolvers<void>();
    let waiting = 0;
    const tenant = toFullKey("jobs", ["ada"]);
    intercept(t, "read", (proceed, key) =>
      key.startsWith(tenant) ? (waiting++, healed.promise.then(proceed)) : proceed(),
    );
    work(never);
    await values(1_100);
    await enqueue("stuck", { delayMs }, ["ada", "other"]);
    await enqueue("free", { delayMs }, ["bob", "other"]);
    assert.deepEqual([await values(200), waiting], [["free"], 2]);
    healed.resolve();
    assert.deepEqual(await values(200), ["free", "stuck", "stuck"]);
  });
}

test("a worker takes a job again whose late claim has failed", async (t) => {
  const { time, enqueue, work, values } = await start();
  await enqueue("job");
  beforeStep(t, '"running"', () =>
    sleep(1_500, time).then(() => Promise.reject(new Error("lost"))),
  );
  work();
  assert.deepEqual(await values(1_700), ["job"]);
});

for (const hasTenants of [true, false]) {
  test(`a worker skips a partition until its index has a quorum, with tenants: ${hasTenants}`, async (t) => {
    const { sim, queue, finish, enqueue, work, values } = await start();
    const partitionOf = (key: UserKey) => sim.layout.partitioner.of(toFullKey("jobs", key));
    const all = numbers(600).map((at): UserKey => (hasTenants ? [at] : `${at}`));
    const stuck = all.filter((key) => partitionOf(key) === 0).slice(0, 18);
    await finish(Promise.all(stuck.map((key) => queue.enqueue(key, "stuck"))));
    await enqueue(
      "free",
      {},
      all.find((key) => partitionOf(key) !== 0),
    );
    const healed = Promise.withResolvers<void>();
    let [isHealed, waiting] = [false, 0];
    const limits: number[] = [];
    intercept(t, "list", async (proceed, state, { limit, mayBePartial }) => {
      if (state !== "ready") return proceed();
      if (mayBePartial === true) limits.push(limit);
      else await (waiting++, healed.promise);
      const page = await proceed();
      return isHealed ? page : { ...page, lacks: (partition: number) => partition === 0 };
    });
    work(({ value }) => value === "stuck" && never(), { concurrency: 1 });
    assert.deepEqual([await values(200), waiting], [["free"], 1]);
    assert.deepEqual(new Set(limits), new Set(hasTenants ? [17] : [17, INDEX_PAGE_MAX]));
    isHealed = true;
    healed.resolve();
    assert.deepEqual(await values(100), ["free", "stuck"]);
  });
}

// Idle workers

test("an idle worker queries nothing, and claims a new job at once and without a read", async (t) => {
  const { enqueue, work, values } = await start();
  const { backend } = work();
  await enqueue("first").then(() => values(3_000));
  const queries = backend.indexQueries;
  const copy = t.mock.method(backend, "copy");
  await values(6_000);
  assert.deepEqual([backend.indexQueries, copy.mock.callCount() < 30], [queries, true]);
  const read = t.mock.method(JobStore.prototype, "read");
  await enqueue("second");
  assert.deepEqual([await values(30), read.mock.callCount()], [["first", "second"], 0]);
});

test("a worker reads a job that has been replaced since its signal", async (t) => {
  const { queue, enqueue, work, values } = await start();
  work();
  await values(100);
  beforeStep(t, '"running"', () => queue.cancel(KEY).then(() => queue.enqueue(KEY, "second")));
  await enqueue("first");
  assert.deepEqual(await values(100), ["second"]);
});

for (const response of [undefined, { kind: "journal-response", isKept: false }]) {
  test(`a worker polls once a second if journals respond with ${JSON.stringify(response)}`, async (t) => {
    const { enqueue, work, values } = await start();
    const { backend } = work();
    const copy = backend.copy.bind(backend);
    const withoutJournals: typeof copy = async (node, request, timeoutMs) => {
      if (request.kind !== "journal-request") return copy(node, request, timeoutMs);
      if (response === undefined) throw FATAL;
      return { ...response, time: 1, hasMore: false, entries: new Uint8Array() } as never;
    };
    t.mock.method(backend, "copy", withoutJournals);
    await values(1_500);
    await enqueue("job");
    assert.deepEqual([await values(1_000), backend.indexQueries < 300], [["job"], true]);
  });
}

test("an idle worker still gets signals after the layout has changed", async () => {
  const { sim, enqueue, work, values } = await start();
  work();
  await values(100);
  sim.changeBucket("other", { ttlMs: HOUR_MS }, "n1");
  await values(6_000);
  await enqueue("job");
  assert.deepEqual(await values(50), ["job"]);
});

test("a signal comes once, from the current members of its queue, and ends with its worker", async () => {
  const { time } = await start();
  const [stop, asked] = [new AbortController(), [] as string[]];
  let [epoch, hasMore, signals] = [1, false, 0];
  const partitioner = { groupPartitionOf: () => 0 };
  const rows = {
    layout: () => ({ epoch, partitioner, nodes: [{ id: "other" }], owners: () => [`n${epoch}`] }),
    copy: async (member: string) => {
      asked.push(member);
      await sleep(100, time);
      return {
        kind: "journal-response",
        isKept: true,
        hasMore,
        time: 1,
        entries: new Uint8Array(),
      };
    },
  };
  const jobs = { rows, clock: time, access: { name: "jobs" } } as unknown as JobStore;
  const signal = new QueueSignal(jobs, stop.signal, () => signals++);
  const after = async (action: () => unknown) => {
    action();
    await time.run(230);
    return [asked.splice(0), signals];
  };
  // The first response only tells the member's time, before which anything may have changed.
  assert.deepEqual(await after(() => signal.request()), [["n1"], 1]);
  assert.deepEqual(await after(() => signal.request()), [["n1", "n1", "n1"], 1]);
  assert.deepEqual(await after(() => epoch++), [["n2"], 2]);
  assert.deepEqual(await after(() => ((hasMore = true), signal.request())), [["n2"], 3]);
  assert.deepEqual(await after(() => ((hasMore = false), signal.request(), stop.abort())), [
    ["n2"],
    3,
  ]);
});
