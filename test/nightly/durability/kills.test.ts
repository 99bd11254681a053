/**
 * Repeatedly kills one, two or all three nodes while a client writes, including during startup.
 * Every acknowledged write must survive with every engine and sync policy, because the operating
 * system keeps the writes of a killed process.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "#src/core/base/random.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { Ledger } from "../../support/clusters/durable-ledger.ts";
import { LedgerLoad } from "../../support/clusters/durable-load.ts";
import { FIRST_SEED } from "../../support/seeds.ts";
import { until } from "../../support/clusters/local-cluster.ts";

/** Set CRASH_CYCLES for more cycles. */
const CYCLES = Number(process.env["CRASH_CYCLES"] ?? 3);
const LOAD = { keys: 300, writers: 16, valueBytesMax: 2_000 };
const CHANGES_PER_CYCLE = 20;
const UP_MS_MAX = 400;
const DOWN_MS_MAX = 100;
const STARTING_MS_MAX = 400;

/** Small segments, so that sealing and compaction run constantly. */
const LOG = ["--set", "storage.segmentBytes=262144"];

test("durable: the ledger accepts exactly the possible read results", () => {
  const ledger = new Ledger();
  const fits = (number: number | undefined): boolean => ledger.problemOf("k", number) === undefined;
  assert.ok(fits(undefined), "nothing was ever written");
  ledger.record("k", 1, "put", "acknowledged");
  ledger.record("k", 2, "put", "unknown");
  assert.deepEqual([1, 2, undefined, 3].map(fits), [true, true, false, false]);
  ledger.record("k", 3, "put", "acknowledged");
  ledger.record("k", 4, "put", "refused");
  assert.deepEqual([1, 2, 3, 4, undefined].map(fits), [false, false, true, false, false]);
  ledger.record("k", 5, "delete", "unknown");
  assert.deepEqual([3, undefined].map(fits), [true, true]);
  ledger.record("k", 6, "delete", "acknowledged");
  // A write that the delete could not see survives it.
  assert.deepEqual([undefined, 3, 2].map(fits), [true, false, true]);
  ledger.record("k", 7, "put", "acknowledged");
  assert.deepEqual([7, undefined].map(fits), [true, false]);
});

for (const [engine, sync, args] of [
  ["log", "always", LOG],
  ["log", "interval", [...LOG, "--set", "storage.syncIntervalMs=50"]],
  ["log", "never", LOG],
  ["lmdb", "always", []],
  ["rocksdb", "always", []],
  ["rocksdb", "interval", ["--set", "storage.syncIntervalMs=50"]],
  ["rocksdb", "never", []],
] as const) {
  test(`durable: ${engine}, sync ${sync}: no data is lost in ${CYCLES} kill cycles`, async (t) => {
    const flags = ["--engine", engine, "--sync", sync, ...SMALL_RESERVE, ...args];
    const cluster = await DurableCluster.start({ args: flags });
    try {
      await killAndVerify(cluster, new Random(`kills ${engine} ${sync} ${FIRST_SEED}`), t);
    } finally {
      await cluster.end();
    }
  });
}

async function killAndVerify(
  cluster: DurableCluster,
  random: Random,
  t: TestContext,
): Promise<void> {
  const store = await cluster.connect();
  const load = new LedgerLoad(store, random, LOAD);
  const nemesis = new Nemesis(cluster, random);
  for (let cycle = 0; cycle < CYCLES; cycle++) {
    const target = load.ledger.counts.acknowledged + CHANGES_PER_CYCLE;
    await until("writes are acknowledged", () => load.ledger.counts.acknowledged >= target);
    await nemesis.injectFault();
    if (load.problems.length > 0) break;
  }
  await load.stop();
  await store.close();
  const fresh = await cluster.connect();
  await load.readAll(fresh, "quorum");
  await load.readAll(fresh, "all");
  await fresh.close();
  const { counts } = load.ledger;
  const failures = [...load.failures].map(([code, count]) => `${code} ${count}`).join(", ");
  t.diagnostic(
    `seed ${FIRST_SEED}: ${nemesis.kills} kills, ${nemesis.killsOfAll} of all nodes, ` +
      `${nemesis.killsStarting} during startup; ${counts.acknowledged} changes ` +
      `acknowledged, ${counts.unknown} unknown, ${counts.refused} rejected ` +
      `(${failures}); ${load.reads} reads checked, ${load.readsFailed} failed; slowest ` +
      `start ${Math.round(nemesis.slowestStartMs)} ms`,
  );
  assert.deepEqual(load.problems, []);
  for (const index of cluster.indices) {
    // A kill must not cause corruption, a new identity or a rejected connection.
    assert.doesNotMatch(
      cluster.stderrOf(index),
      /damaged|were lost|new identity|new one|rejected|stack/,
    );
  }
}

class Nemesis {
  kills = 0;
  killsOfAll = 0;
  killsStarting = 0;
  slowestStartMs = 0;
  readonly #cluster: DurableCluster;
  readonly #random: Random;

  constructor(cluster: DurableCluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /** Lets the nodes run, kills some, and restarts them. */
  async injectFault(): Promise<void> {
    await sleep(this.#random.integer(UP_MS_MAX));
    const victims = this.#victims();
    await this.#cluster.kill(...victims);
    this.kills += victims.length;
    if (victims.length === this.#cluster.indices.length) this.killsOfAll += 1;
    await sleep(this.#random.integer(DOWN_MS_MAX));
    if (this.#random.fraction() < 0.3) {
      await this.#cluster.startAndKill(victims[0]!, this.#random.integer(STARTING_MS_MAX));
      this.killsStarting += 1;
    }
    const startedAt = performance.now();
    await this.#cluster.startAll();
    this.slowestStartMs = Math.max(this.slowestStartMs, performance.now() - startedAt);
  }

  #victims(): readonly number[] {
    const { indices } = this.#cluster;
    const drawn = this.#random.fraction();
    if (drawn < 0.3) return indices;
    const one = this.#random.integer(indices.length);
    return drawn < 0.85 ? [one] : indices.filter((index) => index !== one);
  }
}
