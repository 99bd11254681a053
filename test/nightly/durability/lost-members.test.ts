/** Tests layout changes and restores while several members are gone for good. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { copyDirectory } from "../../support/copy-directory.ts";
import { type Run, verify, withCluster, write } from "../../long/durability/survivors.ts";

const WITHIN_MS = 90_000;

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

async function until(run: Run, args: readonly string[], expected: RegExp): Promise<string> {
  const end = performance.now() + WITHIN_MS;
  for (; ; await sleep(2_000)) {
    const result = await run(args);
    if (expected.test(result.text)) return result.text;
    assert.ok(performance.now() < end, result.text);
  }
}
