/**
 * Tests `gramme repair` on three node processes, with a lost disk, a stopped node and corrupt rows.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { text, type Store } from "gramme/client";
import {
  gramme,
  grammeJson,
  RunningProcess,
  type ProcessResult,
} from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { withRetries } from "../../support/clusters/durable-load.ts";
import { until } from "../../support/clusters/local-cluster.ts";

interface RepairDocument {
  readonly requested: number;
  readonly verified: number;
  readonly remaining: number;
  readonly keysMoved: number;
  readonly keysUnchanged: number;
  readonly nodes: readonly { readonly id: string; readonly state: string }[];
  readonly pairsRemaining: readonly {
    readonly partition: number;
    readonly node: string;
    readonly peer: string;
    readonly state: string;
    readonly verifiedMs: number | null;
  }[];
}

const PARTITIONS = 16;
const PAIRS = PARTITIONS * 6;
const KEYS = 400;
/** A comparison waits for twice the write timeout, so keep that short. */
const SHORT_TIMEOUT = ["--set", "request.timeoutMs=250"];
const ARGS = [...SMALL_RESERVE, ...SHORT_TIMEOUT, "--partitions", `${PARTITIONS}`];

async function filled(): Promise<DurableCluster> {
  const cluster = await DurableCluster.start({ args: ARGS });
  try {
    const store = await cluster.connect();
    await writeAll(store);
    await store.close();
    return cluster;
  } catch (error) {
    await cluster.end();
    throw error;
  }
}

async function writeAll(store: Store): Promise<void> {
  const bucket = store.bucket("default", text);
  await Promise.all(
    Array.from({ length: KEYS }, (_, n) =>
      withRetries(() => bucket.put(`k${n}`, valueOf(n), { w: "all", timeoutMs: 5_000 })),
    ),
  );
}

function valueOf(n: number): string {
  return `the value of key ${n}.`;
}

function run(cluster: DurableCluster, args: readonly string[]): Promise<ProcessResult> {
  const nodes = cluster.addresses.flatMap((address) => ["--node", address]);
  return gramme([...args, ...nodes]);
}

function documentOf({ stdout }: ProcessResult): RepairDocument {
  return JSON.parse(stdout) as RepairDocument;
}

test("repair: a node that lost its disk has all keys when the command returns", async () => {
  const cluster = await filled();
  try {
    await cluster.kill(2);
    rmSync(cluster.directory(2), { recursive: true });
    await cluster.start(2);
    const repaired = await run(cluster, ["repair", "--json"]);
    assert.equal(repaired.code, 0, repaired.stderr);
    const { requested, verified, remaining, pairsRemaining } = documentOf(repaired);
    assert.deepEqual([requested, verified, remaining, pairsRemaining], [PAIRS, PAIRS, 0, []]);
    // The keys came from this repair or from automatic anti-entropy before it.
    const { keys } = await cluster.status(2);
    assert.ok(keys >= KEYS, `${keys} of ${KEYS}`);

    const again = await run(cluster, ["repair"]);
    assert.equal(again.code, 0, again.stderr);
    const prints = `^${PAIRS} of ${PAIRS} pairs verified in sync after .*: 0 keys transferred`;
    assert.match(again.stdout, new RegExp(prints));
    const one = await run(cluster, ["repair", "--replica", "n2", "--partition", "7", "--json"]);
    assert.deepEqual([documentOf(one).requested, documentOf(one).nodes.length], [2, 1]);

    const status = await run(cluster, ["status", "--partitions", "--json"]);
    const { nodes, pairs } = JSON.parse(status.stdout) as {
      nodes: { repair: { pairs: number; verified: number; oldestVerifiedMs: number } }[];
      pairs: { partition: number; verifiedMs: number }[];
    };
    for (const { repair } of nodes) {
      assert.deepEqual([repair.pairs, repair.verified], [PAIRS / 3, PAIRS / 3]);
      assert.ok(repair.oldestVerifiedMs < 60_000);
    }
    assert.equal(pairs.length, PAIRS);
    assert.ok(pairs.every(({ verifiedMs }) => verifiedMs < 60_000));
    const shown = await run(cluster, ["status", "--details", "--partitions"]);
    assert.match(shown.stdout, /PAIRS VERIFIED +OLDEST CHECK\nn0 .* 32 of 32 /);
    assert.match(shown.stdout, /PARTITION +NODE +PEER +STATE +VERIFIED\n +0 +n0 +n1 +verified +\d/);
  } finally {
    await cluster.end();
  }
});

test("repair: reports unverified pairs with their reason and a nonzero exit code", async () => {
  const cluster = await filled();
  try {
    await cluster.stop(2);
    const result = await run(cluster, ["repair"]);
    assert.equal(result.code, 3, result.stderr);
    assert.match(
      result.stdout,
      new RegExp(`^${PARTITIONS * 2} of ${PARTITIONS * 4} pairs verified`),
    );
    assert.match(result.stderr, /n2 is unreachable and was not repaired/);
    assert.match(result.stderr, /n0 with n2: n2 is unreachable: 16 remaining, partition 0 1 2/);
    const json = await run(cluster, ["repair", "--json"]);
    const { remaining, pairsRemaining } = documentOf(json);
    assert.deepEqual([remaining, pairsRemaining.length], [PARTITIONS * 2, PARTITIONS * 2]);
    assert.ok(pairsRemaining.every(({ peer, state }) => peer === "n2" && state === "down"));

    await cluster.stop(0);
    await cluster.stop(1);
    for (const index of cluster.indices) corrupt(cluster.directory(index), valueOf(7));
    await cluster.startAll();
    const stuck = await run(cluster, ["repair", "--json"]);
    assert.equal(stuck.code, 6, `${stuck.stderr}${stuck.stdout}`);
    const unverified = documentOf(stuck).pairsRemaining;
    assert.equal(new Set(unverified.map(({ partition }) => partition)).size, 1);
    assert.ok(unverified.length > 0 && unverified.every(({ state }) => state === "stuck"));
    const read = await run(cluster, ["get", "k8"]);
    assert.equal(read.stdout, `${valueOf(8)}\n`);

    const usage = await run(cluster, ["repair", "--partition", `${PARTITIONS}`]);
    assert.deepEqual([usage.code, /the partitions are 0 to 15/.test(usage.stderr)], [2, true]);
    const unreachable = await run(cluster, ["repair", "--replica", "n9"]);
    assert.deepEqual(
      [unreachable.code, /the members are n0 n1 n2/.test(unreachable.stderr)],
      [2, true],
    );
  } finally {
    await cluster.end();
  }
});

test("repair: continues after the command is interrupted", async () => {
  const args = [...SMALL_RESERVE, "--partitions", "2048"];
  const cluster = await DurableCluster.start({ args });
  try {
    const node = ["--node", cluster.addresses[0]!];
    const watcher = RunningProcess.watch(["repair", ...node]);
    const verifiedCount = async (): Promise<number> => (await cluster.status(0)).repair.verified;
    const before = await verifiedCount();
    // The command handles the signal only once it has started the repair.
    await until("the repair starts", () => cluster.stderrOf(0).includes("repair.compare"), 30_000);
    assert.equal(await watcher.stop("SIGINT"), 0, watcher.stderr);
    assert.match(watcher.stderr, /the repair continues in the background/);
    const end = performance.now() + 20_000;
    while ((await verifiedCount()) <= before) {
      assert.ok(performance.now() < end, "the repair made no progress");
    }
    const begun = await grammeJson(["repair", "--no-wait", ...node]);
    assert.equal(begun["requested"], 2048 * 6);
    const short = await gramme(["repair", "--wait", "1", ...node]);
    assert.equal(short.code, 3, short.stderr);
    assert.match(short.stderr, /the comparison has not finished yet/);
  } finally {
    await cluster.end();
  }
});

/** Corrupts one byte of every occurrence of the value in the log. */
function corrupt(directory: string, value: string): void {
  let found = 0;
  for (const name of readdirSync(join(directory, "log"))) {
    const path = join(directory, "log", name);
    const bytes = readFileSync(path);
    for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value, at + 1)) {
      bytes[at]! ^= 1;
      found++;
    }
    writeFileSync(path, bytes);
  }
  assert.ok(found > 0, "the value is in the log");
}
