/** A group fills three node processes, and an operator follows the advice of the status. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, GrammeError, text } from "gramme/client";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { type ClusterOptions, startCluster } from "../../support/clusters/process-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { noise } from "../../support/faults/corrupt-files.ts";
import { MIB, skipReason, SmallDisks } from "../../support/faults/small-disks.ts";

const NODES_MAX = 10;
const MEMORY = ["--max-memory", "32MiB"];
const RESERVE = ["--set", `storage.reserveBytes=${2 * MIB}`];

interface Filling {
  readonly code: string;
  readonly keyBytes: number;
  readonly valueBytes: number;
}

test("full group: values have filled the memory", async () => {
  const filling = { code: "OUT_OF_MEMORY", keyBytes: 0, valueBytes: 2_000 };
  await fillAndShard({ isDurable: false, args: MEMORY }, filling);
});

test("full group: keys have filled the memory of the log engine", async () => {
  const filling = { code: "OUT_OF_MEMORY", keyBytes: 900, valueBytes: 10 };
  await fillAndShard({ args: [...MEMORY, ...RESERVE] }, filling);
});

test("full group: the disks are full", { skip: skipReason() }, async (t) => {
  const disks = new SmallDisks();
  t.after(() => disks.release());
  const mounts = Array.from({ length: NODES_MAX }, (_, at) => disks.mount(`n${at}`, 24 * MIB));
  const args = [...RESERVE, "--set", `storage.segmentBytes=${MIB}`];
  const filling = { code: "DISK_FULL", keyBytes: 0, valueBytes: 4_000 };
  await fillAndShard({ args, dirOf: (at) => join(mounts[at]!, "data") }, filling);
});

async function fillAndShard(options: ClusterOptions, filling: Filling): Promise<void> {
  await using cluster = await startCluster({ ...options, count: NODES_MAX, initialMembers: 3 });
  const node = ["--node", cluster.addresses[0]!];
  const run = (...args: string[]) => gramme([...args, ...node], { withinMs: 300_000 });
  const status = async () => {
    const { stdout } = await run("status", "--json");
    return JSON.parse(stdout) as { cluster: ClusterView; nodes: { bytes: number }[] };
  };
  await using db = await connect(cluster.addresses.slice(0, 3));
  const buckets = ["users", "orders"].map((name) => db.group("main").bucket(name, text));
  const keyOf = (index: number) => [`user ${index}`, "k".repeat(filling.keyBytes) || "k"];
  const valueOf = (index: number): string => `${index}${noise(`${index}`, filling.valueBytes)}`;
  const put = (index: number) => buckets[index % 2]!.put(keyOf(index), valueOf(index));
  const stored: number[] = [];
  let refusal: GrammeError | undefined;
  let next = 0;
  const fill = async (): Promise<void> => {
    while (refusal === undefined) {
      const index = next++;
      try {
        await put(index);
        stored.push(index);
      } catch (error) {
        if (!GrammeError.is(error)) throw error;
        if (error.code === filling.code) refusal = error;
      }
    }
  };
  await Promise.all(Array.from({ length: 16 }, fill));
  // A compaction after the first refusal can free more space than a few single puts would use.
  await eventually("the error names the group", async () => {
    refusal = undefined;
    await fill();
    await assert.rejects(put(next++), /gramme group shard main --dry-run/);
  });
  await eventually("the status names the group", async () => {
    const { problems } = (await status()).cluster;
    assert.ok(problems.some(({ code }) => code === "group-large"));
    assert.match(problems[0]!.nextStep, /gramme group shard main --dry-run/);
  });

  const refused = await run("group", "shard", "main");
  const count = Number(/add (\d+) nodes/.exec(refused.stderr)?.[1]);
  assert.ok(refused.code === 3 && count >= 3 && count <= NODES_MAX - 3, refused.stderr);
  const added = cluster.indices.slice(3, 3 + count);
  for (const index of added) cluster.launch(index);
  const flags = added.flatMap((index) => ["--add", `n${index}=${cluster.addresses[index]!}`]);
  for (const args of [
    ["layout", "apply", ...flags],
    ["group", "shard", "main"],
  ]) {
    const { code, stderr } = await run(...args);
    assert.equal(code, 0, stderr);
  }

  for (const index of stored) {
    assert.equal(await buckets[index % 2]!.get(keyOf(index)), valueOf(index));
  }
  await Promise.all(Array.from({ length: 200 }, () => put(next++)));
  await eventually(
    "the cluster is healthy and even",
    async () => {
      const { cluster: view, nodes } = await status();
      assert.deepEqual(view.problems, []);
      const sizes = nodes.map(({ bytes }) => bytes);
      assert.ok(Math.max(...sizes) < 2 * Math.min(...sizes), sizes.join());
    },
    60_000,
  );
}
