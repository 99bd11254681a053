/** The rules that keep the promise of a queue. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JobError } from "#src/client/api/queues/job-error.ts";
import { AT_ONCE, type JobQuery, JobStore, type Listed } from "#src/client/api/queues/job-store.ts";
import type { Job } from "#src/client/api/queues/queue-contract.ts";
import { sleep } from "#src/client/request/clock.ts";
import { text } from "#src/client/request/codec.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { toFullKey } from "#src/client/request/user-key.ts";
import type { JobState } from "#src/core/commands/job-record.ts";
import { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import type { AtomicItem } from "#src/core/protocol/atomic-batch.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { addItems, enqueueLengthAt, putItem } from "#src/core/protocol/enqueue-items.ts";
import {
  beforeStep,
  CUT,
  HOUR_MS,
  KEY,
  LEASE_MS,
  never,
  OLD_CODEC,
  start,
} from "../../support/scenarios/simulated-queue.ts";

for (const limit of [undefined, 1, 2]) {
  const withLimit = `with the tenant limit ${limit}`;

  test(`rule Q1: enqueues behind a running job have one later run, ${withLimit}`, async () => {
    const { db, queue, finish, enqueue, work, values, held, returns, started, keys } =
      await start(limit);
    for (let worker = 0; worker < 2; worker++) work(held);
    await enqueue("first");
    await values();
    await enqueue("second");
    await finish(db.transaction((tx) => tx.in(queue).enqueue(KEY, "third")));
    assert.deepEqual(await values(), ["first"]);
    returns[0]!();
    assert.deepEqual(await values(), ["first", "third"]);
    assert.deepEqual([started[0]!.id === started[1]!.id, started[1]!.attempt], [false, 1]);
    returns[1]!();
    assert.deepEqual([await values(), await keys()], [["first", "third"], []]);
  });

  test(`rule Q1: a retry keeps its value and its ID after an enqueue, ${withLimit}`, async () => {
    const { enqueue, work, values, started } = await start(limit);
    work(({ value, attempt }) => assert.ok(value !== "first" || attempt > 1));
    await enqueue("first");
    await values();
    await enqueue("second");
    assert.deepEqual(await values(2_000), ["first", "first", "second"]);
    assert.equal(started[0]!.id, started[1]!.id);
  });

  test(`rule Q2: a merged job has the later value and the earlier time, ${withLimit}`, async () => {
    const { enqueue, work, values } = await start(limit);
    const delays = [
      [0, HOUR_MS],
      [HOUR_MS, 0],
      [2_000, HOUR_MS],
      [HOUR_MS, 2_000],
      [0, 0],
    ];
    for (const [at, [earlier, later]] of delays.entries()) {
      await enqueue("replaced", { delayMs: earlier }, [at, "key"]);
      await enqueue(`${at}`, { delayMs: later }, [at, "key"]);
    }
    work();
    assert.deepEqual((await values()).toSorted(), ["0", "1", "4"]);
    assert.deepEqual((await values(2_000)).toSorted(), ["0", "1", "2", "3", "4"]);
  });

  test(`rule Q4: the successor runs after a dead letter, and at its own time, ${withLimit}`, async () => {
    const { enqueue, work, values, held, returns, list } = await start(limit);
    work(async ({ value }) => value === "first" && assert.fail(await held().then(() => "no")), {
      retries: 0,
    });
    await enqueue("first");
    await values();
    await enqueue("second", { delayMs: 2_000 });
    returns[0]!();
    assert.deepEqual(await values(), ["first"]);
    assert.deepEqual(await values(2_000), ["first", "second"]);
    assert.deepEqual(
      (await list("dead")).map(({ key, value }) => [key, value]),
      [[KEY, "first"]],
    );
  });

  test(`rule Q6: a cancel aborts the handler within a second, before the next run, ${withLimit}`, async () => {
    const { queue, finish, enqueue, work, values, started, until, keys } = await start(limit);
    const wasAborted: boolean[] = [];
    const handler = ({ value }: Job<string>) => {
      wasAborted.push(started[0]!.signal.aborted);
      return value === "first" && never();
    };
    for (let worker = 0; worker < 2; worker++) work(handler);
    await enqueue("first");
    await values(2_100);
    await enqueue("canceled too");
    assert.deepEqual(
      [await finish(queue.cancel(KEY)), await finish(queue.cancel(KEY))],
      [true, false],
    );
    await enqueue("second");
    assert.equal((await finish(queue.get(KEY)))?.value, "second");
    await until(900, () => started[0]!.signal.aborted);
    assert.deepEqual(
      [await values(), wasAborted, await keys()],
      [["first", "second"], [false, true], []],
    );
  });
}

test("rule Q2: a worker runs the value that was merged after it had read the job", async (t) => {
  const { queue, enqueue, work, values } = await start();
  await enqueue("first");
  beforeStep(t, '"running"', () => queue.enqueue(KEY, "second"));
  work();
  assert.deepEqual(await values(), ["second"]);
});

test("rule Q2: a merged job keeps its place in an ordered queue", async () => {
  const { enqueue, work, values } = await start(1);
  await enqueue("replaced", {}, ["a", 1]);
  await enqueue("second", {}, ["a", 2]);
  await enqueue("first", {}, ["a", 1]);
  work();
  assert.deepEqual(await values(), ["first", "second"]);
});

test("rule Q2: a delayed job whose time has come keeps its place in a merge", async () => {
  const { enqueue, work, values } = await start(1);
  await enqueue("replaced", { delayMs: 100 }, ["a", 1]);
  await enqueue("second", {}, ["a", 2]);
  await values();
  await enqueue("first", {}, ["a", 1]);
  work();
  assert.deepEqual(await values(), ["first", "second"]);
});

test("a dead letter is listed once, although a replica still has the one before it", async (t) => {
  const { enqueue, work, values, list } = await start();
  work(() => assert.fail("failed"), { retries: 0 });
  const listPage = Reflect.get(JobStore.prototype, "list");
  const positions: Listed[] = [];
  async function withOutdated(this: JobStore, state: JobState, query: JobQuery) {
    const page = await listPage.call(this, state, query);
    if (state !== "dead") return page;
    positions.push(...page.listed);
    return { ...page, listed: positions };
  }
  t.mock.method(JobStore.prototype, "list", withOutdated);
  for (const value of ["first", "second"]) {
    await enqueue(value);
    await values();
    assert.deepEqual(
      (await list("dead")).map((letter) => letter.value),
      [value],
    );
  }
});

test("a key that is enqueued all the time still runs, and its completions have no conflict", async () => {
  const { time, db, queue, finish, work, values, started } = await start();
  let callbacks = 0;
  const { failures } = work((job) => job.complete(() => (callbacks++, sleep(20, time))));
  const produce = async (): Promise<void> => {
    for (let at = 0; at < 100; at++) {
      await db.transaction((tx) => tx.in(queue).enqueue(KEY, `${at}`), { retries: 0 });
    }
  };
  await finish(Promise.all([produce(), produce(), produce()]));
  assert.ok(started.length > 2, `only ${started.length} runs`);
  assert.deepEqual([(await values()).at(-1), callbacks, failures], ["99", started.length, []]);
});

test("rule Q3: a worker does not claim a job that has replaced the one that it read", async (t) => {
  const { queue, enqueue, work, values } = await start();
  await enqueue("first");
  beforeStep(t, '"running"', () => queue.cancel(KEY).then(() => queue.enqueue(KEY, "second")));
  work();
  assert.deepEqual(await values(), ["second"]);
});

test("rule Q3: a job that was canceled a moment ago cannot complete", async () => {
  const { db, queue, finish, enqueue, work, values } = await start();
  const worker = work(async (job) => {
    await queue.cancel(KEY);
    await job.complete((tx) => tx.in(worker.db.bucket("data")).put("written", 1));
  });
  await enqueue("first");
  assert.deepEqual([await values(), worker.failures], [["first"], ["lease-lost"]]);
  assert.equal(await finish(db.bucket("data").get("written")), undefined);
});

test("rule Q3: a job that waits for its retry has no claim, so a cancel removes it at once", async () => {
  const { queue, finish, enqueue, work, values, keys } = await start();
  work(() => assert.fail(), { backoffMs: HOUR_MS });
  await enqueue("first");
  await values();
  await finish(queue.cancel(KEY));
  assert.deepEqual(await keys(), []);
});

test("rule Q5: a renewal that arrives late does not shorten the lease", async (t) => {
  const { queue, finish, enqueue, work, values } = await start();
  const send = t.mock.method(JobStore.prototype, "send");
  work(never);
  await enqueue("first");
  await values(LEASE_MS / 3 + 500);
  const renewal = send.mock.calls.at(-1)!;
  await values(LEASE_MS / 3);
  const before = (await finish(queue.get(KEY)))!.at;
  await finish((renewal.this as JobStore).send(...renewal.arguments));
  assert.equal((await finish(queue.get(KEY)))!.at, before);
});

test("rule Q5: a lease does not expire if it was renewed after a worker had read it", async (t) => {
  const { time, enqueue, work, values } = await start();
  const send = t.mock.method(JobStore.prototype, "send");
  const first = work(never, { leaseMs: 3_000 });
  await enqueue("first");
  await values();
  const claim = send.mock.calls.at(-1)!;
  send.mock.restore();
  first.backend.cut = CUT;
  const jobs = claim.this as JobStore;
  const { key } = claim.arguments[0][0]!;
  beforeStep(t, '"delayed"', () => {
    first.backend.cut = undefined;
    return jobs.step({ key, expected: {}, change: { at: time.wallMs() + HOUR_MS } });
  });
  const { failures } = work();
  assert.deepEqual([await values(6_000), failures], [["first"], []]);
});

test("rule Q6: a canceled job whose worker is cut off keeps its key until the lease ends", async () => {
  const { queue, finish, enqueue, work, values } = await start();
  const { backend } = work(never, { leaseMs: 5_000 });
  await enqueue("first");
  await values();
  backend.cut = CUT;
  work();
  await finish(queue.cancel(KEY));
  await enqueue("second");
  assert.deepEqual(await values(4_000), ["first"]);
  assert.deepEqual(await values(1_000), ["first", "second"]);
});

test("rule Q7: a tenant runs as many jobs as its limit allows, across all workers", async () => {
  const { enqueue, work, values, held, returns } = await start(3);
  await enqueue("delayed", { delayMs: HOUR_MS }, ["a", "delayed"]);
  await enqueue("retried", {}, ["a", "retried"]);
  const handler = ({ value }: Job<string>) => (value === "retried" ? assert.fail() : held());
  for (let worker = 0; worker < 3; worker++) work(handler, { backoffMs: HOUR_MS });
  await values();
  for (let at = 0; at < 6; at++) await enqueue("a", {}, ["a", at]);
  await enqueue("b", {}, ["b", 0]);
  const count = async (): Promise<number> => (await values()).filter((each) => each === "a").length;
  assert.deepEqual([await count(), (await values()).includes("b")], [3, true]);
  returns[(await values()).indexOf("a")]!();
  assert.equal(await count(), 4);
});

test("rule Q7: the successor of an ordered job keeps the place of its enqueue", async () => {
  const { enqueue, work, values, held, returns } = await start(1);
  work(({ value }) => value === "first" && held());
  await enqueue("first");
  await values();
  await enqueue("second", {}, ["ada", "other"]);
  await enqueue("third");
  await enqueue("fourth", {}, ["ada", "last"]);
  await values();
  returns[0]!();
  assert.deepEqual(await values(), ["first", "second", "third", "fourth"]);
});

test("rule Q7: the job of a producer that does not know of the limit waits for its turn", async (t) => {
  const { enqueue, work, values, held, returns } = await start(1);
  const unaware = t.mock.method(JobStore.prototype, "needsList", () => false);
  for (const at of [1, 2]) await enqueue("job", {}, ["a", at]);
  unaware.mock.restore();
  work(held);
  assert.deepEqual(await values(), ["job"]);
  returns[0]!();
  assert.deepEqual(await values(), ["job", "job"]);
});

test("rule Q8: a job that is added while a worker removes the trigger still runs", async (t) => {
  const { queue, enqueue, work, values } = await start(1);
  const write = Reflect.get(JobStore.prototype, "write");
  let isDue = true;
  async function delayed(this: JobStore, ...[trigger, items]: Parameters<typeof write>) {
    if (isDue && items[0]!.operation === "mutate" && items[0]!.body.command.effect === "remove") {
      isDue = false;
      await queue.enqueue(["ada", 2], "second");
    }
    return write.call(this, trigger, items);
  }
  t.mock.method(JobStore.prototype, "write", delayed);
  work();
  await enqueue("first");
  assert.deepEqual(await values(), ["first", "second"]);
});

test("rule Q8: a tenant goes on after more canceled jobs than a worker reads at once", async () => {
  const { db, queue, finish, enqueue, work, values, held } = await start(2);
  const numbers = [...Array(140).keys()];
  const first = work(held, { concurrency: 64 });
  for (const at of numbers) {
    await enqueue(`${at}`, {}, ["a", at]);
    if (at < 2) await values();
  }
  await values();
  const canceled = numbers.slice(1, -1);
  await finish(db.transaction((tx) => canceled.forEach((at) => tx.in(queue).cancel(["a", at]))));
  assert.deepEqual([await values(1_500), first.failures], [["0", "1", "139"], ["lease-lost"]]);
});

test("rule Q9: a bucket with the name of a queue cannot replace or swallow a job", async () => {
  const { db, finish, enqueue, work, values } = await start();
  const [bucket, other] = [db.bucket("jobs"), db.bucket("data")];
  await enqueue("job");
  const writes = [
    () => bucket.put(KEY, "record"),
    () => bucket.put("free", "record"),
    () => bucket.counter("free").add(),
    () => bucket.touch(KEY, 1),
    () => bucket.update(KEY, () => "record"),
    () => db.transaction((tx) => (tx.in(other).put("k", 1), tx.in(bucket).put(KEY, "record"))),
  ];
  for (const write of writes) await assert.rejects(finish<unknown>(write()), /is a queue/);
  work();
  assert.deepEqual([await values(), await finish(other.get("k"))], [["job"], undefined]);
});

test("rule Q9: a queue cannot have a setting that would lose its jobs", () => {
  const catalogue = new Catalogue([["jobs", { indexes: QUEUE_INDEXES }]]);
  const changes = [
    { ttlMs: 1 },
    { maxKeys: 1 },
    { indexes: { by: { paths: ["@partitionKey", "state"], unique: true } } },
    { database: 1 },
    { kind: "dynamo" },
  ] as const;
  for (const change of changes) {
    assert.match(JSON.stringify(catalogue.with("jobs", change)), /would lose or stop jobs/);
    assert.ok(catalogue.with("other", change) instanceof Catalogue);
  }
  assert.match(JSON.stringify(catalogue.with("other", { tenantLimit: 1 })), /only a queue/);
  assert.match(JSON.stringify(catalogue.with("jobs", { tenantLimit: 65 })), /from 1 to 64/);
});

for (const key of [KEY, "plain"]) {
  test(`rule Q10: a dead letter holds up no later job of the key ${String(key)}`, async () => {
    const { queue, finish, enqueue, work, values, list, keys } = await start();
    work(({ value }) => assert.notEqual(value, "dies"), { retries: 0 });
    for (const value of ["dies", "a", "b", "c"]) await enqueue(value, {}, key).then(() => values());
    assert.deepEqual(await values(), ["dies", "a", "b", "c"]);
    assert.deepEqual(
      (await list("dead")).map((job) => [job.key, job.value]),
      [[key, "dies"]],
    );
    assert.equal((await finish(queue.get(key)))?.state, "dead");
    const results = [await finish(queue.cancel(key)), await finish(queue.discard(key))];
    assert.deepEqual([results, await keys()], [[false, true], []]);
  });
}

test("rule Q10: a replay does not replace the value of a later enqueue", async () => {
  const { queue, finish, enqueue, work, values, list } = await start();
  work(({ value }) => assert.notEqual(value, "dies"), { retries: 0 });
  await enqueue("dies");
  await values();
  await enqueue("later", { delayMs: HOUR_MS });
  assert.equal(await finish(queue.replay(KEY)), true);
  assert.deepEqual([await values(), await list("dead")], [["dies", "later"], []]);
});

test("rule Q11: a refund commits with the dead letter, and neither without the other", async () => {
  const { db, finish, enqueue, work, values, list } = await start();
  let isBroken = true;
  const worker = work(() => assert.fail("declined"), {
    retries: 0,
    leaseMs: 2_000,
    onFinalFailure: (tx, { key, value }) => {
      tx.in(worker.db.bucket("data")).counter([key[0]!, value]).add();
      if (isBroken) throw new Error("broken");
    },
  });
  const state = async () => {
    const refunds = await finish(db.bucket("data").counter(["ada", "order"]).value());
    return [refunds, (await list("dead")).length];
  };
  await enqueue("order");
  await values();
  assert.deepEqual([await state(), worker.failures], [[0, 0], ["final-failure"]]);
  isBroken = false;
  assert.deepEqual([await values(3_000), await state()], [["order"], [1, 1]]);
});

test("rule Q11: a worker that cannot decode an expired job does not skip its refund", async () => {
  const { enqueue, work, values, list } = await start();
  const refunded: string[] = [];
  const onFinalFailure = (_: unknown, { value }: { value: string }) => refunded.push(value);
  const options = { retries: 0, leaseMs: 1_000, onFinalFailure };
  const { backend } = work(never, options);
  await enqueue("new");
  await values();
  backend.cut = CUT;
  const old = work(never, options, OLD_CODEC);
  await values(4_000);
  assert.deepEqual(await list("dead"), []);
  old.backend.cut = CUT;
  work(undefined, options);
  assert.deepEqual(await values(2_000), ["new"]);
  assert.deepEqual([refunded, (await list("dead")).length], [["new"], 1]);
});

for (const limit of [undefined, 1]) {
  test(`rule Q12: old workers leave a new kind of job to a new one, with the limit ${limit}`, async () => {
    const { enqueue, work, values, list, started } = await start(limit);
    const old = [work(undefined, {}, OLD_CODEC), work(undefined, {}, OLD_CODEC)];
    for (let at = 0; at < 40; at++) await enqueue("new", {}, at % 2 === 0 ? `${at}` : [at % 8, at]);
    await enqueue("old", {}, "behind the others");
    assert.deepEqual(await values(5_000), ["old"]);
    work();
    assert.deepEqual([(await values(2_000)).length, await list("dead")], [41, []]);
    assert.deepEqual(new Set(started.map(({ attempt }) => attempt)), new Set([1]));
    assert.deepEqual(new Set(old.flatMap(({ failures }) => failures)), new Set(["undecodable"]));
  });
}

test("rule Q12: a job that no worker decodes becomes a dead letter after its time", async () => {
  const { enqueue, work, values, list } = await start();
  await enqueue("new");
  await values(6_000);
  const { failures, backend } = work(undefined, { undecodableMs: 5_000 }, OLD_CODEC);
  await values(4_500);
  assert.deepEqual([failures, backend.indexQueries < 100], [["undecodable"], true]);
  await values(1_000);
  assert.deepEqual([failures.at(-1), (await list("dead")).length], ["dead-letter", 1]);
});

test("rule Q12: a value that is merged into an undecodable job does not die with it", async (t) => {
  const { queue, enqueue, work, values, list } = await start();
  await enqueue("new");
  const step = Reflect.get(JobStore.prototype, "step");
  async function delayed(this: JobStore, ...args: Parameters<typeof step>) {
    await queue.enqueue(KEY, "old");
    return step.apply(this, args);
  }
  t.mock.method(JobStore.prototype, "step", delayed, { times: 1 });
  work(undefined, { undecodableMs: 0 }, OLD_CODEC);
  assert.deepEqual([await values(), await list("dead")], [["old"], []]);
});

test("a handler sets the time of its retry, or declares its failure permanent", async () => {
  const { enqueue, work, values, list } = await start();
  const { failures } = work(({ attempt }) => {
    throw new JobError("refused", attempt === 1 ? { delayMs: 5_000 } : { permanent: true });
  });
  await enqueue("job");
  assert.equal((await values(4_900)).length, 1);
  assert.deepEqual([(await values()).length, failures], [2, ["retry", "dead-letter"]]);
  assert.equal((await list("dead"))[0]!.error, "refused");
});

test("the job with the highest priority starts first, and a merge keeps the higher one", async () => {
  const { enqueue, work, values } = await start();
  for (const priority of [0, 5, 1, 9]) await enqueue(`${priority}`, { priority }, ["a", priority]);
  await enqueue("still 9", {}, ["a", 9]);
  await enqueue("now 7", { priority: 7 }, ["a", 1]);
  work(undefined, { concurrency: 1 });
  assert.deepEqual(await values(), ["still 9", "now 7", "5", "0"]);
});

test("a large job refuses a large successor, and accepts a small one", async () => {
  const { enqueue, work, values } = await start();
  const large = "x".repeat(600_000);
  work(never);
  await enqueue(large);
  await values();
  await assert.rejects(enqueue(large), { code: "VALUE_TOO_LARGE" });
  await enqueue("small");
});

test("rule Q2: a value that is merged into a replayed job does not run under the old ID", async () => {
  const { queue, finish, enqueue, work, values, started } = await start();
  const stop = new AbortController();
  work(() => (stop.abort(), assert.fail()), { retries: 0, signal: stop.signal });
  await enqueue("dies");
  await values();
  await finish(queue.replay(KEY));
  await enqueue("later");
  work();
  assert.deepEqual(await values(), ["dies", "later"]);
  assert.notEqual(started[0]!.id, started[1]!.id);
});

test("rule Q11: a permanent failure does not run again if onFinalFailure throws", async () => {
  const { enqueue, work, values, list } = await start();
  let calls = 0;
  const refuse = (): never => {
    throw new JobError("refused", { permanent: true });
  };
  work(refuse, { leaseMs: 1_000, onFinalFailure: () => assert.ok(calls++ > 0) });
  await enqueue("job");
  assert.deepEqual(await values(4_000), ["job"]);
  const letters = (await list("dead")).map(({ error, failures }) => [error, failures]);
  assert.deepEqual(letters, [["refused", 1]]);
});

test("rule Q11: a job that has run waits for a worker that can decode it for its refund", async () => {
  const { enqueue, work, values, list } = await start();
  const stop = new AbortController();
  work(() => (stop.abort(), assert.fail()), { signal: stop.signal });
  await enqueue("new");
  await values();
  work(undefined, { undecodableMs: 0, onFinalFailure: () => {} }, OLD_CODEC);
  await values(3_000);
  assert.deepEqual([(await list("ready")).length, await list("dead")], [1, []]);
});

test("the delayed jobs of an ordered queue give up their places under a higher limit", async () => {
  const { sim, enqueue, work, values, list } = await start(1);
  for (const at of [1, 2]) await enqueue("later", { delayMs: HOUR_MS }, ["a", at]);
  sim.changeBucket("jobs", { tenantLimit: 2 }, "n1");
  await values(2_000);
  work();
  await enqueue("now", {}, ["a", 3]);
  assert.deepEqual([await values(), (await list("delayed")).length], [["now"], 2]);
});

test("rule Q12: a merged value gets the whole time to find a worker that decodes it", async () => {
  const { enqueue, work, values, list } = await start();
  work(undefined, { undecodableMs: 3_000 }, OLD_CODEC);
  await enqueue("new");
  await values(2_500);
  await enqueue("newer");
  await values(2_500);
  assert.deepEqual(await list("dead"), []);
});

test("rule Q6: a cancel aborts the handler of a worker that is stopping", async () => {
  const { queue, finish, enqueue, work, values, started, until } = await start();
  const stop = new AbortController();
  work(never, { signal: stop.signal });
  await enqueue("job");
  await values();
  stop.abort();
  await values(2_000);
  await finish(queue.cancel(KEY));
  await until(900, () => started[0]!.signal.aborted);
});

test("rule Q6: a worker finds a cancel after it was idle, and aborts no other job", async () => {
  const { queue, finish, enqueue, work, values, started, until } = await start();
  work(({ value }) => value === "short" || never());
  await enqueue("short");
  await values(2_000);
  for (const key of ["a", "b"]) await enqueue(key, {}, key);
  await values();
  await finish(queue.cancel("b"));
  await until(900, () => started[2]!.signal.aborted);
  assert.deepEqual([await values(), started[1]!.signal.aborted], [["short", "a", "b"], false]);
});

test("rule Q6: a worker that has lost its lease leaves another's canceled job alone", async () => {
  const { queue, finish, enqueue, work, values, list } = await start();
  const first = work(never, { leaseMs: 1_000 });
  await enqueue("job");
  await values(100);
  first.backend.clock.pause();
  const second = work(never, { backoffMs: 0 });
  assert.deepEqual(await values(2_500), ["job", "job"]);
  second.backend.cut = CUT;
  await finish(queue.cancel(KEY));
  first.backend.clock.resume();
  await values();
  assert.deepEqual([first.failures, (await list("stopping")).length], [["lease-lost"], 1]);
});

test("rule Q8: a list is worked off without a pause after its limit was removed", async () => {
  const { sim, enqueue, work, values } = await start(1);
  for (let at = 0; at < 70; at++) await enqueue("job", {}, ["a", at]);
  sim.changeBucket("jobs", { tenantLimit: null }, "n1");
  await values(2_000);
  work();
  assert.equal((await values(3_000)).length, 70);
});

test("rule Q10: a dead letter and its replay keep a value that is not JSON, and the ID", async () => {
  const { db, finish, work, values, started } = await start();
  const queue = db.queue("jobs", text);
  work(() => assert.ok(started.length > 1), { retries: 0 }, text);
  await finish(queue.enqueue(KEY, "not JSON"));
  await values();
  await finish(queue.replay(KEY));
  assert.deepEqual([await values(), started[1]!.id], [["not JSON", "not JSON"], started[0]!.id]);
});

for (const hasSuccessor of [true, false]) {
  test(`rule Q10: a replay follows a job that waits for its retry, with a successor: ${hasSuccessor}`, async () => {
    const { queue, finish, enqueue, work, values, started } = await start();
    work(({ value, attempt }) => {
      if (started.length === 1) throw new JobError("refused", { permanent: true });
      assert.ok(value !== "retried" || attempt > 1);
    });
    for (const value of ["dead", "retried"]) await enqueue(value).then(() => values(200));
    if (hasSuccessor) await enqueue("successor");
    await finish(queue.replay(KEY));
    const last = hasSuccessor ? "successor" : "dead";
    assert.deepEqual(await values(2_000), ["dead", "retried", "retried", last]);
  });
}

test("rule Q3: a worker does not claim a replacement that has the same time", async (t) => {
  const { time, queue, enqueue, work, values } = await start();
  const at = time.wallMs() + 300;
  await enqueue("first", { at });
  const send = t.mock.method(JobStore.prototype, "send");
  work(({ value }) => value === "first" || assert.fail());
  await values();
  // The steps of the first job arrive again, as those of a second worker could.
  const [, claim] = send.mock.calls;
  send.mock.restore();
  const jobs = claim!.this as JobStore;
  const { key } = claim!.arguments[0][0]!;
  void queue
    .enqueue(KEY, "second", { delayMs: HOUR_MS })
    .then(() => t.mock.method(JobStore.prototype, "list", never))
    .then(() => jobs.step({ key, expected: {}, change: { state: "ready", at } }))
    .then(() => jobs.send(...claim!.arguments))
    .then((reply) => (replies = [reply]));
  let replies: unknown[] = [];
  await values();
  assert.deepEqual(replies, [undefined]);
});

test("a step with long fields is refused", async (t) => {
  const { finish, enqueue, values } = await start();
  const send = t.mock.method(JobStore.prototype, "send");
  await enqueue("job").then(() => values());
  const call = send.mock.calls[0]!;
  const step = { key: call.arguments[0][0]!.key, expected: { id: "x".repeat(9_000) } };
  await assert.rejects(finish((call.this as JobStore).step(step)), /at most 8192 bytes/);
});

test("rule Q11: a final failure keeps its error, and waits for a worker that decodes it", async () => {
  const { enqueue, work, values } = await start();
  const [stop, errors] = [new AbortController(), [] as string[]];
  const refuse = (): never => {
    throw new JobError("refused", { permanent: true });
  };
  const [leaseMs, signal] = [1_000, stop.signal];
  work(refuse, { leaseMs, signal, onFinalFailure: () => (stop.abort(), assert.fail()) });
  await enqueue("new");
  await values();
  const old = work(undefined, { leaseMs, onFinalFailure: () => {} }, OLD_CODEC);
  await values(4_000);
  old.backend.cut = CUT;
  work(refuse, { onFinalFailure: (_, { error }) => errors.push((error as Error).message) });
  assert.deepEqual([await values(3_000), errors], [["new"], ["refused"]]);
});

test("the grant enqueue does not cover a key that is too long for a dead letter", () => {
  const job = { id: "id", value: new Uint8Array(), entryId: undefined, priority: 0, ...AT_ONCE };
  const lengthFor = (bytes: number) =>
    enqueueLengthAt(addItems(keyOf("jobs", "k".repeat(bytes)), job), 0);
  assert.deepEqual([lengthFor(1_000), lengthFor(1_001)], [1, 0]);
});

test("rule Q2: a successor has the earlier time of its enqueues", async () => {
  const { enqueue, work, values, held, returns } = await start();
  work(({ value }) => value === "first" && held());
  await enqueue("first").then(() => values());
  await enqueue("second");
  await enqueue("third", { delayMs: HOUR_MS });
  returns[0]!();
  assert.deepEqual(await values(), ["first", "third"]);
});

test("rule Q6: a transaction replaces a running job, whose key has no job meanwhile", async () => {
  const { db, queue, finish, enqueue, work, values, started } = await start(1);
  work(({ value }) => value === "first" && never());
  for (const key of [KEY, ["bob"]]) await enqueue("first", {}, key).then(() => values());
  await finish(
    db.transaction((tx) => {
      for (const key of [KEY, ["bob"]]) tx.in(queue).cancel(key);
      tx.in(queue).enqueue(KEY, "second");
    }),
  );
  assert.equal(await finish(queue.get(["bob"])), undefined);
  assert.deepEqual(await values(1_000), ["first", "first", "second"]);
  assert.deepEqual(
    started.map(({ signal }) => signal.aborted),
    [true, true, false],
  );
});

test("rule Q8: a retry frees its place at once under a limit, and comes back within it", async () => {
  const { enqueue, work, values, held, returns } = await start(2);
  work(async ({ value, attempt }) => {
    await held();
    assert.ok(value !== "0" || attempt > 1);
  });
  for (const at of [0, 1, 2]) await enqueue(`${at}`, {}, ["a", at]).then(() => values());
  returns[0]!();
  assert.deepEqual(await values(), ["0", "1", "2"]);
  assert.deepEqual(await values(3_000), ["0", "1", "2"]);
  returns[1]!();
  assert.deepEqual(await values(), ["0", "1", "2", "0"]);
});

test("a job keeps its priority through a retry, a dead letter and its replay", async () => {
  const { queue, finish, enqueue, work, values } = await start();
  const stop = new AbortController();
  const fail = ({ attempt }: Job<string>) => (attempt > 1 && stop.abort(), assert.fail());
  work(fail, { retries: 1, backoffMs: 0, signal: stop.signal });
  await enqueue("urgent", { priority: 1 }, "urgent").then(() => values());
  await enqueue("ordinary", {}, "ordinary");
  await finish(queue.replay("urgent"));
  work(undefined, { concurrency: 1 });
  assert.deepEqual((await values()).slice(2), ["urgent", "ordinary"]);
});

test("a merged job has one ID in get, its attempts, its final failure and its dead letter", async () => {
  const { queue, finish, enqueue, work, values, started, list } = await start();
  for (const value of ["first", "second"]) await enqueue(value);
  const ids = [(await finish(queue.get(KEY)))!.id];
  work(() => assert.fail(), {
    retries: 1,
    backoffMs: 0,
    onFinalFailure: (_, { id }) => ids.push(id),
  });
  await values();
  ids.push(...[...started, ...(await list("dead"))].map(({ id }) => id));
  assert.deepEqual([ids.length, new Set(ids).size], [5, 1]);
});

test("an outage uses up no retry, unless the handler wraps it in a JobError", async () => {
  const { enqueue, work, values, started } = await start();
  const { failures } = work(() => {
    const cause = new GrammeError("BUCKET_FULL", "the bucket is full");
    throw started.length === 1 ? cause : new JobError("refused", { permanent: true, cause });
  });
  await enqueue("job");
  await values(2_000);
  assert.deepEqual([failures, started[1]!.attempt], [["outage", "dead-letter"], 1]);
});

test("rule Q12: a job that has run since its rejection gets the whole time again", async () => {
  const { enqueue, work, values, list } = await start();
  const stop = new AbortController();
  work(undefined, { undecodableMs: 2_000 }, OLD_CODEC);
  await enqueue("new").then(() => values());
  work(() => (stop.abort(), assert.fail()), { backoffMs: 3_000, signal: stop.signal });
  assert.deepEqual([await values(4_500), await list("dead")], [["new"], []]);
});

test("rule Q11: a final failure commits nothing if its job was canceled meanwhile", async () => {
  const { db, queue, finish, enqueue, work, values, list } = await start();
  const worker = work(() => assert.fail(), {
    retries: 0,
    onFinalFailure: async (tx) => {
      tx.in(worker.db.bucket("data")).put("refund", 1);
      await tx.outside(() => queue.cancel(KEY));
    },
  });
  await enqueue("job").then(() => values());
  assert.deepEqual(
    [await finish(db.bucket("data").get("refund")), await list("dead")],
    [undefined, []],
  );
});

test("rule Q6: a second cancel does not free the key of a job that is stopping", async () => {
  const { db, queue, finish, enqueue, work, values } = await start();
  const { backend } = work(never);
  await enqueue("first").then(() => values());
  backend.cut = CUT;
  work();
  for (const _ of [1, 2]) await finish(db.transaction((tx) => tx.in(queue).cancel(KEY)));
  await enqueue("second");
  assert.deepEqual(await values(2_000), ["first"]);
});

test("rule Q6: a cancel aborts a handler while another partition has no quorum", async (t) => {
  const { queue, finish, enqueue, work, values, started, until } = await start();
  work(never);
  await enqueue("job").then(() => values());
  const list = Reflect.get(JobStore.prototype, "list");
  t.mock.method(
    JobStore.prototype,
    "list",
    function (this: JobStore, state: JobState, query: JobQuery) {
      return query.mayBePartial === true ? list.call(this, state, query) : never();
    },
  );
  await finish(queue.cancel(KEY));
  await until(900, () => started[0]!.signal.aborted);
});

test("rule Q8: a job runs behind more merged entries than a worker reads at once", async () => {
  const { db, queue, finish, enqueue, work, values } = await start(1);
  await finish(
    db.transaction((tx) => {
      for (let at = 0; at < 140; at++) tx.in(queue).enqueue(KEY, "merged");
    }),
  );
  await enqueue("last", {}, ["ada", "other"]);
  work();
  assert.deepEqual(await values(1_500), ["merged", "last"]);
});

test("rule Q9: a put is refused after an enqueue of the same batch", async (t) => {
  const { finish, enqueue } = await start();
  const send = t.mock.method(JobStore.prototype, "send");
  await enqueue("job");
  const call = send.mock.calls[0]!;
  const [add] = call.arguments[0] as [AtomicItem];
  const items = [add, putItem(add.key, { state: "dead", at: 0 })];
  await assert.rejects(finish((call.this as JobStore).send(items)), /is a queue/);
});

test("the grant enqueue covers only the list and the trigger of the job's own tenant", () => {
  const job = {
    id: "id",
    value: new Uint8Array(),
    entryId: "e".repeat(20),
    priority: 0,
    ...AT_ONCE,
  };
  const items = addItems(toFullKey("jobs", KEY), job);
  assert.equal(enqueueLengthAt(items, 0), 3);
  const key = toFullKey("jobs", ["ada", "~gramme", "schedule"]);
  for (const at of [1, 2]) {
    assert.equal(enqueueLengthAt(items.with(at, { ...items[at]!, key }), 0), 0);
  }
});

test("rule Q12: a value that is merged just before the claim still becomes a dead letter", async (t) => {
  const { queue, enqueue, work, values, list } = await start();
  beforeStep(t, '"running"', () => queue.enqueue(KEY, "new"));
  work(undefined, { undecodableMs: 1_000, onFinalFailure: () => {} }, OLD_CODEC);
  await enqueue("old");
  assert.deepEqual(await values(3_000), []);
  assert.equal((await list("dead")).length, 1);
});

test("rule Q1: a job that is given back before its handler has got it takes in its successor", async (t) => {
  const { queue, finish, enqueue, work, values, keys } = await start();
  let lastId: string | undefined;
  beforeStep(t, '"running"', () => queue.enqueue(KEY, "new"));
  beforeStep(t, '"isStarted":null', async () => {
    for (const value of ["newer", "valid"]) await queue.enqueue(KEY, value, { delayMs: HOUR_MS });
  });
  work(({ id }) => (lastId = id), {}, OLD_CODEC);
  await enqueue("old");
  assert.deepEqual([await values(3_000), await keys()], [["valid"], []]);
  assert.deepEqual([typeof lastId, await finish(queue.get(KEY))], ["string", undefined]);
});

test("rule Q7: retries keep a tenant limit that was lowered while their jobs ran", async () => {
  const { sim, enqueue, work, values, held, returns } = await start(3);
  work(async ({ value, attempt }) => {
    await held();
    assert.ok(value === "a" || attempt > 1);
  });
  for (const value of ["a", "b", "c"]) {
    await enqueue(value, {}, ["ada", value]);
    await values();
  }
  sim.changeBucket("jobs", { tenantLimit: 1 }, "n1");
  await values(2_000);
  for (const at of [1, 2]) returns[at]!();
  assert.deepEqual(await values(5_000), ["a", "b", "c"]);
  returns[0]!();
  assert.deepEqual(await values(), ["a", "b", "c", "b"]);
});

test("jobs that wait for the end of an outage hold up no other job of their tenant", async () => {
  const { enqueue, work, values } = await start(2);
  work(({ value }) => {
    if (value === "blocked") throw new GrammeError("BUCKET_FULL", "the bucket is full");
  });
  for (const at of [1, 2]) await enqueue("blocked", {}, ["ada", at]);
  await values();
  await enqueue("other", {}, ["ada", 3]);
  assert.ok((await values()).includes("other"));
});

test("rule Q11: a callback that outlasts the lease commits, and the handler does not run again", async () => {
  const { time, enqueue, work, values, list } = await start();
  const refuse = (): never => {
    throw new JobError("refused", { permanent: true });
  };
  const onFinalFailure = (): Promise<void> => sleep(2_500, worker.backend.clock);
  const worker = work(refuse, { leaseMs: 1_000, backoffMs: 0, onFinalFailure });
  await enqueue("job");
  await time.run(3_000);
  assert.deepEqual([await values(), (await list("dead")).length], [["job"], 1]);
});

test("a new expression does not repeat the time for which the old one has just enqueued", async (t) => {
  const { queue, finish, work, values, until, started } = await start();
  await finish(queue.schedule("tick", "*/2 * * * * *", "old"));
  work();
  const readTime = Reflect.get(JobStore.prototype, "readTime");
  let resume!: () => void;
  const resumed = new Promise<void>((resolve) => (resume = resolve));
  t.mock.method(JobStore.prototype, "readTime", async function (this: JobStore) {
    const nowMs = await readTime.call(this);
    return resumed.then(() => nowMs);
  });
  const declared = queue.schedule("tick", "0-58/2 * * * * *", "new");
  await until(3_000, () => started.length === 1);
  resume();
  await finish(declared);
  assert.deepEqual(await values(1_000), ["old"]);
});

test("a worker does not check a limit again that its handle has confirmed", async () => {
  const { sim, db, finish, values } = await start(3);
  const queue = db.queue<string>("jobs", undefined, { tenantLimit: 3 });
  await finish(queue.enqueue(KEY, "job"));
  sim.changeBucket("jobs", { tenantLimit: 5 }, "n1");
  await values(2_000);
  await finish(queue.get(KEY));
  const [stop, seen] = [new AbortController(), [] as string[]];
  await finish(
    queue.work(({ value }) => (seen.push(value), stop.abort()), { signal: stop.signal }),
  );
  assert.deepEqual(seen, ["job"]);
});

test("rule Q11: a job that was given back waits for a worker that can decode it for its refund", async () => {
  const { finish, enqueue, work, values, list } = await start();
  const first = work(never);
  await enqueue("new");
  await values();
  await finish(first.db.close());
  work(undefined, { undecodableMs: 0, onFinalFailure: () => {} }, OLD_CODEC);
  await values(3_000);
  assert.deepEqual([(await list("ready")).length, await list("dead")], [1, []]);
});

for (const state of ["delayed", "ready"]) {
  test(`rule Q11: a late step does not make a job ${state} that has failed for good`, async (t) => {
    const { enqueue, work, values, until, list } = await start();
    const [late, refund] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let refunds = 0;
    const options = {
      leaseMs: 1_000,
      retries: 0,
      onFinalFailure: () => (refunds++, refund.promise),
    };
    beforeStep(t, `"${state}"`, () => late.promise);
    const outage = new GrammeError("BUCKET_FULL", "the bucket is full");
    const first = work(() => (state === "ready" ? never() : Promise.reject(outage)), options);
    await enqueue("job");
    await values(100);
    if (state === "ready") void first.db.close();
    work(undefined, options);
    await until(1_800, () => refunds > 0);
    late.resolve();
    await values(100);
    refund.resolve();
    assert.deepEqual([await values(3_000), (await list("dead")).length], [["job"], 1]);
  });
}
