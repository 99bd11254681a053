/** Stalls the disks of real nodes, and compares the status with what clients get. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { text } from "gramme/client";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { StopVerdict } from "#src/core/node/reports/safe-to-stop.ts";
import { CLI, gramme } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const PROCESS_FAULTS = new URL("../../support/chaos/process-faults.js", import.meta.url).href;
const HANG_MS = 3_600_000;
const WRITES = 30;

class StallingCluster implements AsyncDisposable {
  readonly nodes: DurableCluster;
  readonly #http: readonly string[];

  static async start(): Promise<StallingCluster> {
    const http = (await freePorts(3)).map(at);
    const nodes = await DurableCluster.start({
      args: SMALL_RESERVE,
      ownArgs: (index) => ["--http", http[index]!],
      programOf: () => [process.execPath, "--import", PROCESS_FAULTS, CLI],
    });
    return new StallingCluster(nodes, http);
  }

  private constructor(nodes: DurableCluster, http: readonly string[]) {
    this.nodes = nodes;
    this.#http = http;
  }

  async setSyncMs(syncMs: number, ...indices: readonly number[]): Promise<void> {
    for (const index of indices) {
      const { stdin, stdout } = this.nodes.running(index).process;
      stdin!.write(`${JSON.stringify({ syncMs })}\n`);
      await once(stdout!, "data");
    }
  }

  get(path: string, index = 0): Promise<Response> {
    return fetch(`http://${this.#http[index]}/${path}`);
  }

  cli(...args: readonly string[]): ReturnType<typeof gramme> {
    return gramme([...args, "--node", this.nodes.addresses[0]!]);
  }

  /** Waits until HTTP and the metrics both report this level and these problems. */
  expect(level: string, ...ids: readonly string[]): Promise<ClusterView> {
    return eventually(`the verdict ${level}`, async () => {
      const view = (await (await this.get("v1/cluster")).json()) as ClusterView;
      const found = view.problems.map(({ id }) => id);
      assert.equal(view.verdict.level, level, found.join());
      for (const id of ids) assert.ok(found.includes(id), `${id} is not in ${found.join()}`);
      const metrics = await (await this.get("metrics")).text();
      assert.ok(metrics.includes(`gramme_health{level="${level}"} 1`));
      return view;
    });
  }

  /** Returns how many writes to a Dynamo and to a linearizable bucket have succeeded. */
  async write(timeoutMs: number): Promise<number> {
    await using store = await this.nodes.connect();
    const buckets = [store.bucket("default", text), store.bucket("locks", text)];
    const results = await Promise.allSettled(
      Array.from({ length: WRITES }, (_, index) => {
        return buckets[index % 2]!.put(`key ${index}`, "v", { timeoutMs });
      }),
    );
    return results.filter(({ status }) => status === "fulfilled").length;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.nodes.end();
  }
}

test("stalled disks: one hung disk forbids the stop of another node, and two stop writes", async () => {
  await using cluster = await StallingCluster.start();
  await cluster.expect("healthy");

  await cluster.setSyncMs(HANG_MS, 2);
  const { safe } = (await (await cluster.get("v1/safe-to-stop")).json()) as StopVerdict;
  assert.equal(safe, false, "the cluster is idle, and the disk has only just stalled");
  const stop = await cluster.cli("safe-to-stop", "n0");
  assert.match(stop.stdout, /not safe.*n2 has a stalled disk/s);
  await cluster.expect("degraded", "disk-stalled n2");
  await eventually("the stop of n2", async () => {
    assert.equal((await cluster.cli("safe-to-stop", "n2")).code, 0);
    assert.equal((await cluster.get("readyz", 2)).status, 503);
  });
  await eventually("writes", async () => assert.equal(await cluster.write(5_000), WRITES));

  await cluster.setSyncMs(HANG_MS, 1);
  await cluster.expect("unavailable", "writes-stalled", "disk-stalled n1", "disk-stalled n2");
  assert.equal(await cluster.write(1_000), 0);
  const { code, stdout } = await cluster.cli("status", "--check");
  assert.equal(code, 3);
  assert.match(stdout, /the disks of n1.* n2 are stalled/);
  assert.doesNotMatch(stdout, /add nodes|all keys have a quorum/);
});

test("stalled disks: the cluster is unavailable while all disks take 1.5 s", async () => {
  await using cluster = await StallingCluster.start();
  await cluster.setSyncMs(1_500, 0, 1, 2);
  await cluster.expect("unavailable", "writes-stalled", "disk-stalled n0");
  assert.equal(await cluster.write(1_000), 0);
  await eventually("readiness, so that reads still reach the cluster", async () => {
    assert.equal((await cluster.get("readyz")).status, 200);
  });
  await cluster.setSyncMs(0, 0, 1, 2);
  await cluster.expect("healthy");
  await eventually("writes", async () => assert.equal(await cluster.write(5_000), WRITES));

  // No check predicts these failures, because the disks are fast enough for the default timeout.
  await cluster.setSyncMs(200, 0, 1, 2);
  await using store = await cluster.nodes.connect();
  await eventually("the failures in the status", async () => {
    const put = (index: number): Promise<unknown> => store.put(`${index}`, 1, { timeoutMs: 100 });
    await Promise.allSettled(Array.from({ length: 4 * WRITES }, (_, index) => put(index)));
    const { stdout } = await cluster.cli("status");
    assert.match(stdout, /^unavailable: .*but requests fail\n +requests-failing /);
  });
  await cluster.setSyncMs(0, 0, 1, 2);
  await cluster.expect("healthy");
});
