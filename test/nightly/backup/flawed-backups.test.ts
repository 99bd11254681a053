/** Verifies and restores backups that are outdated, incomplete or damaged. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { newDirectory } from "../../support/backups.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { backUp, fill, verdict, withDev } from "../../long/backup/backup-commands.ts";

test("backup: a restore keeps newer writes and is idempotent", async () => {
  await withDev(["--memory"], 3, async (dev) => {
    await fill(dev, 50);
    const dir = await backUp(dev);
    await dev.run(["put", "key 1", "newer"]);
    await dev.run(["delete", "key 2"]);
    await dev.run(["put", "key 50", "new"]);
    for (let round = 0; round < 2; round++) {
      assert.equal((await dev.run(["restore", dir])).code, 7);
    }
    assert.equal((await dev.json(["get", "key 1"]))["value"], "newer");
    assert.equal((await dev.run(["get", "key 2"])).code, 1);
    assert.equal((await dev.json(["get", "key 50"]))["value"], "new");
    const { report } = await verdict(await backUp(dev));
    assert.equal(report.keys, 50);
  });
});

test("backup: reading less than a quorum is reported by backup, verify and restore", async () => {
  const dir = newDirectory();
  await withDev(["--memory", "--partitions", "16"], 3, async (dev) => {
    await fill(dev, 10);
    const pids = await dev.pids();
    for (const id of ["n1", "n2"]) process.kill(pids.get(id)!, "SIGKILL");
    const stored = await dev.run(["backup", dir]);
    assert.equal(stored.code, 3, stored.stderr);
    assert.match(stored.stderr, /incomplete: it read 16 partitions from less than a quorum/);
  });
  const { code, report } = await verdict(dir);
  assert.deepEqual([code, report.verdict], [3, "partial"]);
  await withDev(["--memory"], 1, async (dev) => {
    const restored = await dev.run(["restore", dir]);
    assert.equal(restored.code, 3);
    assert.match(restored.stderr, /the backup is incomplete/);
    const exact = await dev.run(["restore", dir, "--exact"]);
    assert.equal(exact.code, 2);
    assert.match(exact.stderr, /--exact would delete the keys that this backup could not read/);
  });
});

test("backup: a corrupt, truncated or unfinished backup is detected and not restored", async () => {
  await withDev(["--memory"], 1, async (dev) => {
    await fill(dev, 100);
    const whole = await backUp(dev);
    const pack = fs.readdirSync(whole).find((name) => name.includes("pack"))!;
    const path = join(whole, pack);
    const good = fs.readFileSync(path);
    const middle = good.length >> 1;
    for (const bad of [good.with(middle, good[middle]! ^ 1), good.subarray(0, -1)]) {
      fs.writeFileSync(path, bad);
      const { code, report } = await verdict(whole);
      assert.equal(code, 6);
      assert.equal(report.verdict, "damaged");
      assert.equal(report.damage[0]!.object, pack);
      assert.match(
        (await gramme(["verify", whole])).stdout,
        /damaged {2}\S+ fails its integrity check/,
      );
      await withDev(["--memory"], 1, async (empty) => {
        const refused = await empty.run(["restore", whole]);
        assert.equal(refused.code, 6);
        assert.match(refused.stderr, /the backup is damaged/);
        assert.equal((await empty.run(["get", "key 1"])).code, 1);
      });
    }
    fs.writeFileSync(path, good);
    fs.rmSync(
      join(
        whole,
        fs.readdirSync(whole).find((name) => name.endsWith("manifest"))!,
      ),
    );
    for (const refused of [await gramme(["verify", whole]), await dev.run(["restore", whole])]) {
      assert.equal(refused.code, 6);
      assert.match(refused.stderr, /the backup is unfinished/);
    }
    assert.match((await dev.run(["backup", whole])).stderr, /resuming .* after 100 keys/);
    assert.equal((await verdict(whole)).report.keys, 100);
  });
});
