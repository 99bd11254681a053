/** Runs `gramme backup`, `verify` and `restore` against clusters of real processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { newDirectory } from "../../support/backups.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { backUp, fill, read, restore, twoSiblings, verdict, withDev } from "./backup-commands.ts";

test("backup: a round trip keeps values, siblings, deletions and contexts", async () => {
  const { dir, context, before } = await withDev([], 3, async (dev) => {
    await fill(dev, 300);
    const token = await twoSiblings(dev, "both");
    await dev.run(["delete", "key 7"]);
    const taken = await backUp(dev);
    return { dir: taken, context: token, before: await read(dev, "both") };
  });
  const { code, report } = await verdict(dir);
  assert.equal(code, 0);
  assert.equal(report.verdict, "good");
  assert.equal(report.damagedRows, 0);
  assert.equal(report.keys, 300);
  assert.equal(report.tombstones, 1);
  await withDev(["--memory"], 3, async (dev) => {
    assert.equal((await restore(dev, dir))["replicas"], 3);
    assert.deepEqual(await read(dev, "both"), before);
    assert.equal((await dev.run(["get", "key 7"])).code, 1);
    for (const i of [0, 6, 8, 299]) {
      const { value } = await dev.json(["get", `key ${i}`]);
      assert.equal(value, `value ${i}`.padEnd(10, "."));
    }
    // A context from before the backup replaces only the versions that its read returned.
    assert.equal((await dev.run(["put", "both", "later"])).code, 0);
    assert.equal((await dev.run(["put", "both", "merged", "--context", context])).code, 0);
    const { values } = (await read(dev, "both")) as { readonly values: readonly string[] };
    assert.deepEqual(values.toSorted(), ["later", "merged"]);
  });
});

test("backup: a partition without a live replica fails the backup, unless --partial is set", async () => {
  await withDev(["--memory", "--replicas", "1", "--partitions", "16"], 2, async (dev) => {
    await fill(dev, 100);
    process.kill((await dev.pids()).get("n1")!, "SIGKILL");
    const dir = newDirectory();
    const failed = await dev.run(["backup", dir]);
    assert.equal(failed.code, 3);
    assert.match(failed.stderr, /no replica of partition \d+ is readable \(n1\)/);
    assert.match(failed.stderr, /--partial/);
    assert.equal((await gramme(["verify", dir])).code, 6);
    const partial = await dev.run(["backup", dir, "--partial"]);
    assert.equal(partial.code, 3, partial.stderr);
    assert.match(partial.stdout, /partial backup .* in 8 of 16 partitions/);
    const { code, report } = await verdict(dir);
    assert.equal(code, 3);
    assert.equal(report.verdict, "partial");
    assert.equal(report.missing.length, 8);
  });
});

test("backup: exit codes for a missing directory, an unreachable cluster and bad arguments", async () => {
  const nowhere = newDirectory();
  assert.equal((await gramme(["verify", nowhere])).code, 5);
  assert.equal((await gramme(["restore", nowhere, "--node", "127.0.0.1:1"])).code, 3);
  const unreached = await gramme(["backup", nowhere, "--node", "127.0.0.1:1", "--json"]);
  assert.equal(unreached.code, 3);
  assert.equal(JSON.parse(unreached.stdout).error.code, "UNAVAILABLE");
  assert.equal((await gramme(["backup", nowhere, "--replicas", "some"])).code, 2);
  assert.equal((await gramme(["backup"])).code, 2);
});

test("backup: restores a stream with its groups and pending entries", async () => {
  const [dir, port] = [newDirectory(), await freeBasePort(1)];
  await withDev(["--memory", "--redis-port", `${port}`], 1, async (dev) => {
    using redis = new RawRedisClient(port);
    await redis.send("XGROUP CREATE log g 0 MKSTREAM", ...Array<string>(50).fill("XADD log * f v"));
    await redis.send("XREADGROUP GROUP g c COUNT 3 STREAMS log >");
    const before = await redis.send("XINFO STREAM log FULL COUNT 0");
    await dev.json(["backup", dir, "--replicas", "one"]);
    await redis.send("XREADGROUP GROUP g d STREAMS log >", "XTRIM log MAXLEN 1");
    await dev.json(["restore", dir, "--overwrite"]);
    assert.equal(await redis.send("XINFO STREAM log FULL COUNT 0"), before);
  });
});
