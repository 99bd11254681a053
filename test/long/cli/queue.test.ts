/** Tests `gramme queue`, and the queues in the HTTP API and the metrics, with real processes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { connect } from "gramme";
import { OpenStoreScope } from "#src/client/api/buckets.ts";
import { existingQueues } from "#src/client/api/queues/existing-queues.ts";
import { QueueClient } from "#src/client/api/queues/queue-client.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { failJobs, FILLED_COUNTS, fillQueue } from "../../support/filled-queue.ts";
import { at, freeBasePort } from "../../support/ports.ts";

const port = await freeBasePort(3);
const dev = await Dev.start(["--memory", "--http-port", `${port}`]);
const db = await connect(dev.addresses);
after(() => db.close().then(() => dev.stop()));

async function output(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await dev.run(["queue", ...args]);
  assert.equal(code, 0, stderr);
  return stdout;
}

async function scrape(node: number): Promise<string> {
  return (await fetch(`http://${at(port + node)}/metrics`)).text();
}

test("queue: stats and list show the jobs", async () => {
  assert.equal(await output(), "there are no queues\n");
  await fillQueue(db, "mails", "main");
  assert.match(await output(), /^mails +1 +3 +1 +1 +0 +1 +1 +\d.* \["ready",1\]$/m);
  const { queues } = JSON.parse(await output("stats", "mails", "--json"));
  assert.deepEqual([queues[0].counts, queues[0].oldestDue.tuple], [FILLED_COUNTS, ["ready", 1]]);
  const line = /^\["dead",1\]\t20\S+Z\t1\t"no such mailbox"\t"dead"\n$/;
  assert.match(await output("list", "mails", "--state", "dead"), line);
  const job = JSON.parse(await output("list", "mails", "--state", "waiting", "-l", "1", "--json"));
  assert.deepEqual([job.tuple[0], job.state, job.failures], ["ada", "waiting", 0]);
});

test("queue: a mistyped name is an error, and declares nothing", async () => {
  for (const [name, ...rest] of [
    ["stats"],
    ["list", "--state", "dead"],
    ["replay", "a"],
    ["cancel", "--all-dead"],
  ]) {
    const { code, stderr } = await dev.run(["queue", name!, "mials", ...rest]);
    assert.deepEqual([code, /there is no queue mials/.test(stderr)], [2, true]);
  }
  assert.doesNotMatch((await dev.run(["bucket", "list"])).stdout, /mials/);
});

test("queue: replay and cancel take one key, or all dead letters", async () => {
  const queue = db.queue<string>("hooks");
  for (const key of [["a", 1], ["a", 2], "b", "c"]) await queue.enqueue(key, "hook");
  await failJobs(queue, 4);
  assert.equal(await output("replay", "hooks", "--tuple", '["a",1]'), "replayed 1 job\n");
  assert.equal((await dev.run(["queue", "replay", "hooks", "--tuple", '["a",1]'])).code, 1);
  assert.equal(await output("cancel", "hooks", "--tuple", '["a",2]'), "canceled 1 job\n");
  assert.equal((await dev.run(["queue", "cancel", "hooks"])).code, 2);
  assert.equal(await output("replay", "hooks", "--all-dead", "--json"), '{"replayed":2}\n');
  await failJobs(queue, 3);
  await queue.enqueue("kept", "hook");
  assert.equal(await output("cancel", "hooks", "--all-dead", "--json"), '{"canceled":3}\n');
  assert.equal((await queue.get("kept"))?.state, "ready");
});

test("queue: --all-dead takes no later dead letter, and no job that was replayed", async (t) => {
  const queue = db.queue("late");
  await queue.enqueue("replayed", 1);
  await db
    .bucket("late")
    .put(["later", "~gramme", "dead"], { state: "dead", at: Date.now() + 3_600_000 });
  assert.equal(await output("replay", "late", "--all-dead"), "replayed 0 jobs\n");
  const client = await RemoteClient.connect(dev.addresses);
  t.after(() => client.close());
  const queues = existingQueues(new OpenStoreScope(client, () => [], client));
  const late = new QueueClient(queues.find(({ name }) => name === "late")!);
  assert.equal(await late.cancel("replayed", "dead"), false);
});

test("queue: every node has the metrics of a queue, until it is dropped", async () => {
  await fillQueue(db, "measured");
  for (const node of [0, 2]) {
    await eventually("the metrics", async () => {
      const text = await scrape(node);
      assert.match(text, /^gramme_queue_jobs{queue="measured",state="waiting"} 3$/m);
      assert.match(text, /^gramme_queue_oldest_due_age_seconds{queue="measured"} (?!0$)\d/m);
    });
  }
  await db.bucket("measured").drop();
  await eventually("no metrics", async () =>
    assert.doesNotMatch(await scrape(0), /queue="measured"/),
  );
});

test("queue: the bucket command changes the tenant limit", async () => {
  await db.queue("limited").enqueue(["a", 1], 1);
  const set = (bucket: string) => dev.run(["bucket", "set", bucket, "--tenant-limit", "3"]);
  assert.equal((await set("limited")).code, 0);
  await db.queue("limited", undefined, { tenantLimit: 3 }).enqueue(["a", 2], 2);
  assert.match((await set("no-queue")).stderr, /only a queue/);
});
