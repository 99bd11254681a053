/** Tests the statistics of queues. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { open } from "gramme";
import { JobStore } from "#src/client/api/queues/job-store.ts";
import { FILLED_COUNTS, fillQueue } from "../../support/filled-queue.ts";
import { storeJobs } from "../../support/job-records.ts";

const db = await open({ memory: true });
after(() => db.close());

const HOUR_MS = 3_600_000;

test("the counts have each job once, and no internal record", async () => {
  const { counts, capped, oldestDue } = await (await fillQueue(db, "filled")).stats();
  assert.deepEqual([counts, capped], [FILLED_COUNTS, []]);
  assert.deepEqual([oldestDue?.key, oldestDue?.state], [["ready", 1], "ready"]);
});

test("a future job and a dead letter are not due, and whatever waits for a worker is", async () => {
  const [queue, bucket] = [db.queue("due"), db.bucket("due")];
  await queue.enqueue("later", 1, { delayMs: HOUR_MS });
  await bucket.put(["letter", "~gramme", "dead"], { state: "dead", at: 1 });
  assert.equal((await queue.stats()).oldestDue, undefined);
  const states = ["delayed", "waiting", "ready", "running", "stopping", "scheduled"] as const;
  for (const [at, state] of states.entries()) {
    const record = { state, at: Date.now() - (at + 1.5) * HOUR_MS };
    if (state === "scheduled") await bucket.put([state, "~gramme", "schedule"], record);
    else await storeJobs(db, "due", [[[state], record]]);
    const { ageMs, ...oldest } = (await queue.stats()).oldestDue!;
    assert.deepEqual([oldest, Math.floor(ageMs / HOUR_MS)], [{ key: [state], state }, at + 1]);
  }
});

test("a backlog caps its count, and does not hide the older job of a later lane", async (t) => {
  const queue = db.queue("backlog");
  await queue.stats();
  const at = Date.now();
  for (let first = 0; first < 13_000; first += 500) {
    const ids = Array.from({ length: 500 }, (_, each) => first + each);
    await storeJobs(
      db,
      "backlog",
      ids.map((id) => [["big", id], { tenant: 1, at }]),
    );
  }
  await storeJobs(db, "backlog", [[["small", 1], { tenant: 2, at: at - HOUR_MS }]]);
  const [list, read] = [
    t.mock.method(JobStore.prototype, "list"),
    t.mock.method(JobStore.prototype, "read"),
  ];
  const { counts, capped, oldestDue } = await queue.stats();
  assert.deepEqual([counts.ready, capped, oldestDue?.key], [10_000, ["ready"], ["small", 1]]);
  assert.deepEqual([list.mock.callCount(), read.mock.callCount()], [17, 1]);
});
