/** Backs up and restores across engines and cluster sizes, under load, and while processes die. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { newDirectory } from "../../support/backups.ts";
import { CLI } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import {
  backUp,
  fill,
  read,
  restore,
  twoSiblings,
  verdict,
  withDev,
} from "../../long/backup/backup-commands.ts";

test("backup: restores across storage engines", async () => {
  const path: readonly (readonly [engine: string, nodes: number])[] = [
    ["lmdb", 3],
    ["rocksdb", 1],
    ["log", 1],
    ["lmdb", 1],
  ];
  let dir = "";
  let both: unknown = undefined;
  for (const [engine, nodes] of path) {
    await withDev(["--engine", engine, "--partitions", "16"], nodes, async (dev) => {
      if (dir === "") {
        await fill(dev, 300, 1_000);
        await twoSiblings(dev, "both");
        await dev.run(["delete", "key 7"]);
        both = await read(dev, "both");
      } else {
        await restore(dev, dir);
      }
      assert.deepEqual(await read(dev, "both"), both, engine);
      assert.equal((await dev.run(["get", "key 7"])).code, 1);
      dir = await backUp(dev);
      const { report } = await verdict(dir);
      assert.deepEqual([report.verdict, report.keys], ["good", 300], engine);
    });
  }
});

test("backup: restores into one and five nodes with different partition counts", async () => {
  const dir = await withDev(["--partitions", "64"], 3, async (dev) => {
    await fill(dev, 500);
    return backUp(dev, "--replicas", "one");
  });
  for (const [nodes, owners, args] of [
    [1, 1, ["--partitions", "16"]],
    [5, 4, ["--partitions", "256", "--replicas", "4"]],
  ] as const) {
    await withDev(args, nodes, async (dev) => {
      const report = await restore(dev, dir);
      assert.equal(report["keys"], 500);
      assert.equal(report["replicas"], owners);
      for (const i of [0, 250, 499]) {
        const { value } = await dev.json(["get", `key ${i}`, "-c", "all"]);
        assert.equal(value, `value ${i}`.padEnd(10, "."));
      }
    });
  }
});

test("backup: under concurrent writes, it includes all writes acknowledged before it started", async () => {
  await withDev([], 3, async (dev) => {
    await fill(dev, 2_000, 100);
    let isDone = false;
    const writing = (async () => {
      let rounds = 0;
      for (; !isDone; rounds++) {
        const lines = Array.from({ length: 500 }, (_, i) => {
          return JSON.stringify({ key: `key ${i}`, text: `round ${rounds}` });
        });
        const { code } = await dev.run(["import", "-"], { input: lines.join("\n") });
        assert.equal(code, 0);
      }
      return rounds;
    })();
    const dir = await backUp(dev);
    isDone = true;
    assert.ok((await writing) > 0);
    const { code, report } = await verdict(dir);
    assert.equal(code, 0);
    assert.equal(report.keys, 2_000);
    await withDev([], 1, async (other) => {
      await restore(other, dir);
      for (const i of [0, 499, 500, 1_999]) {
        const { value, siblings: count } = await other.json(["get", `key ${i}`]);
        assert.match(String(value), i < 500 ? /^(value|round) / : /^value /);
        assert.equal(count, 1);
      }
    });
  });
});

test("backup: continues and warns when a node dies", async () => {
  await withDev([], 3, async (dev) => {
    await fill(dev, 4_000, 1_000);
    const pid = (await dev.pids()).get("n2")!;
    const dir = newDirectory();
    const backup = dev.run(["backup", dir, "--json"]);
    await until("the backup has started", () => fs.existsSync(join(dir, "archive.json")));
    process.kill(pid, "SIGKILL");
    const { code, stdout, stderr } = await backup;
    assert.equal(code, 0, stderr);
    assert.match(stderr, /n2 was unreachable at times/);
    const report = JSON.parse(stdout);
    assert.equal(report.complete, true);
    assert.equal(report.belowQuorum, 0);
    assert.equal(report.keys, 4_000);
    assert.equal((await verdict(dir)).code, 0);
    // Restore with that node still down. Each key reaches a quorum, with a warning.
    await fill(dev, 100);
    const restored = await dev.run(["restore", dir, "--overwrite"]);
    assert.equal(restored.code, 0, restored.stderr);
    assert.match(restored.stdout, /^restore into cluster gramme at 127\.0\.0\.1:\d+/);
    assert.match(restored.stdout, /100 restored\n {2}3900 already present/);
    assert.match(restored.stderr, /100 restored keys reached only 2 of 3 replicas/);
    process.kill((await dev.pids()).get("n1")!, "SIGKILL");
    const alone = await dev.run(["restore", dir]);
    assert.equal(alone.code, 3);
    assert.match(alone.stdout, /0 restored\n {2}0 already present\n {2}4000 failed/);
  });
});

test("backup: an interrupted restore can be repeated", async () => {
  const dir = await withDev(["--memory"], 1, async (dev) => {
    await fill(dev, 4_000, 1_000);
    return backUp(dev);
  });
  await withDev(["--memory"], 3, async (dev) => {
    const keys = async (): Promise<number> => {
      const { nodes } = (await dev.json(["status"])) as { readonly nodes: readonly Counted[] };
      return nodes[0]!.keys;
    };
    const child = spawn(process.execPath, [CLI, "restore", dir, ...dev.nodeFlags]);
    const closed = new Promise((resolve) => child.once("close", resolve));
    while ((await keys()) < 1);
    child.kill("SIGKILL");
    await closed;
    assert.equal((await restore(dev, dir))["keys"], 4_000);
    assert.equal(await keys(), 4_000);
  });
});

interface Counted {
  readonly keys: number;
}
