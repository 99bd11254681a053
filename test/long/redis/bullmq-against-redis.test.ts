/**
 * Records the commands of a BullMQ session that uses all its scripts, and replays them on a node
 * and on a real Redis server. The replies must be equal, apart from times and the order of hash
 * fields.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { FlowProducer, type Job, Queue, RedisRelayBackend, Worker } from "bullmq";
import { Redis } from "ioredis";
import { redisNode } from "../../support/redis/raw-redis-client.ts";
import { skip, startRedis } from "../../support/redis/redis-reference.ts";

const SCRIPTS = Object.values(
  createRequire(import.meta.url)("bullmq/dist/cjs/scripts/index.js") as object,
) as readonly { name: string; content: string }[];
const NOT_REPLAYED = /^(hello|info|client|multi|exec|quit|bzpopmin|xread)$/;
/** These return keys, the fields of a hash or the members of a set. */
const UNORDERED = /^(hgetall|scan|keys|moveTo(Active|Finished)|getJob(s|Scheduler)|paginate|relay)/;
const NAME = "{q}";
const HOUR = 3_600_000;

interface Session {
  readonly options: { readonly connection: { readonly port: number } };
  /** Runs a script that the API of BullMQ does not reach on Redis 7. */
  readonly runScript: (name: string, keys: string[], ...args: string[]) => Promise<unknown>;
}

async function useQueue({ options, runScript }: Session): Promise<void> {
  const queue = new Queue(NAME, options);
  const flows = new FlowProducer(options);
  const limiter = { max: 1_000, duration: HOUR };
  const metrics = { maxDataPoints: 5 };
  const worker = new Worker(NAME, null, { ...options, limiter, metrics, lockDuration: HOUR });
  const take = (): Promise<Job> => worker.getNextJob("token", { block: false });
  const finishAll = async (): Promise<void> => {
    for (let job; (job = await take()) !== undefined;) {
      if (job.name === "bad") await job.moveToFailed(new Error("bad"), "token");
      else await job.moveToCompleted({ sum: 1.5 }, "token", false);
    }
  };
  try {
    await queue.setGlobalConcurrency(9);
    await queue.add("plain", { text: "é/\n" }, { attempts: 3, keepLogs: 1 });
    let job = await take();
    await job.updateData([1]);
    await job.updateProgress(50);
    await job.log("row");
    await job.extendLock("token", HOUR);
    await worker.extendJobLocks([job.id!], ["token"], HOUR);
    await job.moveToFailed(new Error("again"), "token");
    await (await take()).moveToWait("token");
    await (await take()).moveToDelayed(Date.now() + HOUR, "token");
    await job.changeDelay(2 * HOUR);
    await job.promote();
    await job.changePriority({ priority: 7 });
    await queue.add("urgent", {}, { priority: 1, removeOnComplete: { count: 5, age: 60 } });
    await queue.add("late", {}, { delay: HOUR });
    const bad = await queue.add("bad", {}, { lifo: true });
    for (const data of [1, 2]) await queue.add("once", data, { deduplication: { id: "d" } });
    await queue.removeDeduplicationKey("d");
    await (await queue.add("twice", 1, { deduplication: { id: "e" } })).removeDeduplicationKey();
    await queue.upsertJobScheduler("hourly", { every: HOUR }, { data: 1 });
    await queue.getJobScheduler("hourly");
    await queue.pause();
    await queue.getCountsPerPriority([0, 1, 7]);
    await queue.resume();
    const children = ["a", "b", "bad", "c"].map((name) => {
      return { name, queueName: NAME, opts: { jobId: name, ignoreDependencyOnFailure: true } };
    });
    const flow = await flows.add({ name: "parent", queueName: NAME, children });
    await flow.children![3]!.job.removeChildDependency();
    await queue.getDependencies(flow.job.id!, "pending", 0, -1);
    await finishAll();
    await flow.job.getDependenciesCount();
    await flow.job.removeUnprocessedChildren();
    await bad.retry();
    job = await take();
    await job.moveToWaitingChildren("token");
    await Promise.all([job.getState(), job.isActive(), queue.isMaxed(), queue.getRateLimitTtl(1)]);
    await Promise.all([queue.getJobCounts(), queue.getJobs(), queue.getMetrics("completed")]);
    const key = (name: string): string => queue.toKey(name);
    const states = "completed failed delayed active wait paused waiting-children prioritized";
    await runScript("getState", states.split(" ").map(key), job.id!);
    await runScript("isJobInList", [key("active")], job.id!);
    await runScript("saveStacktrace", [key(job.id!)], "[]", "reason");
    await runScript("releaseLock", [key(`${job.id}:lock`)], "other token", "0");
    await queue.getRanges(["completed", "delayed"]);
    await queue.getBackend().isFinished(job.id!, true);
    await worker.getBackend().moveStalledJobsToWait();
    await queue.removeJobScheduler("hourly");
    await queue.retryJobs();
    await queue.promoteJobs();
    await flow.job.remove();
    await queue.clean(0, 2, "completed");
    await queue.removeOrphanedJobs();
    await queue.drain(true);
    await queue.obliterate({ force: true });
  } finally {
    await Promise.all([queue.close(), flows.close(), worker.close()]);
  }
}

async function useRelay({ options, runScript }: Session): Promise<void> {
  const relay = new RedisRelayBackend({ ...options, namespace: "n", nodeId: "a" });
  try {
    await relay.registerNode("a", HOUR);
    await relay.registerNode("gone", 1);
    await relay.heartbeat("a", HOUR);
    await relay.subscribe("a", "endpoint", "news.*");
    await relay.publish("news.today", "1", { ts: Date.now(), retainMs: HOUR, maxSize: 1_000 });
    await relay.subscribe("a", "other", "news.today");
    const { cursor } = await relay.readInbox("a", "0-0", { blockMs: 1, count: 5 });
    const base = "bull::relay:{n}";
    await runScript("relayAckInbox", [`${base}:nodes`], base, "a", cursor);
    await relay.trimInbox("a", cursor, 10);
    await Promise.all([relay.getCounts(), relay.getPatterns(0, -1), relay.getNamespaces()]);
    await relay.deleteRetained("news.today");
    await relay.removeEndpoint("a", "endpoint");
    await relay.unregisterNode("a");
    await relay.sweep(10);
  } finally {
    await relay.close();
  }
}

function normal(value: unknown, isUnordered: boolean): unknown {
  if (typeof value === "object" && value !== null) {
    const list: unknown[] = Array.isArray(value) ? value : Object.entries(value);
    const elements = list.map((each) => JSON.stringify(normal(each, isUnordered)));
    return (isUnordered ? elements.sort() : elements).map((each): unknown => JSON.parse(each));
  }
  // A time, a stream ID, or a TTL of almost an hour.
  const text = JSON.stringify(value).replaceAll(
    /\b(\d{13}(-\d+)?|[12]\d{15}|3[56]\d{5})\b/g,
    "TIME",
  );
  // `cjson.encode` writes the fields of an object in the order of `pairs`.
  return text.startsWith('"{') ? text.split(/[{,}]/).sort().join() : text;
}

test("BullMQ: its scripts give the same replies as on Redis", { skip }, async (t) => {
  const port = await startRedis(t);
  const sent = t.mock.method(Redis.prototype, "sendCommand");
  const redis = new Redis(port);
  t.after(() => redis.disconnect());
  const session: Session = {
    options: { connection: { port } },
    runScript: (name, keys, ...args) => {
      const { content } = SCRIPTS.find((script) => script.name === name)!;
      return redis.eval(content, keys.length, ...keys, ...args);
    },
  };
  await useQueue(session);
  await useRelay(session);
  const commands = new Set(sent.mock.calls.map((call) => call.arguments[0]));
  sent.mock.restore();

  await using node = await redisNode();
  const gramme = new Redis(node.port);
  t.after(() => gramme.disconnect());
  const compare = async (label: string, name: string, ...args: (string | Buffer)[]) => {
    const replies = [gramme, redis].map((client) => client.call(name, args).catch(String));
    const [got, expected] = (await Promise.all(replies)).map((reply) => {
      return normal(reply, UNORDERED.test(label));
    });
    assert.deepEqual([label, got], [label, expected]);
  };
  await compare("flushall", "flushall");
  const unused = new Set(SCRIPTS.map(({ name }) => name));
  const names = new Map<unknown, string>();
  for (const { name, content } of SCRIPTS) {
    names.set(content, name).set(createHash("sha1").update(content).digest("hex"), name);
    await compare(name, "script", "load", content);
  }
  for (const { name, args } of commands) {
    if (NOT_REPLAYED.test(name)) continue;
    const label = names.get(args[0]) ?? name;
    unused.delete(label);
    // The short lease must end on both servers.
    if (label === "relayHeartbeat") await sleep(5);
    if (label === "obliterate") await compare("events", "xrange", `bull:${NAME}:events`, "-", "+");
    await compare(label, name, ...(args as string[]));
  }
  await compare("keys", "keys", "*");
  assert.deepEqual([...unused], []);
});
