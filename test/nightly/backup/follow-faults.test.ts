/** Runs a continuous backup through a lost quorum and damaged files. */
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { newDirectory } from "../../support/backups.ts";
import { Dev, gramme, grammeJson } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { follow, type Period, WITHIN_MS } from "../../long/backup/follower.ts";

test("follow: waits while a quorum is down, and continues without a gap", async (t) => {
  const dev = await Dev.start(["--memory"]);
  const paused = (await dev.pids()).get("n1")!;
  t.after(() => {
    process.kill(paused, "SIGCONT");
    return dev.stop();
  });
  const [dir, node] = [newDirectory(), ["--node", dev.addresses[0]!]];
  await dev.killNode("n2");
  const running = await follow(t, dir, "--base-interval", "1s", ...node);
  await grammeJson(["put", "before", "1", ...node]);
  process.kill(paused, "SIGSTOP");
  const logs = (message: RegExp): Promise<void> =>
    eventually(`${message}`, async () => assert.match(running.stderr, message), WITHIN_MS);
  await logs(/the journal waits for unreachable members/);
  process.kill(paused, "SIGCONT");
  await logs(/the journal advances again/);
  await eventually("a write", () => grammeJson(["put", "after", "1", ...node]));
  assert.equal(await running.stop(), 0, running.stderr);
  const { keys, periods } = await grammeJson(["verify", dir]);
  assert.deepEqual([keys, (periods as Period[]).length], [2, 1]);
});

test("follow: starts over after a damaged manifest or last segment", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  await grammeJson(["put", "a", "1", ...node]);
  assert.equal(await (await follow(t, dir, ...node)).stop(), 0);
  for (const kind of ["manifest", "journal"]) {
    const name = readdirSync(dir)
      .toSorted()
      .findLast((each) => each.includes(kind))!;
    writeFileSync(join(dir, name), "damaged");
    const next = await follow(t, dir, ...node);
    assert.equal(await next.stop(), 0, next.stderr);
    assert.ok(next.stderr.includes(`${name} is unreadable`), next.stderr);
    assert.equal((await grammeJson(["restore", dir, "--dry-run", ...node]))["present"], 1);
  }
  assert.equal((await gramme(["verify", dir])).code, 6);
});

test("follow: a damaged segment does not block the moments before it", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const [dir, node] = [newDirectory(), ["--node", cluster.addresses[0]!]];
  const running = await follow(t, dir, ...node);
  const segments = (): string[] => readdirSync(dir).filter((name) => /journal-\d+$/.test(name));
  const [at, count] = [new Date().toISOString(), segments().length];
  await eventually("three more segments", async () => {
    await grammeJson(["put", "a", "1", ...node]);
    assert.ok(segments().length >= count + 3);
  });
  assert.equal(await running.stop(), 0, running.stderr);
  writeFileSync(join(dir, segments().toSorted().at(-1)!), "damaged");
  assert.equal((await grammeJson(["restore", dir, "--at", at, ...node]))["restored"], 0);
});
