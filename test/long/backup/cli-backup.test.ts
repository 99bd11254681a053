/** Runs `gramme backup`, `verify` and `restore` against clusters of real processes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { newDirectory } from "../../support/backups.ts";
import { CLI, Dev, gramme } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { freeBasePort } from "../../support/ports.ts";
import { enginePackage } from "../../support/programs.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

/** These tests count tombstones, which GC would otherwise remove within seconds. */
const KEEP_TOMBSTONES = ["--set", "tombstones.gcIntervalMs=3600000"];

/** Runs `use` with a cluster, and always stops it. */
async function withDev<T>(
  args: readonly string[],
  nodes: number,
  use: (dev: Dev) => Promise<T>,
): Promise<T> {
  const dev = await Dev.start([...KEEP_TOMBSTONES, ...args], nodes);
  try {
    return await use(dev);
  } finally {
    await dev.stop();
  }
}

/** Stores `key 0`, `key 1` and so on, each with a value that includes its number. */
async function fill(dev: Dev, count: number, valueBytes = 10): Promise<void> {
  const lines = Array.from({ length: count }, (_, i) => {
    return JSON.stringify({ key: `key ${i}`, text: `value ${i}`.padEnd(valueBytes, ".") });
  });
  const { code, stderr } = await dev.run(["import", "-"], { input: lines.join("\n") });
  assert.equal(code, 0, stderr);
}

/** Returns the fields of a get that do not vary between clusters. */
async function read(dev: Dev, key: string): Promise<unknown> {
  const { values, siblings, found } = await dev.json(["get", key, "-c", "all"]);
  return { values, siblings, found };
}

interface Report {
  readonly verdict: string;
  readonly keys: number;
  readonly tombstones: number;
  readonly damagedRows: number;
  readonly missing: readonly number[];
  readonly damage: readonly { readonly object: string }[];
}

async function verdict(
  dir: string,
): Promise<{ readonly code: number | null; readonly report: Report }> {
  const { code, stdout } = await gramme(["verify", dir, "--json"]);
  return { code, report: JSON.parse(stdout) as Report };
}

async function backUp(dev: Dev, ...args: string[]): Promise<string> {
  const dir = newDirectory();
  const { complete, lost } = await dev.json(["backup", dir, ...args]);
  assert.deepEqual({ complete, lost }, { complete: true, lost: 0 });
  return dir;
}

/** Restores a backup and asserts that each key was present or reached every replica. */
async function restore(dev: Dev, dir: string): Promise<Record<string, unknown>> {
  const report = await dev.json(["restore", dir]);
  const byReplicaCount = report["byReplicaCount"] as readonly number[];
  assert.equal(byReplicaCount.at(-1), report["restored"], JSON.stringify(report));
  assert.equal(Number(report["restored"]) + Number(report["present"]), report["keys"]);
  return report;
}

async function twoSiblings(dev: Dev, key: string): Promise<string> {
  for (const value of ["one", "two"]) {
    assert.equal((await dev.run(["put", key, value, "-m", "siblings"])).code, 0);
  }
  return String((await dev.json(["get", key]))["context"]);
}

for (const [engine, args] of [
  ["memory", ["--memory"]],
  ["log", []],
] as const) {
  test(`backup: a round trip, engine ${engine}: values, siblings, deletions and contexts`, async () => {
    const { dir, context, before } = await withDev(args, 3, async (dev) => {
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
    await withDev(args, 3, async (dev) => {
      assert.equal((await restore(dev, dir))["replicas"], 3);
      assert.deepEqual(await read(dev, "both"), before);
      assert.equal((await dev.run(["get", "key 7"])).code, 1);
      for (const i of [0, 6, 8, 299]) {
        const { value } = await dev.json(["get", `key ${i}`]);
        assert.equal(value, `value ${i}`.padEnd(10, "."));
      }
      // A context from before the backup replaces only the versions that its read returned.
      assert.equal((await dev.run(["put", "both", "later", "-m", "siblings"])).code, 0);
      assert.equal((await dev.run(["put", "both", "merged", "--context", context])).code, 0);
      const { values } = (await read(dev, "both")) as { readonly values: readonly string[] };
      assert.deepEqual(values.toSorted(), ["later", "merged"]);
    });
  });
}

test("backup: restores across storage engines", enginePackage("rocksdb"), async () => {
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
  await withDev(["--memory"], 3, async (dev) => {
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
    assert.match((await dev.run(["backup", whole])).stderr, /resuming .* after 16 partitions/);
    assert.equal((await verdict(whole)).report.keys, 100);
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
    await dev.json(["backup", dir]);
    await redis.send("XREADGROUP GROUP g d STREAMS log >", "XTRIM log MAXLEN 1");
    await dev.json(["restore", dir, "--overwrite"]);
    assert.equal(await redis.send("XINFO STREAM log FULL COUNT 0"), before);
  });
});
