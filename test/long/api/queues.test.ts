/** Tests the API of queues, on an embedded store and on a cluster. */
import assert from "node:assert/strict";
import { after, describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as v from "valibot";
import {
  bytes,
  connect,
  type GrammeError,
  type Job,
  JobError,
  type JobFailure,
  type JobState,
  json,
  open,
  type Queue,
  type Store,
  type StoreTransaction,
  text,
  type WorkOptions,
} from "gramme";
import { OpenStoreScope } from "#src/client/api/buckets.ts";
import { BucketAccess } from "#src/client/api/buckets/bucket-access.ts";
import { Queue as QueueClass } from "#src/client/api/queues/queue.ts";
import { nextTimeOf } from "#src/client/api/queues/schedules.ts";
import { Store as StoreClass, type StoreRows } from "#src/client/api/store.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { toFullKey, type UserKey } from "#src/client/request/user-key.ts";
import { encodeEntry, positionOf } from "#src/core/model/buckets/index-entry.ts";
import { LocalCluster, until } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { storeJobs } from "../../support/job-records.ts";

const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
const [embedded, remote] = [await open({ memory: true }), await connect(cluster.addresses)];
after(() => Promise.all([embedded.close(), remote.close()]).then(() => cluster.stop()));

let lastName = 0;
const newName = (): string => `q${++lastName}`;

/** Runs a worker until the end of the test, or until `stop`. */
function work<V>(
  t: TestContext,
  queue: Queue<V>,
  handler: (job: Job<V>) => unknown,
  options: WorkOptions<UserKey, V> = {},
) {
  const abort = new AbortController();
  const failures: JobFailure[] = [];
  const onError = (failure: JobFailure): unknown => failures.push(failure);
  const done = queue.work(handler, { backoffMs: 1, onError, ...options, signal: abort.signal });
  const stop = (): Promise<void> => (abort.abort(), done);
  t.after(stop);
  return { stop, failures, types: () => failures.map(({ type }) => type) };
}

function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let resolve = (): void => {};
  return { opened: new Promise((each) => (resolve = each)), open: () => resolve() };
}

async function listOf<V>(queue: Queue<V>, state: JobState) {
  const jobs = [];
  for await (const job of queue.list(state)) jobs.push(job);
  return jobs;
}

/** No job and no internal record remains. */
function emptied(db: Store, { name }: { readonly name: string }): Promise<void> {
  return eventually("an empty queue", async () => {
    for await (const key of db.bucket(name).keys()) assert.fail(JSON.stringify(key));
  });
}

for (const [kind, db, group] of [
  ["an embedded queue", embedded, undefined],
  ["a sharded queue", remote, undefined],
  ["a queue in a group", remote, "main"],
] as const) {
  const place = group === undefined ? db : db.group(group);

  describe(kind, { concurrency: 4 }, () => {
    test("has the job of a committed transaction, and none of an aborted one", async (t) => {
      const [orders, mails] = [place.bucket<number>(newName()), place.queue<string>(newName())];
      const order = (id: number, fails: boolean) =>
        db.transaction((tx) => {
          tx.in(orders).put(["ada", id], id);
          tx.in(mails).enqueue(["ada", id], `mail ${id}`);
          if (fails) throw new Error("aborted");
        });
      await assert.rejects(order(1, true), /aborted/);
      await order(2, false);
      const seen: unknown[] = [];
      work(t, mails, async (job) => {
        seen.push([job.key, job.value, job.attempt]);
        await job.complete((tx) => tx.in(orders).counter(["ada", "mails"]).add());
      });
      await emptied(db, mails);
      assert.deepEqual(seen, [[["ada", 2], "mail 2", 1]]);
      assert.equal(await orders.counter(["ada", "mails"]).value(), 1);
    });

    for (const ordered of [false, true]) {
      test(`merges the jobs of a key until it is canceled, with ordered: ${ordered}`, async (t) => {
        const queue = place.queue(newName(), text, { ordered });
        await queue.enqueue(["a", 1], "first", { delayMs: 3_600_000 });
        await db.transaction((tx) => tx.in(queue).enqueue(["a", 1], "second", { delayMs: 9e6 }));
        assert.equal((await queue.get(["a", 1]))?.value, "second");
        await queue.enqueue(["a", 2], "canceled", { at: new Date(Date.now() + 3_600_000) });
        assert.deepEqual(
          [await queue.cancel(["a", 2]), await queue.cancel(["a", 2])],
          [true, false],
        );
        const seen: string[] = [];
        work(t, queue, ({ value }) => seen.push(value));
        await db.transaction((tx) => {
          tx.in(queue).cancel(["a", 1]);
          tx.in(queue).enqueue(["a", 1], "moved");
        });
        await emptied(db, queue);
        assert.deepEqual(seen, ["moved"]);
      });
    }

    test("wakes an idle worker, and starts no job early", async (t) => {
      const queue = place.queue<number>(newName());
      const lateness: number[] = [];
      work(t, queue, ({ value }) => lateness.push(Date.now() - value));
      for (const delayMs of [400, 0, 30, 200]) {
        await sleep(50);
        await queue.enqueue(`after ${delayMs}`, Date.now() + delayMs, { delayMs });
      }
      await until("all jobs", () => lateness.length === 4);
      assert.ok(Math.min(...lateness) >= 0, lateness.join());
    });

    test("retries a job, stores a dead letter, and replays it", async (t) => {
      const queue = place.queue<string>(newName(), json(), { ordered: true });
      const attempts: [string, number][] = [];
      let isBroken = true;
      const handler = ({ id, value, attempt }: Job<string>): void => {
        if (value === "good") return;
        attempts.push([id, attempt]);
        if (isBroken) throw new Error("the endpoint is down");
      };
      const worker = work(t, queue, handler, { retries: 2 });
      await queue.enqueue(["a", 1], "bad");
      await queue.enqueue(["a", 2], "good");
      await eventually("the later job", async () =>
        assert.equal(await queue.get(["a", 2]), undefined),
      );
      const [letter, ...others] = await listOf(queue, "dead");
      const { id, key, value, failures, error } = letter!;
      assert.deepEqual(
        [key, value, failures, error, others],
        [["a", 1], "bad", 3, "the endpoint is down", []],
      );
      assert.deepEqual(worker.types(), ["retry", "retry", "dead-letter"]);
      isBroken = false;
      assert.deepEqual([await queue.replay(key), await queue.replay(["a", 2])], [true, false]);
      await emptied(db, queue);
      assert.deepEqual(
        attempts,
        [1, 2, 3, 1].map((attempt) => [id, attempt]),
      );
    });

    test("runs the ordered jobs of a tenant one at a time, in the order of their commits", async (t) => {
      const queue = place.queue<number>(newName(), json(), { ordered: true });
      const done = new Map<unknown, number[]>();
      const running = new Set<unknown>();
      const handler = async ({ key: [tenant], value, attempt }: Job<number>): Promise<void> => {
        if (running.has(tenant)) done.set("overlap", []);
        running.add(tenant);
        await sleep(value % 3);
        running.delete(tenant);
        if (value % 7 === 0 && attempt === 1) throw new Error("once");
        done.set(tenant, [...(done.get(tenant) ?? []), value]);
      };
      for (let worker = 0; worker < 3; worker++) work(t, queue, handler);
      const numbers = [...Array(15).keys()];
      const enqueueAll = async (tenant: string): Promise<void> => {
        for (const each of numbers) {
          await queue.enqueue([tenant, -each], each, { delayMs: each === 4 ? 100 : 0 });
        }
      };
      await Promise.all(["a", "b", "c"].map(enqueueAll));
      await emptied(db, queue);
      assert.deepEqual(Object.fromEntries(done), { a: numbers, b: numbers, c: numbers });
    });

    for (const time of [{}, { at: 1 }]) {
      test(`runs a job past another tenant's stuck backlog, with ${JSON.stringify(time)}`, async (t) => {
        const queue = place.queue<null>(newName());
        await db.transaction((tx) => {
          for (let job = 0; job < 600; job++) tx.in(queue).enqueue(["a", job], null, time);
        });
        const [stuck, started] = [gate(), [] as unknown[]];
        t.after(stuck.open);
        work(
          t,
          queue,
          ({ key: [tenant] }) => started.push(tenant) && tenant === "a" && stuck.opened,
          { concurrency: 8 },
        );
        await until("the backlog", () => started.length === 4);
        for (const tenant of ["b", "c", "d"]) await queue.enqueue([tenant], null, time);
        await until("the other tenants", () => started.length === 7);
        assert.deepEqual(started.map(String).toSorted(), ["a", "a", "a", "a", "b", "c", "d"]);
      });
    }

    test("enqueues one job for each time of a schedule that several workers declare", async (t) => {
      const name = newName();
      const keys: string[] = [];
      for (let worker = 0; worker < 3; worker++) {
        const queue = place.queue<string>(name);
        await queue.schedule("tick", "* * * * * *", "value");
        work(t, queue, ({ key, value }) => keys.push(`${(key as string[]).join(" ")} ${value}`));
      }
      await until("two times", () => keys.length >= 2);
      const queue = place.queue<string>(name);
      const schedules = (await listOf(queue, "scheduled")).map(({ key, cron }) => [key, cron]);
      assert.deepEqual(schedules, [[["tick"], "* * * * * *"]]);
      assert.deepEqual(
        [await queue.unschedule("tick"), await queue.unschedule("tick")],
        [true, false],
      );
      await emptied(db, queue);
      assert.deepEqual(keys, [...new Set(keys)]);
      for (const key of keys) assert.match(key, /^tick \d+000 value$/);
    });
  });
}

describe("a worker", { concurrency: 8 }, () => {
  const db = embedded;

  test("moves the due jobs of other tenants before the end of a large backlog", async (t) => {
    const queue = db.queue<null>(newName());
    const delayed = (key: UserKey, at: number) => [key, { state: "delayed", at }] as const;
    for (let start = 0; start < 6_000; start += 500) {
      const jobs = Array.from({ length: 500 }, (_, at) => start + at);
      // One half of the jobs has the same time, and the other half has later times.
      await storeJobs(
        db,
        queue.name,
        jobs.map((job) => delayed(["a", job], job % 2 === 0 ? 1 : job)),
      );
    }
    await storeJobs(db, queue.name, [delayed(["same time"], 1), delayed(["latest"], 10_000)]);
    const [stuck, states] = [gate(), [] as unknown[]];
    t.after(stuck.open);
    work(t, queue, async ({ key: [tenant] }) => {
      if (tenant === "a") return stuck.opened;
      const middle = await Promise.all([queue.get(["a", 5_000]), queue.get(["a", 3_001])]);
      states.push(middle.map((job) => job?.state));
    });
    await until("both jobs", () => states.length === 2);
    assert.deepEqual(states.flat(), Array(4).fill("delayed"));
  });

  test("fills all its places with plain keys, oldest first", async (t) => {
    const queue = db.queue<null>(newName());
    for (const key of ["e", "d", "c", "b", "a"]) {
      await queue.enqueue(key, null).then(() => sleep(2));
    }
    const [stuck, started] = [gate(), [] as unknown[]];
    t.after(stuck.open);
    work(t, queue, ({ key }) => started.push(key) && stuck.opened, { concurrency: 4 });
    await until("four jobs", () => started.length === 4);
    assert.deepEqual(new Set(started), new Set(["e", "d", "c", "b"]));
  });

  test("renews the lease of a long job, and lets it end before it stops", async (t) => {
    const queue = db.queue<null>(newName());
    await queue.enqueue("long", null);
    let runs = 0;
    const handler = (): Promise<void> => (runs++, sleep(4_500));
    const worker = work(t, queue, handler, { leaseMs: 3_000 });
    await until("the job", () => runs === 1);
    work(t, queue, handler);
    await worker.stop();
    assert.deepEqual([runs, worker.failures, await queue.get("long")], [1, [], undefined]);
  });

  test("cannot complete a job that was canceled, and aborts it", async (t) => {
    const [queue, counts] = [db.group("g").queue<null>(newName()), db.group("g").bucket(newName())];
    const [canceled, results] = [gate(), [] as unknown[]];
    const handler = async (job: Job<null>): Promise<void> => {
      results.push("started");
      await canceled.opened;
      if (job.key === "waits") await until("the abort", () => job.signal.aborted);
      const completed = job.complete((tx) => tx.in(counts).counter("done").add());
      results.push(await completed.catch((error: GrammeError) => error.code), job.signal.aborted);
    };
    const worker = work(t, queue, handler, { leaseMs: 3_000 });
    for (const key of ["completes", "waits"]) await queue.enqueue(key, null);
    await until("both jobs", () => results.length === 2);
    for (const key of ["completes", "waits"]) await queue.cancel(key);
    canceled.open();
    await until("both results", () => results.length === 6);
    await worker.stop();
    assert.deepEqual(results.slice(2), ["CONFLICT", true, "CONFLICT", true]);
    assert.deepEqual(
      [worker.types(), await counts.counter("done").value()],
      [["lease-lost", "lease-lost"], 0],
    );
  });

  test("aborts an attempt at its timeout, and expires the dead letter", async (t) => {
    const queue = db.queue<null>(newName());
    const signals: AbortSignal[] = [];
    const options = { timeoutMs: 20, retries: 1, deadLetterTtlMs: 300 };
    const worker = work(t, queue, ({ signal }) => signals.push(signal) && gate().opened, options);
    await queue.enqueue("hangs", null);
    await until("the dead letter", () => worker.failures.length === 2);
    assert.deepEqual(worker.types(), ["retry", "dead-letter"]);
    assert.deepEqual(
      signals.map(({ reason }) => (reason as GrammeError).code),
      ["TIMED_OUT", "TIMED_OUT"],
    );
    await emptied(db, queue);
  });

  test("does not commit a completion that has outlasted the timeout", async (t) => {
    const [queue, counts] = [db.queue<null>(newName()), db.bucket(newName())];
    const [slow, results] = [gate(), [] as unknown[]];
    const handler = async (job: Job<null>): Promise<void> => {
      const completed = job.complete((tx) => (tx.in(counts).counter("k").add(), slow.opened));
      results.push(await completed.catch((error: GrammeError) => error.code));
    };
    const worker = work(t, queue, handler, { timeoutMs: 100, retries: 0 });
    await queue.enqueue("k", null);
    await until("the failure", () => worker.failures.length > 0);
    slow.open();
    assert.deepEqual([results, worker.types()], [["TIMED_OUT"], ["dead-letter"]]);
    assert.equal(await counts.counter("k").value(), 0);
  });

  test("ends at any moment at which its store closes, and leaves no job running", async () => {
    const name = newName();
    await remote.queue(name).enqueue("k", null);
    for (let ms = 0; ms < 20; ms++) {
      const own = await connect(cluster.addresses);
      const done = own.queue(name).work(() => gate().opened);
      if (ms > 0) await sleep(ms);
      await Promise.all([own.close(), done]);
      assert.equal((await remote.queue(name).get("k"))!.state, "ready");
      await assert.rejects(
        own.queue(name).work(() => {}),
        { code: "CLOSED" },
      );
    }
  });

  test("makes a value that fails its schema a dead letter, with undecodableMs: 0", async (t) => {
    const name = newName();
    await db.queue(name).enqueue("old", { to: 7 });
    const queue = db.queue(name, json(v.object({ to: v.string() })));
    const worker = work(t, queue, () => assert.fail(), { undecodableMs: 0 });
    await until("the failure", () => worker.failures.length > 0);
    const [letter] = await listOf(queue, "dead");
    assert.deepEqual([worker.types(), letter!.failures], [["dead-letter"], 1]);
    assert.throws(() => letter!.value, { code: "CODEC_FAILED" });
  });

  test("does not complete a job whose transaction has failed unnoticed", async (t) => {
    const queue = db.queue<null>(newName());
    const handler = (job: Job<null>): void => {
      void job.complete(() => assert.notEqual(job.attempt, 1));
    };
    const worker = work(t, queue, handler);
    await queue.enqueue("k", null);
    await emptied(db, queue);
    assert.deepEqual(worker.types(), ["retry"]);
  });

  test("lets a job enqueue its own key as it completes, and complete only once", async (t) => {
    const queue = db.queue<number>(newName(), json(), { ordered: true });
    const seen: number[] = [];
    const worker = work(t, queue, async (job) => {
      seen.push(job.value);
      await job.complete((tx) => job.value < 3 && tx.in(queue).enqueue(job.key, job.value + 1));
      if (job.value === 3) await job.complete(() => {});
    });
    await queue.enqueue(["a", "sync"], 1);
    await emptied(db, queue);
    await worker.stop();
    assert.deepEqual([seen, worker.types()], [[1, 2, 3], ["after-completion"]]);
  });

  test("counts an expired lease as a failure, and runs jobs with several one at a time", async (t) => {
    const queue = db.queue<null>(newName());
    const abandoned = { state: "running", at: 1, claim: "dead", failures: 1, expiries: 1 } as const;
    await storeJobs(
      db,
      queue.name,
      ["a", "b", "c"].map((key) => [key, abandoned]),
    );
    await storeJobs(db, queue.name, [["last", { ...abandoned, failures: 5 }]]);
    let running = 0;
    const seen: number[][] = [];
    const worker = work(t, queue, async ({ attempt }) => {
      seen.push([++running, attempt]);
      await sleep(30);
      running--;
    });
    await until("three jobs", () => seen.length === 3);
    assert.deepEqual(seen, [
      [1, 3],
      [1, 3],
      [1, 3],
    ]);
    assert.deepEqual(worker.types().toSorted(), ["dead-letter", "retry", "retry", "retry"]);
  });

  test("reports a record that it cannot handle, and runs the other jobs", async (t) => {
    const queue = db.queue(newName());
    await queue.enqueue("good", 1, { at: 0 });
    assert.ok((await queue.get("good"))!.at > 0);
    await storeJobs(db, queue.name, [[["bad"], { state: "scheduled", at: 0, cron: "never" }]]);
    const seen: unknown[] = [];
    const worker = work(t, queue, ({ key }) => seen.push(key));
    await until("both", () => seen.length > 0 && worker.failures.length > 0);
    await worker.stop();
    assert.deepEqual([seen, worker.failures[0]!.key], [["good"], ["bad"]]);
  });

  test("can store the dead letter of the largest job that the nodes accept", async (t) => {
    const own = await open({ memory: true, request: { valueBytesMax: 20_000 } });
    t.after(() => own.close());
    const queue = own.queue("large", text);
    let size = 20_000;
    while (await queue.enqueue("k", `"${"x".repeat(size)}"`).catch(() => true)) size -= 100;
    const worker = work(t, queue, () => assert.fail("\u0001".repeat(5_000)), { retries: 0 });
    await until("the failure", () => worker.failures.length > 0);
    assert.deepEqual(worker.types(), ["dead-letter"]);
  });

  test("counts a call of the handler that times out as a failure", async (t) => {
    const queue = db.queue(newName());
    const body = (tx: StoreTransaction) => sleep(30).then(() => tx.in(queue).cancel("other"));
    const worker = work(t, queue, () => db.transaction(body, { timeoutMs: 10 }), { retries: 0 });
    await queue.enqueue("k", 1);
    await until("the failure", () => worker.failures.length > 0);
    assert.deepEqual(worker.types(), ["dead-letter"]);
  });

  test("starts the next ordered job when a handle without options cancels the head", async (t) => {
    const queue = db.queue<number>(newName(), json(), { ordered: true });
    await queue.enqueue(["a", 1], 1, { delayMs: 86_400_000 });
    await queue.enqueue(["a", 2], 2);
    work(t, queue, () => {});
    await eventually("the delayed trigger", async () => {
      const trigger = await db
        .bucket<{ state: string }>(queue.name)
        .get(["a", "~gramme", "trigger"]);
      assert.equal(trigger?.state, "delayed");
    });
    await db.transaction((tx) => tx.in(db.queue(queue.name)).cancel(["a", 1]));
    await emptied(db, queue);
  });

  test("enqueues the job of a new schedule while it is full", async (t) => {
    const [queue, stuck] = [db.queue(newName()), gate()];
    t.after(stuck.open);
    await queue.enqueue("long", 1);
    work(t, queue, () => stuck.opened, { concurrency: 1 });
    await sleep(1_000);
    await queue.schedule("tick", "* * * * * *", 1);
    await eventually("its job", async () => assert.ok((await queue.stats()).counts.ready > 0));
  });

  test("fails with the error of onError", async () => {
    const queue = db.queue<null>(newName());
    await queue.enqueue("k", null);
    const onError = (): never => assert.fail("stop");
    await assert.rejects(
      queue.work(() => assert.fail("job"), { onError }),
      /stop/,
    );
  });

  test("gives its jobs back when the store closes", async () => {
    const [own, name] = [await connect(cluster.addresses), newName()];
    await own.queue(name).enqueue("k", null);
    let signal: AbortSignal | undefined;
    const done = own.queue(name).work((job) => ((signal = job.signal), gate().opened));
    await until("the job", () => signal !== undefined);
    await Promise.all([own.close(), done]);
    const { state, failures } = (await remote.queue(name).get("k"))!;
    assert.deepEqual([signal!.aborted, state, failures], [true, "ready", 0]);
  });

  test("queries nothing while it is idle, and takes its time from the cluster", async (t) => {
    const client = await RemoteClient.connect(cluster.addresses);
    let queries = 0;
    const copy: StoreRows["copy"] = (node, request, timeoutMs) => {
      if (request.kind === "index-request") queries++;
      return client.copy(node, request, timeoutMs);
    };
    const rows = {
      copy,
      layout: () => client.layout(),
      admin: client.admin.bind(client),
      close: async () => {},
    };
    const own = new StoreClass({ backend: client, rows, status: async () => [] });
    const queue = own.queue<number>(newName());
    const lateness: number[] = [];
    work(t, queue, ({ value }) => lateness.push(Date.now() - value));
    t.after(() => own.close());
    // The client's clock jumps after it has connected.
    for (const [at, offsetMs] of [3_600_000, -3_600_000].entries()) {
      client.wallMs = () => Date.now() + offsetMs;
      await queue.enqueue("k" + at, Date.now() + 300, { delayMs: 300 });
      await until("the job", () => lateness.length > at);
    }
    assert.ok(Math.min(...lateness) > -100, lateness.join());
    await eventually("two seconds without a query", async () => {
      const before = queries;
      await sleep(2_000);
      assert.equal(queries, before);
    });
  });
});

test("a queue returns the exact bytes of any codec", async () => {
  const queue = embedded.queue(newName(), bytes);
  const texts = ["", "1.0", "12345678901234567890", '{ "a": 1 }', '{"a":1}', "null", "\ufeff1"];
  texts.push("[".repeat(100_000) + "]".repeat(100_000));
  for (const value of [Uint8Array.of(0xff, 0), ...texts.map((each) => text.encode(each))]) {
    await queue.enqueue("k", value);
    assert.deepEqual((await queue.get("k"))!.value, value);
    await queue.cancel("k");
  }
});

test("a schedule keeps a time that is due, and has one job for all missed times", async (t) => {
  const queue = embedded.queue<number>(newName());
  await queue.schedule("digest", "0 7 1 1 *", 1, { timeZone: "Europe/Paris" });
  const next = (await listOf(queue, "scheduled"))[0]!.at;
  assert.match(new Date(next).toISOString(), /-01-01T06:00:00/);
  const missed = Date.UTC(2020, 0, 1, 6);
  const records = embedded.bucket<object>(queue.name);
  await records.update(["digest", "~gramme", "schedule"], (old) => ({ ...old, at: missed }));
  await queue.schedule("digest", "0 7 1 1 *", 2, { timeZone: "Europe/Paris" });
  const seen: unknown[] = [];
  const worker = work(t, queue, ({ key, value }) => seen.push(key, value));
  await until("the job", () => seen.length > 0);
  await worker.stop();
  assert.deepEqual(
    [seen, (await listOf(queue, "scheduled"))[0]!.at],
    [[["digest", missed], 2], next],
  );
});

test("a daily time occurs once on the days on which the clocks change", async () => {
  for (const start of [Date.UTC(2027, 2, 26, 12), Date.UTC(2027, 9, 29, 12)]) {
    let at = start;
    for (let day = 1; day <= 4; day++) {
      at = (await nextTimeOf("30 2 * * *", "Europe/Paris", at))!;
      assert.equal(Math.ceil((at - start) / 86_400_000), day);
    }
  }
});

test("a queue keeps its order for a handle without options, and refuses another one", async (t) => {
  const name = newName();
  await remote.queue(name, json(), { ordered: true }).get("declared");
  await using other = await connect(cluster.addresses);
  const queue = other.queue(name);
  for (let job = 0; job < 6; job++) await queue.enqueue(["a", job], job);
  const [stuck, started] = [gate(), [] as unknown[]];
  t.after(stuck.open);
  work(t, queue, ({ value }) => started.push(value) && stuck.opened);
  await until("the first job", () => started.length > 0);
  assert.deepEqual([(await listOf(queue, "waiting")).length, started], [5, [0]]);
  const refusal = { code: "KIND_MISMATCH", message: /has the tenant limit 1.*gramme bucket/ };
  await assert.rejects(other.queue(name, json(), { ordered: false }).enqueue("k", 1), refusal);
  await assert.rejects(
    other.queue(name, json(), { tenantLimit: 2 }).work(() => {}),
    refusal,
  );
  await assert.rejects(queue.enqueue("k", 1, { priority: 1 }), { code: "INVALID_ARGUMENT" });
  // A handle that is in use follows a change of the limit.
  await other.bucket(name).configure({ tenantLimit: 3 });
  await eventually("more places", async () => {
    await queue.enqueue(["a", "more"], "more");
    assert.equal(started.length, 3);
  });
});

test("a queue and a default TTL cannot share a bucket", async () => {
  const [first, second] = [newName(), newName()];
  await embedded.bucket(first).configure({ ttlMs: 1_000 });
  await assert.rejects(embedded.queue(first).enqueue("k", 1), /different names/);
  await embedded.queue(second).enqueue("k", 1);
  await assert.rejects(embedded.bucket(second).configure({ ttlMs: 1_000 }), /different names/);
});

test("the ended jobs that an outdated replica lists are not late, and hold up nothing", async (t) => {
  const client = await RemoteClient.connect(cluster.addresses);
  const outdated = [...Array(100).keys()].flatMap((at) => {
    const key = toFullKey("_source.stale", `ended ${at}`);
    return ["delayed", "ready"].map((state) =>
      positionOf(encodeEntry([state, null, state === "ready" ? 0 : null, at]), key),
    );
  });
  const copy: StoreRows["copy"] = async (node, request, timeoutMs) => {
    const response = await client.copy(node, request, timeoutMs);
    if (request.kind !== "index-request" || response.kind !== "index-response") return response;
    const added = outdated.filter((each) => each >= request.from && each < request.to);
    return { ...response, positions: [...response.positions, ...added] };
  };
  const rows = {
    copy,
    layout: () => client.layout(),
    admin: client.admin.bind(client),
    close: async () => {},
  };
  const own = new StoreClass({ backend: client, rows, status: async () => [] });
  t.after(() => own.close());
  const source = own.bucket("source");
  await source.configure({ journal: { retentionMs: 60_000 } });
  await source.put("k", 1);
  let runs = 0;
  await source.consume("stale", () => runs++, { snapshot: true, untilCaughtUp: true });
  // This handle can also enqueue, unlike that of `consumerQueue`.
  const scope = new OpenStoreScope(client, (key) => client.layout().ownersOf(key), rows);
  const access = new BucketAccess({ scope, name: "_source.stale", codec: json() });
  const queue = new QueueClass(access);
  assert.deepEqual([runs, (await queue.stats()).oldestDue], [1, undefined]);
  await queue.enqueue("due", 1);
  assert.equal((await queue.stats()).oldestDue?.key, "due");
  const worker = work(t, queue, () => runs++);
  await until("the job", () => runs === 2);
  // This handle has its own scope, so closing the store would not stop its worker.
  await worker.stop();
});

test("a queue refuses invalid input", async () => {
  const queue = embedded.queue(newName());
  const calls = [
    () => queue.enqueue(["a", "~gramme"], 1),
    () => queue.enqueue(["a", 1, "~gramme", "dead"], 1),
    () => queue.enqueue("k".repeat(1_001), 1),
    () => queue.enqueue("k", 1, { priority: -1 }),
    () => queue.work(() => {}, { onFinalFailure: 1 as never }),
    async () => new JobError("later", { delayMs: Number.NaN }),
    async () => embedded.queue("q", json(), { tenantLimit: 0 }),
    async () => embedded.queue("q", json(), { tenantLimit: 2, ordered: true }),
    () => queue.enqueue("k", 1, { delayMs: Number.NaN }),
    () => queue.enqueue("k", 1, { delayMs: 1, at: 1 }),
    () => queue.enqueue("k", 1, { at: new Date("never") }),
    () => queue.enqueue("k", 1, { delay: 1 } as never),
    () => embedded.transaction((tx) => tx.in(queue).enqueue("k", 1, { delay: 1 } as never)),
    () => embedded.transaction(() => queue.enqueue("k", 1)),
    () => queue.schedule("s", "every day", 1),
    () => queue.schedule("s", "0 0 30 2 *", 1),
    () => queue.schedule("s", "0 0 * * *", 1, { timeZone: "Paris" }),
    () => queue.work(() => {}, { concurrency: 0 }),
    () => queue.work(() => {}, { attempts: 1 } as never),
    () => listOf(queue, "failed" as never),
    async () => embedded.queue("q", json(), { fifo: true } as never),
  ];
  for (const call of calls) await assert.rejects(call, { code: "INVALID_ARGUMENT" }, String(call));
  await assert.rejects(queue.enqueue("k", "x".repeat(2 ** 23)), { code: "VALUE_TOO_LARGE" });
  await embedded.bucket("data").put("k", 1);
  await assert.rejects(embedded.queue("data").enqueue("k", 1), { code: "KIND_MISMATCH" });
  assert.throws(() => embedded.queue("default"), { code: "KIND_MISMATCH" });
});
