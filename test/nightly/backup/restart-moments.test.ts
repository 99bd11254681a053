/** Restores the moments around the restarts of a real process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Archive } from "#src/backup/archive/archive.ts";
import { Snapshot } from "#src/backup/archive/snapshot.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { userKeyOf } from "#src/core/model/keys/key.ts";
import { newDirectory } from "../../support/backups.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { follow } from "../../long/backup/follower.ts";

const LATE_MS_MAX = 20;
const MARGIN_MS = 100;
const MOMENTS = 50;

test("restart: a restore has no write that was called after its moment", async (t) => {
  const cluster = await DurableCluster.start({ args: SMALL_RESERVE });
  t.after(() => cluster.end());
  await using db = await cluster.connect();
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  const running = await follow(t, dir, ...node);

  const writes: { calledAt: number; acknowledgedAt: number }[] = [];
  const load = new AbortController();
  t.after(() => load.abort());
  const writing = (async () => {
    for (; !load.signal.aborted; await sleep(10)) {
      const calledAt = Date.now();
      await db.bucket("orders").put(`${writes.length}`, 1, { timeoutMs: 30_000 });
      writes.push({ calledAt, acknowledgedAt: Date.now() });
    }
  })();
  const fromMs = Date.now() + MARGIN_MS;
  for (const signal of ["SIGKILL", "SIGTERM"] as const) {
    await sleep(1_500);
    await cluster.stop(2, signal);
    await cluster.start(2);
  }
  await sleep(1_500);
  const toMs = Date.now();
  await sleep(MARGIN_MS);
  load.abort();
  await writing;
  assert.equal(await running.stop(), 0, running.stderr);

  const archive = await Archive.open(new DirectoryStore(dir));
  let [lateMs, missedMs] = [-Infinity, 0];
  for (let at = fromMs; at < toMs; at += Math.ceil((toMs - fromMs) / MOMENTS)) {
    await using snapshot = await Snapshot.load(archive, { at, bucket: "orders" });
    const restored = new Set<number>();
    for await (const { key } of snapshot.keys()) restored.add(Number(userKeyOf(key)));
    for (const [index, { calledAt, acknowledgedAt }] of writes.entries()) {
      if (restored.has(index)) lateMs = Math.max(lateMs, calledAt - at);
      else missedMs = Math.max(missedMs, at - acknowledgedAt);
    }
  }
  t.diagnostic(`the latest restored write was called ${lateMs} ms after its moment`);
  t.diagnostic(`the earliest missed write was acknowledged ${missedMs} ms before its moment`);
  // Load can only delay the entry of a write, so this limit holds on a slow machine too.
  assert.ok(lateMs <= LATE_MS_MAX);
});
