/** Fills a queue with jobs in every state. */
import type { Queue, Store } from "gramme";
import { eventually } from "./eventually.ts";
import { storeJobs } from "./job-records.ts";
import assert from "node:assert/strict";

export const FILLED_COUNTS = {
  delayed: 1,
  waiting: 3,
  ready: 1,
  running: 1,
  stopping: 0,
  dead: 1,
  scheduled: 1,
};

/**
 * The value of each job is its first key part, or for the ordered ones `ada 3`, `ada 1`, `ada 2`.
 * `admin` sets the tenant limit, which a declaration cannot do once the queue exists.
 */
export async function fillQueue(
  db: Store,
  name: string,
  group?: string,
  admin: Store = db,
): Promise<Queue<string>> {
  const place = group === undefined ? db : db.group(group);
  const queue = place.queue<string>(name);
  await queue.enqueue(["dead", 1], "dead");
  await failJobs(queue, 1);
  await queue.enqueue(["delayed", 1], "delayed", { delayMs: 3_600_000 });
  await queue.enqueue(["ready", 1], "ready");
  // This is what a worker leaves behind when its process ends.
  const running = { state: "running", at: Date.now() + 1_000, claim: "c" } as const;
  await storeJobs(db, name, [[["running", 1], { ...running, isStarted: true, value: "running" }]]);
  await admin.bucket(name).configure({ tenantLimit: 1 });
  await eventually("the limit", async () =>
    assert.equal(db.bucket(name).settings()?.tenantLimit, 1),
  );
  for (const id of [3, 1, 2]) await queue.enqueue(["ada", id], `ada ${id}`);
  await queue.schedule("digest", "0 0 1 1 *", "digest");
  return queue;
}

/** Runs a worker that fails every job, until the queue has this many dead letters. */
export async function failJobs(queue: Queue<string>, count: number): Promise<void> {
  const abort = new AbortController();
  const fail = (): never => assert.fail("no such mailbox");
  const done = queue.work(fail, { retries: 0, onError: () => {}, signal: abort.signal });
  try {
    await eventually("the dead letters", async () => {
      assert.equal((await queue.stats()).counts.dead, count);
    });
  } finally {
    abort.abort();
    await done;
  }
}
