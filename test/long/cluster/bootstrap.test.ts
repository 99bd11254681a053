/**
 * Tests nodes that differ only in their id and address, like StatefulSet pods. They bootstrap a
 * cluster once enough have connected, and later nodes join it.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "gramme/client";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { GrowingCluster, putAndGet, output } from "../../support/clusters/growing-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

class Pods {
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-pods-"));
  readonly addresses: readonly string[];
  readonly #running: Map<number, RunningProcess> = new Map();

  static async of(count: number): Promise<Pods> {
    return new Pods((await freePorts(count)).map(at));
  }

  private constructor(addresses: readonly string[]) {
    this.addresses = addresses;
  }

  start(number: number, more: readonly string[] = []): RunningProcess {
    const own = ["--id", `db-${number}`, "--listen", this.addresses[number]!];
    const dir = ["--data-dir", this.dirOf(number), ...SMALL_RESERVE];
    const shared = [
      "--bootstrap-expect",
      "3",
      "--seeds",
      this.addresses.join(","),
      "--partitions",
      "16",
    ];
    const running = RunningProcess.watch(["start", ...own, ...dir, ...shared, ...more]);
    this.#running.set(number, running);
    return running;
  }

  dirOf(number: number): string {
    return join(this.root, `db-${number}`);
  }

  async kill(number: number): Promise<void> {
    await this.#running.get(number)!.stop("SIGKILL");
  }

  async end(): Promise<void> {
    await Promise.all([...this.#running.values()].map((running) => running.stop("SIGKILL")));
    rmSync(this.root, { recursive: true, force: true });
  }
}

test("bootstrap: three identically configured nodes form a cluster, and a fourth joins it", async () => {
  const pods = await Pods.of(4);
  try {
    const late = pods.start(3);
    await output(late, /present: none; 3 missing: db-0, db-1, db-2/);
    const two = [pods.start(2), pods.start(0)];
    for (const pod of two) await output(pod, /present: db-0, db-2; 1 missing: db-1 /);
    const status = await gramme(["status", "--node", pods.addresses[0]!]);
    assert.equal(status.code, 3, "there is no cluster yet");
    for (const pod of [...two, pods.start(1), late]) await output(pod, /^ready db-\d/m);
    await putAndGet(pods.addresses.slice(3), 50);
    // A node with a data directory starts without waiting. A node without one finds the existing
    // cluster.
    await Promise.all([0, 1, 2, 3].map((number) => pods.kill(number)));
    for (const pod of [1, 2, 3].map((number) => pods.start(number))) {
      await output(pod, /^ready db-\d/m);
      assert.doesNotMatch(pod.stderr, /initial members/);
    }
    await putAndGet(pods.addresses.slice(1, 2), 50);
    rmSync(pods.dirOf(0), { recursive: true });
    await output(pods.start(0), /^ready db-0/m);
    await putAndGet(pods.addresses.slice(0, 1), 50);
  } finally {
    await pods.end();
  }
});

test("bootstrap: mismatched settings block the bootstrap and are reported", async () => {
  const pods = await Pods.of(3);
  try {
    const first = pods.start(0);
    pods.start(1);
    pods.start(2, ["--replicas", "2"]);
    await output(
      first,
      /db-2 has "3 initial members, 2 replicas of 16 partitions, placed balanced"/,
    );
    await pods.kill(2);
    pods.start(2);
    await output(first, /^ready db-0/m);
  } finally {
    await pods.end();
  }
});

test("bootstrap: a cluster created from a peer list is joined, not bootstrapped again", async () => {
  const args = ["--partitions", "16"];
  const cluster = await GrowingCluster.start(3, 3, args, { isDurable: false });
  let again: RunningProcess | undefined;
  try {
    assert.equal(await cluster.running(1).stop(), 0);
    const [seed = "", listen = ""] = cluster.addresses;
    const own = ["start", "--id", "n1", "--listen", listen];
    again = RunningProcess.watch([...own, "--bootstrap-expect", "3", "--seeds", seed, ...args]);
    await output(again, /^ready n1 /m);
    await putAndGet([listen], 50);
  } finally {
    await again?.stop();
    await cluster.end();
  }
});

test("bootstrap: a busy member still counts as an existing cluster", async () => {
  const pods = await Pods.of(2);
  const alone = ["--bootstrap-expect", "1"];
  try {
    await output(pods.start(0, alone), /^ready db-0/m);
    const crowded = pods.start(1, [...alone, "--set", "limits.clientConnectionsMax=1"]);
    await output(crowded, /^ready db-1/m);
    await pods.kill(0);
    rmSync(pods.dirOf(0), { recursive: true });
    const only = await connect(pods.addresses.slice(1));
    const again = pods.start(0, alone);
    await output(again, /cannot fetch the layout from any member: .*BUSY/);
    await only.close();
    await output(again, /^ready db-0/m);
    assert.match((await gramme(["layout", "--node", pods.addresses[0]!])).stdout, /^db-1 /m);
  } finally {
    await pods.end();
  }
});
