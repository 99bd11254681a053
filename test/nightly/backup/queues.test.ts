/** Backs up queues, and runs their jobs in another cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Queue } from "gramme";
import { eventually } from "../../support/eventually.ts";
import { FILLED_COUNTS, fillQueue } from "../../support/filled-queue.ts";
import { backUp, withDev } from "../../long/backup/backup-commands.ts";

const QUEUES = [["sharded"], ["grouped", "main"]] as const;
const TENANTS = Array.from({ length: 40 }, (_, at) => `tenant ${at}`);
const IDS = [3, 1, 2];

const dir = await withDev(["--memory"], 3, async (dev) => {
  await using db = await connect(dev.addresses);
  for (const [name, group] of QUEUES) {
    const queue = await fillQueue(db, name, group);
    await queue.enqueue(["soon", 1], "soon", { delayMs: 1_000 });
    await queue.schedule("tick", "* * * * * *", "tick");
  }
  const hooks = db.queue<number>("hooks", undefined, { ordered: true });
  for (const id of IDS) await Promise.all(TENANTS.map((each) => hooks.enqueue([each, id], id)));
  return await backUp(dev);
});

/** Runs a worker while `use` runs. */
async function withWorker<V>(
  queue: Queue<V>,
  use: (seen: readonly { key: unknown; value: V }[]) => Promise<void>,
): Promise<void> {
  const [abort, seen] = [new AbortController(), [] as { key: unknown; value: V }[]];
  const options = { backoffMs: 1, onError: () => {}, signal: abort.signal };
  const done = queue.work(({ key, value }) => seen.push({ key, value }), options);
  await use(seen).finally(() => abort.abort());
  await done;
}

test("backup: a new cluster has the jobs in every state, and runs them in order", async () => {
  await withDev(["--memory", "--partitions", "32"], 2, async (dev) => {
    const { keys, restored } = await dev.json(["restore", dir]);
    assert.equal(restored, keys);
    assert.equal((await dev.json(["restore", dir]))["present"], keys);
    await using db = await connect(dev.addresses);
    for (const [name, group] of QUEUES) {
      const queue = (group === undefined ? db : db.group(group)).queue<string>(name);
      const { counts } = await queue.stats();
      assert.deepEqual(counts, { ...FILLED_COUNTS, waiting: 4, scheduled: 2 });
      assert.equal((await queue.get(["dead", 1]))?.error, "no such mailbox");
      await withWorker(queue, async (seen) => {
        const values = (): string[] => seen.map(({ value }) => value);
        await eventually("the jobs have run", async () => {
          const all = ["ada 1", "ada 2", "ada 3", "ready", "running", "soon", "tick"];
          assert.deepEqual([...new Set(values())].sort(), all);
        });
        const ordered = values().filter((value) => value.startsWith("ada"));
        assert.deepEqual(ordered, ["ada 3", "ada 1", "ada 2"]);
      });
    }
  });
});

test("backup: ordered jobs run even if their queue is in use during the restore", async () => {
  await withDev(["--memory"], 3, async (dev) => {
    await using db = await connect(dev.addresses);
    const hooks = db.queue<number>("hooks", undefined, { ordered: true });
    // One tenant's list has another entry during the restore, and one has been deleted.
    await hooks.enqueue([TENANTS[0]!, 9], 9, { delayMs: 3_600_000 });
    await hooks.enqueue([TENANTS[1]!, 9], 9);
    await withWorker(hooks, async (seen) => {
      await dev.json(["restore", dir, "--bucket", "hooks"]);
      await hooks.cancel([TENANTS[0]!, 9]);
      await eventually("the jobs have run", async () => {
        for (const tenant of TENANTS) {
          const own = seen.filter(
            ({ key, value }) => (key as unknown[])[0] === tenant && value < 9,
          );
          assert.deepEqual(
            own.map(({ value }) => value),
            IDS,
            tenant,
          );
        }
      });
    });
  });
});

test("backup: restored ordered jobs come first, and a prefix is enough to restore a queue", async () => {
  await withDev(["--memory"], 2, async (dev) => {
    await using db = await connect(dev.addresses);
    const [tenant] = TENANTS as [string];
    const restore = ["restore", dir, "--bucket", "hooks", "--prefix", JSON.stringify([tenant])];
    await dev.json(restore);
    const hooks = db.queue<number>("hooks", undefined, { ordered: true });
    const stop = new AbortController();
    await hooks.work(({ value }) => value === IDS[1] && stop.abort(), { signal: stop.signal });
    await hooks.enqueue([tenant, 9], 9);
    await dev.json([...restore, "--overwrite"]);
    await withWorker(hooks, async (seen) => {
      await eventually("the jobs have run", async () => assert.equal(seen.length, 4));
      assert.deepEqual(
        seen.map(({ value }) => value),
        [...IDS, 9],
      );
    });
  });
});

test("backup: a restored ordered job does not start beside a running one", async () => {
  await withDev(["--memory"], 2, async (dev) => {
    await using db = await connect(dev.addresses);
    const [tenant] = TENANTS as [string];
    const hooks = db.queue<number>("hooks", undefined, { ordered: true });
    const [seen, running, stop] = [
      [] as unknown[],
      Promise.withResolvers<void>(),
      new AbortController(),
    ];
    const handler = async ({ value }: { value: number }): Promise<void> => {
      seen.push(value);
      if (value === 9) await running.promise.then(() => seen.push("ended"));
    };
    const done = hooks.work(handler, { signal: stop.signal });
    await hooks.enqueue([tenant, 9], 9);
    await eventually("the first job", async () => assert.deepEqual(seen, [9]));
    await dev.json(["restore", dir, "--bucket", "hooks", "--prefix", JSON.stringify([tenant])]);
    await eventually("the trigger", async () => {
      const trigger = await db
        .bucket<{ state: string }>("hooks")
        .get([tenant, "~gramme", "trigger"]);
      assert.notEqual(trigger?.state, "ready");
    });
    running.resolve();
    await eventually("the restored jobs", async () => assert.deepEqual(seen, [9, "ended", ...IDS]));
    stop.abort();
    await done;
  });
});

test("backup: a restored ordered job does not overtake one that waits for its retry", async () => {
  await withDev(["--memory"], 2, async (dev) => {
    await using db = await connect(dev.addresses);
    const [tenant] = TENANTS as [string];
    const hooks = db.queue<number>("hooks", undefined, { ordered: true });
    const failed = new AbortController();
    const refuse = (): never => assert.fail("refused");
    await hooks.enqueue([tenant, 9], 9);
    await hooks.work(refuse, {
      backoffMs: 1,
      onError: () => failed.abort(),
      signal: failed.signal,
    });
    await dev.json(["restore", dir, "--bucket", "hooks", "--prefix", JSON.stringify([tenant])]);
    await withWorker(hooks, async (seen) => {
      await eventually("the jobs have run", async () => assert.equal(seen.length, 4));
      assert.deepEqual(
        seen.map(({ value }) => value),
        [9, ...IDS],
      );
    });
  });
});
