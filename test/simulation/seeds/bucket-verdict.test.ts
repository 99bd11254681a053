/** Compares the verdict with real requests to many keys, for each kind of bucket that is in use. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { checkSpace } from "#src/core/node/reports/check-space.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import { checkSafeToStop } from "#src/core/node/reports/safe-to-stop.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { conditionsOf, verdictCluster } from "../../support/simulator/runner/verdict-check.ts";

/** Each cluster uses the bucket `default`, and the bucket `b` if it has settings here. */
const KINDS: readonly (readonly [
  string,
  (BucketSettings | undefined)?,
  SimulationOptions["config"]?,
])[] = [
  ["only default"],
  ["default without hinted handoff", undefined, { hintedHandoff: false }],
  ["a linearizable bucket", { kind: "linearizable" }],
  ["a strict bucket", { kind: "dynamo", quorums: "strict" }],
  ["a strict bucket with R and W of 1", { kind: "dynamo", quorums: "strict", r: 1, w: 1 }],
  ["a strict group with W of all", { kind: "dynamo", quorums: "strict", w: "all", group: "g" }],
  ["a sloppy bucket with W of all", { kind: "dynamo", w: "all" }],
];

type Fault = (sim: Simulation) => void;

function crash(...ids: readonly string[]): Fault {
  return (sim) => ids.forEach((id) => sim.node(id).crash());
}

const FAULTS: Readonly<Record<string, Fault>> = {
  "one dead node": crash("n5"),
  "two dead nodes": crash("n4", "n5"),
  "three dead nodes": crash("n3", "n4", "n5"),
  "a dead node and a full disk": (sim) => {
    sim.node("n5").crash();
    sim.node("n4").fillDisk();
  },
  "two disks that hang": (sim) => ["n4", "n5"].forEach((id) => sim.node(id).slowDisk(86_400_000)),
  "a split": (sim) => void sim.network.partition(["n4", "n5"]),
};

/** Enough to have keys in each of the 16 partitions. */
const KEYS = 64;

class ProbedCluster {
  readonly sim: Simulation;
  readonly #buckets: readonly string[];

  constructor(settings?: BucketSettings, config: SimulationOptions["config"] = {}) {
    const buckets = settings === undefined ? {} : { b: settings };
    this.#buckets = ["default", ...Object.keys(buckets)];
    const options = { partitions: 16, declaresClientBuckets: false, buckets, config };
    this.sim = new Simulation({ ...verdictCluster(1, 5), ...options });
    this.sim.runFor(1_000);
  }

  get up(): readonly NodeId[] {
    return this.sim.members.filter((id) => this.sim.isUp(id));
  }

  /** Like the health monitor of a server, this probes the disks every second. */
  settle(): void {
    for (let second = 0; second < 10; second++) {
      for (const id of this.up) this.sim.node(id).probeDisk();
      this.sim.runFor(1_000);
    }
  }

  /** Writes and reads each key through every node. Returns the partitions that fail. */
  failingPartitions(): readonly number[] {
    const { sim } = this;
    const failing = new Set<number>();
    const keys = this.#buckets.flatMap((bucket) =>
      Array.from({ length: KEYS }, (_, at) => keyOf(bucket, `key-${at}`)),
    );
    for (const id of this.up) {
      for (const operation of ["put", "get"] as const) {
        const value = new Uint8Array(operation === "put" ? 1 : 0);
        const requests = keys.map((key) => clientRequest({ operation, key, value }));
        // A leader with a full disk refuses its first writes, and a client then retries.
        const failed = this.#failed(id, this.#failed(id, requests));
        for (const { key } of failed) failing.add(sim.layout.partitioner.of(key));
      }
    }
    return [...failing].sort((one, other) => one - other);
  }

  /** Like a server, this refuses a write whose replicas lack space before the core gets it. */
  #failed(self: NodeId, requests: readonly ClientRequest[]): readonly ClientRequest[] {
    const { sim } = this;
    const full = new Map(
      this.up.flatMap((id) => (sim.node(id).condition!.full ? [[id, "disk"] as const] : [])),
    );
    const liveness = { isConnected: (id: NodeId) => sim.isUp(id), generationOf: () => 1 };
    const resolver = { self, config: sim.config, liveness } as unknown as Parameters<
      typeof checkSpace
    >[2];
    const client = sim.client("probe", { bypassThrottle: true });
    const calls = requests.map((request) => {
      const isRefused =
        request.operation === "put" && checkSpace(sim.layout, request, resolver, full);
      return isRefused ? undefined : client.send(request, self, 0);
    });
    assert.ok(sim.runUntil(() => calls.every((call) => call?.isDone ?? true), { within: 30_000 }));
    return requests.filter((_, at) => (calls[at]?.outcome!.kind ?? "failed") === "failed");
  }
}

for (const [kind, settings, config] of KINDS) {
  test(`bucket verdict: with ${kind}, exactly the partitions that fail are unavailable`, () => {
    const [predicted, probed] = [new Map<string, unknown>(), new Map<string, unknown>()];
    for (const [name, inject] of Object.entries(FAULTS)) {
      const cluster = new ProbedCluster(settings, config);
      const { sim } = cluster;
      inject(sim);
      cluster.settle();
      const health = assessCluster(sim.layout, conditionsOf(sim, cluster.up));
      const failing = cluster.failingPartitions();
      predicted.set(name, [health.verdict.level, health.unavailablePartitions.join()]);
      probed.set(name, [failing.length > 0 ? "unavailable" : "degraded", failing.join()]);
      if (failing.length === 0) assert.doesNotMatch(JSON.stringify(health.problems), /data-loss/);
    }
    assert.deepEqual(predicted, probed);
  });

  test(`bucket verdict: with ${kind}, a node is safe to stop exactly if no call then fails`, () => {
    const cluster = new ProbedCluster(settings, config);
    const { sim } = cluster;
    const node = sim.replicas(keyOf("b", "any"))[0]!;
    const { safe } = checkSafeToStop(sim.layout, node, conditionsOf(sim, cluster.up));
    sim.node(node).stop();
    sim.runFor(1_000);
    assert.equal(safe, cluster.failingPartitions().length === 0);
  });
}

test("bucket verdict: a stop that leaves a sloppy key one replica is unsafe, as reads can miss", () => {
  const cluster = new ProbedCluster();
  const { sim } = cluster;
  const [first, second, third] = sim.replicas(keyOf("default", "k"));
  const client = sim.client("c", { node: third! });
  const cut = sim.network.partition([third!]);
  sim.client("writer", { node: first! }).put("k", "v");
  sim.runFor(50);
  sim.node(first!).crash();
  cut.heal();
  assert.ok(!checkSafeToStop(sim.layout, second!, conditionsOf(sim, cluster.up)).safe);
  sim.node(second!).stop();
  const read = client.get("k");
  sim.runFor(1_000);
  assert.deepEqual([sim.history[0]!.status, read.outcome!.kind], ["ok", "not-found"]);
});
