/** Tests recovery with real processes when members are gone for good. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Store, text } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";

const KEYS = Array.from({ length: 20 }, (_, index) => `key-${index}`);
const PATIENT = { retries: 50, timeoutMs: 10_000 } as const;
const WITHIN_MS = 90_000;

test("last copy: a three-node cluster continues after two nodes are lost", async () => {
  await withCluster(3, async (cluster, run) => {
    await write(cluster);
    const change = ["layout", "apply", "--replicas", "1", "--remove", "n1,n2"];
    const forced = [...change, "--accept-data-loss", "n1,n2"];
    assert.match((await run(forced)).text, /n1 is running, so it cannot be declared lost/);
    await cluster.kill(1, 2);
    const rejected = await run(change);
    assert.equal(rejected.code, 3);
    assert.match(rejected.text, /start n1, n2, .*--accept-data-loss n1,n2 --force \(this loses/);
    const applied = await run(forced);
    assert.equal(applied.code, 0, applied.text);
    assert.match(applied.text, /16 partitions of 16 .*Writes that only n1, n2 stored are lost/);
    await verify(cluster);
    assert.match((await run(forced)).text, /nothing to change/);
  });
});

test("last copy: a blocked change names the nodes that it needs, and then completes", async () => {
  await withCluster(5, async (cluster, run) => {
    await write(cluster);
    await cluster.kill(3, 4);
    const change = ["layout", "apply", "--remove", "n3", "--remove", "n4"];
    assert.equal((await run([...change, "--no-wait"])).code, 0);
    await until(run, ["layout"], /start n3: more than half .*start n4: .*--accept-data-loss n3,n4/);
    const mistaken = await run([...change, "--accept-data-loss", "n2"]);
    assert.equal(mistaken.code, 2);
    assert.match(mistaken.text, /n2 cannot be declared lost: the change must remove or replace/);
    assert.equal((await run(["layout", "pause"])).code, 0);
    assert.equal((await run([...change, "--accept-data-loss", "n3,n4", "--no-wait"])).code, 0);
    assert.match((await run(["layout", "revert"])).text, /because it declared n3, n4 lost/);
    const resumed = await run(["layout", "resume"]);
    assert.equal(resumed.code, 0, resumed.text);
    await verify(cluster);
  });
});

test("last copy: the advised command works after a second death during a repair", async () => {
  await withCluster(6, async (cluster, run) => {
    await write(cluster);
    await cluster.kill(5);
    assert.equal((await run(["layout", "apply", "--remove", "n5", "--no-wait"])).code, 0);
    await cluster.kill(4);
    await until(run, ["layout"], /start n4: more than half|n4 is unreachable, which blocks/);
    const advice = /run gramme (layout apply --remove n4(?:,n5)?(?: --accept-data-loss n4,n5)?)/;
    const command = advice.exec(await until(run, ["status"], advice))![1]!;
    const applied = await run(command.split(" "));
    assert.equal(applied.code, 0, applied.text);
    await verify(cluster);
    await until(run, ["status"], /healthy: 4 of 4 nodes up/);
  });
});

test("restored disk: the check does not wait for a member that was removed", async () => {
  await withCluster(3, async (cluster, run) => {
    const copy = join(cluster.root, "copy");
    await cluster.stop(1);
    copyDirectory(cluster.directory(1), copy);
    await cluster.start(1);
    const applied = await run(["layout", "apply", "--replicas", "2", "--remove", "n2"]);
    assert.equal(applied.code, 0, applied.text);
    await cluster.kill(1, 2);
    const { peers } = await cluster.status(0);
    assert.deepEqual(
      peers.map(({ id }) => id),
      ["n1"],
    );
    rmSync(cluster.directory(1), { recursive: true });
    copyDirectory(copy, cluster.directory(1));
    await cluster.start(1, ["--restored", "--discard-restored-data"]);
  });
});

/** Runs a command against n0, and returns all of its output on one line. */
type Run = (args: readonly string[]) => Promise<{ readonly code: unknown; readonly text: string }>;

async function withCluster(
  count: number,
  use: (cluster: DurableCluster, run: Run) => Promise<void>,
): Promise<void> {
  const cluster = await DurableCluster.start({ count, args: SMALL_RESERVE });
  try {
    await use(cluster, async (args) => {
      const { code, stdout, stderr } = await gramme([...args, "--node", cluster.addresses[0]!]);
      return { code, text: (stdout + stderr).replaceAll(/\s+/g, " ") };
    });
  } finally {
    await cluster.end();
  }
}

async function until(run: Run, args: readonly string[], expected: RegExp): Promise<string> {
  const end = performance.now() + WITHIN_MS;
  for (; ; await sleep(2_000)) {
    const result = await run(args);
    if (expected.test(result.text)) return result.text;
    assert.ok(performance.now() < end, result.text);
  }
}

function write(cluster: DurableCluster): Promise<void> {
  return forEachKey(cluster, async (store, key) => {
    await store.bucket("plain", text).put(key, key, { ...PATIENT, w: "all" });
    await store.bucket("locks", text, { mode: "linearizable" }).put(key, key, PATIENT);
  });
}

function verify(cluster: DurableCluster): Promise<void> {
  return forEachKey(cluster, async (store, key) => {
    assert.equal(await store.bucket("plain", text).get(key, PATIENT), key);
    assert.equal(
      await store.bucket("locks", text, { mode: "linearizable" }).get(key, PATIENT),
      key,
    );
  });
}

async function forEachKey(
  cluster: DurableCluster,
  visit: (store: Store, key: string) => Promise<void>,
): Promise<void> {
  await using store = await cluster.connect([0]);
  for (const key of KEYS) await visit(store, key);
}
