/**
 * Runs unmodified job queues, a Django cache and a Fastify rate limiter against three processes.
 * The keys of each are coordinated by the same node, which is killed while all of them are busy.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import rateLimit from "@fastify/rate-limit";
import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";
import Fastify from "fastify";
import { eventually } from "../support/eventually.ts";
import { pythonWith } from "../support/programs.ts";
import { RedisCluster } from "../support/redis-cluster.ts";

const JOBS = 60;
const VICTIM = 2;
const WITHIN_MS = 60_000;
const python = pythonWith(
  "celery, rq, django_redis",
  "python3-celery python3-rq python3-django-redis",
);
const appDirectory = join(import.meta.dirname, "../../../test/support/python-apps");
const scratch = mkdtempSync(join(tmpdir(), "gramme-apps-"));
const children: ChildProcess[] = [];
const cluster = await RedisCluster.start();
after(async () => {
  for (const child of children) child.kill("SIGKILL");
  await cluster[Symbol.asyncDispose]();
  rmSync(scratch, { recursive: true });
});

function connectionTo(node: number): { connection: { host: string; port: number } } {
  return { connection: { host: "127.0.0.1", port: cluster.ports[node]! } };
}

/** Returns a name for which the victim coordinates the key. */
async function nameOnVictim(prefix: string, keyOf: (name: string) => string): Promise<string> {
  const client = cluster.connect(0);
  for (let number = 0; ; number++) {
    await client.del(keyOf(`${prefix}${number}`));
    const receipt = (await client.call("GRAMME.RECEIPT")) as unknown[];
    if (receipt[receipt.indexOf("coordinator") + 1] === `n${VICTIM}`) return `${prefix}${number}`;
  }
}

const names = {
  bullmq: await nameOnVictim("mail", (name) => `{${name}}`),
  celery: await nameOnVictim("celery", (name) => name),
  rq: await nameOnVictim("rq", (name) => `rq:queue:${name}`),
  django: await nameOnVictim("hits", (name) => `:1:${name}`),
};

test("BullMQ: runs delays, priorities, retries and flows, and reports their events", async (t) => {
  const name = "{features}";
  const order: string[] = [];
  const queue = new Queue(name, connectionTo(0));
  const flows = new FlowProducer(connectionTo(0));
  const events = new QueueEvents(name, connectionTo(1));
  t.after(() => Promise.all([queue.close(), flows.close(), events.close()]));
  await events.waitUntilReady();
  await queue.addBulk([
    { name: "low", data: {}, opts: { priority: 9 } },
    { name: "high", data: {}, opts: { priority: 1 } },
  ]);
  const flaky = await queue.add("flaky", {}, { attempts: 2, backoff: 50, delay: 200 });
  const parts = [1, 2].map((data) => ({ name: "part", queueName: name, data }));
  const { job: sum } = await flows.add({ name: "sum", queueName: name, children: parts });
  const worker = new Worker<unknown>(
    name,
    async (job) => {
      order.push(job.name);
      if (job.name === "flaky" && job.attemptsMade === 0) throw new Error("the first attempt");
      if (job.name !== "sum") return job.data;
      return Object.values(await job.getChildrenValues<number>()).reduce((a, b) => a + b);
    },
    connectionTo(2),
  );
  t.after(() => worker.close());
  assert.equal(await sum.waitUntilFinished(events, WITHIN_MS), 3);
  await flaky.waitUntilFinished(events, WITHIN_MS);
  await eventually("all jobs complete", async () =>
    assert.equal(await queue.getCompletedCount(), 6),
  );
  assert.ok(order.indexOf("high") < order.indexOf("low"));
  assert.equal(order.length, 7, "only the flaky job runs twice");
  await queue.obliterate();
  assert.deepEqual(await cluster.clients[0].keys(`bull:${name}:[0-9]*`), []);
});

test("@fastify/rate-limit: two servers on different nodes share one limit", () => {
  return assertSharedLimit("before");
});

async function assertSharedLimit(nameSpace: string): Promise<void> {
  const servers = await Promise.all(
    [0, 1].map(async (node) => {
      const server = Fastify();
      const limits = { max: 25, timeWindow: 600_000, nameSpace };
      await server.register(rateLimit, { ...limits, redis: cluster.connect(node) });
      return server.get("/", async () => "hello");
    }),
  );
  const requests = Array.from({ length: 60 }, (_, at) => servers[at % 2]!.inject("/"));
  const codes = (await Promise.all(requests)).map(({ statusCode }) => statusCode);
  assert.deepEqual(
    codes.toSorted((a, b) => a - b),
    [...Array(25).fill(200), ...Array(35).fill(429)],
  );
}

/** Kills the victim once each application has had a third of its jobs acknowledged. */
class Killer {
  readonly #waiting = new Set(["bullmq", ...(python.skip ? [] : ["celery", "rq", "django"])]);

  get isDone(): boolean {
    return this.#waiting.size === 0;
  }

  onAcknowledged(application: string, count: number): void {
    if (count < JOBS / 3 || !this.#waiting.delete(application)) return;
    if (this.isDone) cluster.nodes[VICTIM]!.kill("SIGKILL");
  }
}

const killer = new Killer();

function startPython(application: keyof typeof names, node: number, args: string[]): ChildProcess {
  const env = {
    ...process.env,
    PYTHONDONTWRITEBYTECODE: "1",
    REDIS_URL: `redis://127.0.0.1:${cluster.ports[node]}`,
    QUEUE: names[application],
    DONE_FILE: join(scratch, application),
  };
  const child = spawn(python.path, args, { cwd: appDirectory, env, stdio: "pipe" });
  child.stderr.on("data", (text: Buffer) => (logs[application] += text.toString()));
  children.push(child);
  return child;
}

const logs = { bullmq: "", celery: "", rq: "", django: "" };

/** Sends until `JOBS` have been acknowledged after the kill. Returns what the sender printed. */
async function sendAcrossKill(application: keyof typeof names, node: number): Promise<number[]> {
  const sender = startPython(application, node, ["jobs.py", application]);
  const lines = createInterface({ input: sender.stdout! });
  const acknowledged: number[] = [];
  let afterKill = 0;
  sender.stdin!.write("\n");
  for await (const line of lines) {
    if (line !== "") acknowledged.push(Number(line));
    killer.onAcknowledged(application, acknowledged.length);
    // An application that started early slows down, so that its backlog stays small.
    if (!killer.isDone && acknowledged.length > JOBS) await sleep(100);
    if (killer.isDone && ++afterKill === JOBS / 3) sender.stdin!.end();
    else sender.stdin!.write("\n");
  }
  assert.ok(afterKill >= JOBS / 3, logs[application]);
  return acknowledged;
}

async function assertAllRun(application: keyof typeof names, worker: string[]): Promise<void> {
  writeFileSync(join(scratch, application), "");
  startPython(application, 1, worker).stdout!.resume();
  const acknowledged = await sendAcrossKill(application, 0);
  await eventually(
    `every acknowledged ${application} job runs`,
    async () => {
      const done = readFileSync(join(scratch, application), "utf8").split("\n").map(Number);
      assert.deepEqual(
        acknowledged.filter((each) => !done.includes(each)),
        [],
        logs[application],
      );
    },
    WITHIN_MS,
  );
}

describe("when the coordinator of their keys is killed", { concurrency: true }, () => {
  test("BullMQ loses no acknowledged job, even one that a worker on that node had", async (t) => {
    const name = `{${names.bullmq}}`;
    const done = new Set<number>();
    const stalls = { lockDuration: 2_000, stalledInterval: 1_000, maxStalledCount: 20 };
    const workers = [1, VICTIM].map((node) => {
      const options = { ...connectionTo(node), ...stalls, concurrency: 4 };
      const run = async ({ data }: { data: number }): Promise<void> => {
        await sleep(50);
        // The worker on the killed node stands for a process that died with it.
        if (node !== VICTIM || !killer.isDone) done.add(data);
      };
      return new Worker<number>(name, run, options).on("error", () => {});
    });
    const queue = new Queue<number>(name, connectionTo(0));
    t.after(() => Promise.all([queue.close(), ...workers.map((worker) => worker.close(true))]));
    const acknowledged: number[] = [];
    for (let number = 0, afterKill = 0; afterKill < JOBS / 3; number++) {
      await queue.add("job", number).then(
        () => acknowledged.push(number),
        () => {},
      );
      killer.onAcknowledged("bullmq", acknowledged.length);
      if (killer.isDone) afterKill++;
      else if (number > JOBS) await sleep(30);
    }
    const assertDone = async (): Promise<void> => {
      assert.deepEqual(
        acknowledged.filter((each) => !done.has(each)),
        [],
      );
      assert.deepEqual(await queue.getJobCountByTypes("waiting", "active", "failed"), 0);
    };
    await eventually("every acknowledged job runs", assertDone, WITHIN_MS);
  });

  test("Celery loses no acknowledged job", python, () => {
    return assertAllRun("celery", ["-m", "celery", "-A", "jobs", "worker", "--pool", "solo"]);
  });

  test("RQ loses no acknowledged job", python, () => {
    const url = `redis://127.0.0.1:${cluster.ports[1]}`;
    // RQ forks for each job, and each fork would otherwise import the application again.
    const program = "import jobs; from rq.cli import main; main()";
    return assertAllRun("rq", ["-c", program, "worker", "--url", url, names.rq]);
  });

  test("django-redis loses no acknowledged increment of two processes", python, async () => {
    const sums = (await Promise.all([0, 1].map((node) => sendAcrossKill("django", node)))).flat();
    const stored = Number(await cluster.clients[0].get(`:1:${names.django}`));
    // Each process can have had one increment with an unknown outcome.
    assert.ok(stored >= sums.length && stored <= sums.length + 2, `${stored} of ${sums.length}`);
  });
});

test("@fastify/rate-limit: the limit is shared with one node down", () => {
  return assertSharedLimit(`{${names.bullmq}}`);
});
