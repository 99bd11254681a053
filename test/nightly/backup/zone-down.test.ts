/** A continuous backup of six processes in three zones goes on without one zone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { newDirectory } from "../../support/backups.ts";
import { gramme, grammeJson } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { follow, periodsOf, WITHIN_MS } from "../../long/backup/follower.ts";

const PATIENT = { timeoutMs: 20_000 };

test("zone down: a continuous backup gets all writes, and names the sloppy bucket", async (t) => {
  const zoneOf = (index: number): string => `z${index % 3}`;
  const cluster = await DurableCluster.start({ count: 6, args: SMALL_RESERVE, zoneOf });
  t.after(() => cluster.end());
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[1]!]];
  await using db = await cluster.connect();
  await eventually("all nodes vote", () => grammeJson(["status", "--check", ...node]), WITHIN_MS);
  await db.put("session", 0, PATIENT);
  const running = await follow(t, dir, ...node);

  await cluster.kill(0, 3);
  for (let at = 0; at < 50; at++) {
    await db.bucket(at % 2 === 0 ? "orders" : "payments").put(`k${at}`, at, PATIENT);
    await eventually("a write to default", () => db.put(`session ${at}`, at, PATIENT));
  }
  const writtenAt = performance.now();
  const hasAllWrites = async (): Promise<string> => {
    const { keys, moment, incompleteBuckets } = await grammeJson(["verify", dir]);
    assert.deepEqual([keys, incompleteBuckets], [101, ["default"]]);
    return String(moment);
  };
  const moment = await eventually("the backup has all writes", hasAllWrites, 60_000, 500);
  t.diagnostic(`the backup had all writes after ${Math.round(performance.now() - writtenAt)} ms`);

  const restore = ["restore", dir, "--at", moment, "--timeout", "30s", ...node];
  const isRestored = async (): Promise<void> => {
    const whole = await gramme([...restore, "--dry-run"]);
    assert.equal(whole.code, 0, whole.stderr);
    assert.match(whole.stderr, /the bucket default is incomplete/);
    const copy = await grammeJson([...restore, "--bucket", "orders", "--as", "copy"]);
    assert.deepEqual([copy["keys"], copy["incompleteBuckets"]], [25, []]);
  };
  await eventually("the restores", isRestored, WITHIN_MS);
  assert.doesNotMatch((await gramme(["status", ...node])).stdout, /Backups wait|backup has stop/);

  // The zone delivers the rest of its journals, which completes the moments of its absence.
  await Promise.all([cluster.start(0), cluster.start(3)]);
  const isComplete = async (): Promise<void> => {
    const { incompleteBuckets } = await grammeJson(["verify", dir, "--at", moment]);
    assert.deepEqual(incompleteBuckets, []);
  };
  await eventually("the moment is complete", isComplete, 60_000, 1_000);
  assert.equal(await running.stop(), 0, running.stderr);
  assert.equal((await periodsOf(dir)).length, 1);
});
