/**
 * Runs job queues, a Django cache and a Fastify rate limiter with their default settings against
 * three processes. The coordinator of their database is killed while all of them are busy.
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
import { eventually } from "../../support/eventually.ts";
import { applicationPython, debianProgram } from "../../support/programs.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

const JOBS = 60;
const VICTIM = 2;
const WITHIN_MS = 60_000;
const python = applicationPython();
const sidekiq = debianProgram("sidekiq", "ruby-sidekiq");
const appDirectory = join(import.meta.dirname, "../../../../test/support/applications");
const scratch = mkdtempSync(join(tmpdir(), "gramme-apps-"));
const children: ChildProcess[] = [];
const cluster = await RedisCluster.start();
after(async () => {
  // Celery and RQ fork, so each child has a process group of its own.
  for (const { pid, exitCode, signalCode } of children) {
    if ((exitCode ?? signalCode) === null) process.kill(-pid!, "SIGKILL");
  }
  await cluster[Symbol.asyncDispose]();
  rmSync(scratch, { recursive: true });
});

await cluster.clients[0].del("probe");
const receipt = (await cluster.clients[0].call("GRAMME.RECEIPT")) as string[];
const coordinator = Number(receipt[receipt.indexOf("coordinator") + 1]!.slice(1));
/** The indexes of the nodes, with the coordinator in the place `VICTIM`. */
const nodes = [1, 2, 0].map((offset) => (coordinator + offset) % 3);
const portOf = (node: number): number => cluster.ports[nodes[node]!]!;

function connectionTo(node: number): { connection: { host: string; port: number } } {
  return { connection: { host: "127.0.0.1", port: portOf(node) } };
}

test("BullMQ: a flow over two queues completes, and lists the workers of all nodes", async (t) => {
  const [parents, flows] = [
    new Queue("orders", connectionTo(0)),
    new FlowProducer(connectionTo(0)),
  ];
  const events = new QueueEvents("orders", connectionTo(0));
  const workers = [
    new Worker(
      "orders",
      async (job) => Object.values(await job.getChildrenValues()),
      connectionTo(1),
    ),
    new Worker("parcels", async ({ data }) => data as unknown, connectionTo(2)),
  ];
  t.after(() => Promise.all([parents, flows, events, ...workers].map((each) => each.close())));
  await Promise.all([events, ...workers].map((each) => each.waitUntilReady()));
  const parcel = { name: "pack", queueName: "parcels", data: 7 };
  const { job } = await flows.add({ name: "ship", queueName: "orders", children: [parcel] });
  assert.deepEqual(await job.waitUntilFinished(events, WITHIN_MS), [7]);
  assert.equal((await parents.getWorkers()).length, 1);
});

test("BullMQ: runs delays, priorities, retries and flows, and reports their events", async (t) => {
  const name = "features";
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
      await server.register(rateLimit, { ...limits, redis: cluster.connect(nodes[node]!) });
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
  readonly #waiting = new Set([
    "bullmq",
    ...(python.skip ? [] : ["celery", "rq", "django"]),
    ...(sidekiq.skip ? [] : ["sidekiq"]),
  ]);

  get isDone(): boolean {
    return this.#waiting.size === 0;
  }

  onAcknowledged(application: string, count: number): void {
    if (count < JOBS / 3 || !this.#waiting.delete(application)) return;
    if (this.isDone) cluster.nodes[coordinator]!.kill("SIGKILL");
  }
}

const killer = new Killer();

function start(application: Application, node: number, [program, ...args]: string[]): ChildProcess {
  const env = {
    ...process.env,
    PYTHONDONTWRITEBYTECODE: "1",
    REDIS_URL: `redis://127.0.0.1:${portOf(node)}`,
    DONE_FILE: join(scratch, application),
  };
  const child = spawn(program!, args, { cwd: appDirectory, env, stdio: "pipe", detached: true });
  child.stderr.on("data", (text: Buffer) => (logs[application] += text.toString()));
  children.push(child);
  return child;
}

const logs = { celery: "", rq: "", django: "", sidekiq: "" };
type Application = keyof typeof logs;

/** Sends until `JOBS` have been acknowledged after the kill. Returns what the sender printed. */
async function sendAcrossKill(application: Application, node: number): Promise<number[]> {
  const command =
    application === "sidekiq" ? ["ruby", "jobs.rb"] : [python.path, "jobs.py", application];
  const sender = start(application, node, command);
  const lines = createInterface({ input: sender.stdout! });
  const acknowledged: number[] = [];
  let afterKill = 0;
  sender.stdin!.write("\n");
  for await (const line of lines) {
    assert.notEqual(line, "", `a call failed: ${logs[application]}`);
    acknowledged.push(Number(line));
    killer.onAcknowledged(application, acknowledged.length);
    // An application that started early slows down, so that its backlog stays small.
    if (!killer.isDone && acknowledged.length > JOBS) await sleep(100);
    if (killer.isDone && ++afterKill === JOBS / 3) sender.stdin!.end();
    else sender.stdin!.write("\n");
  }
  assert.ok(afterKill >= JOBS / 3, logs[application]);
  return acknowledged;
}

async function assertAllRun(application: Application, worker: string[]): Promise<void> {
  writeFileSync(join(scratch, application), "");
  start(application, 1, worker).stdout!.resume();
  const acknowledged = await sendAcrossKill(application, 0);
  await eventually(
    `every acknowledged ${application} job runs`,
    async () => {
      const done = readFileSync(join(scratch, application), "utf8").split("\n").map(Number);
      const missing = acknowledged.filter((each) => !done.includes(each));
      assert.ok(
        missing.length === 0,
        `${logs[application].slice(-2_000)}\n${missing.join()} did not run`,
      );
    },
    WITHIN_MS,
  );
}

describe("when the coordinator of their keys is killed", { concurrency: true }, () => {
  test("BullMQ loses no acknowledged job, even one that a worker on that node had", async (t) => {
    const name = "mail";
    const done = new Set<number>();
    const stalls = { lockDuration: 2_000, stalledInterval: 1_000, maxStalledCount: 20 };
    const workers = [1, VICTIM].map((node) => {
      const retries = node === VICTIM && { retryStrategy: () => null };
      const connection = { ...connectionTo(node).connection, ...retries };
      const options = { connection, ...stalls, concurrency: 4 };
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
      await queue.add("job", number);
      acknowledged.push(number);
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
    return assertAllRun("celery", [python.path, "-m", "celery", "-A", "jobs", "worker"]);
  });

  test("Sidekiq loses no acknowledged job", sidekiq, () => {
    return assertAllRun("sidekiq", [sidekiq.path, "-r", "./jobs.rb"]);
  });

  test("RQ loses no acknowledged job", python, () => {
    const url = `redis://127.0.0.1:${portOf(1)}`;
    // RQ forks for each job, and each fork would otherwise import the application again.
    const program = "import jobs; from rq.cli import main; main()";
    return assertAllRun("rq", [python.path, "-c", program, "worker", "--url", url]);
  });

  test("django-redis loses no acknowledged increment of two processes", python, async () => {
    const sums = (await Promise.all([0, 1].map((node) => sendAcrossKill("django", node)))).flat();
    const stored = Number(await cluster.connect(nodes[0]!).get(":1:hits"));
    assert.equal(stored, sums.length);
  });
});

test("@fastify/rate-limit: the limit is shared with one node down", () => {
  return assertSharedLimit("after");
});
