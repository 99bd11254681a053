import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { Coordinator } from "#src/core/routing/coordinator.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { describeRun, drawRun, withModel } from "../../support/simulator/runner/swarm.ts";
import { RandomWorkload } from "../../support/simulator/runner/workload.ts";

const PINNED = [
  "simulation.nodes 5",
  "simulation.network.lateRate 0.027",
  "simulation.connections.timeoutMs 2057",
  "simulation.disk.stallRate 0.018",
  "workload.clients 5",
  "workload.w one quorum all",
  "nemesis.crashes.intervalMsMean 500",
  "nemesis.pauses.durationMsMax 20000",
];

test("swarm: a seed always draws the same options, and seeds differ", () => {
  assert.deepEqual(drawRun(7), drawRun(7));
  const texts = new Set(Array.from({ length: 100 }, (_, seed) => describeRun(drawRun(seed))));
  assert.equal(texts.size, 100);
});

test("swarm: fewer nodes may lose data than the smallest write quorum", () => {
  let dataLossRuns = 0;
  for (let seed = 0; seed < 1_000; seed++) {
    const { nemesis, workload, simulation } = drawRun(seed);
    const replicas = simulation.replicas!;
    const counts = workload.w.map((level) => {
      if (level === "one") return 1;
      if (level === "all") return replicas;
      return typeof level === "number" ? level : Math.floor(replicas / 2) + 1;
    });
    assert.ok(nemesis.dataLossNodes < Math.min(...counts), `seed ${seed}`);
    if (nemesis.dataLossNodes > 0) dataLossRuns++;
    assert.ok(nemesis.dataLossNodes > 0 || nemesis.damage === undefined, `seed ${seed}`);
  }
  assert.ok(dataLossRuns > 300, `only ${dataLossRuns} of 1000 runs allow data loss`);
});

test("swarm: every fault appears in some runs but not in all", () => {
  const drawn = Array.from({ length: 200 }, (_, seed) => drawRun(seed).nemesis);
  for (const plan of [
    "partitions",
    "clogs",
    "crashes",
    "pauses",
    "slowness",
    "slowDisks",
    "fullDisks",
    "damage",
  ] as const) {
    const count = drawn.filter((nemesis) => nemesis[plan] !== undefined).length;
    assert.ok(count > 10 && count < 150, `${plan} in ${count} of 200 runs`);
  }
});

test("swarm: adding options does not change a seed's existing draws", () => {
  const lines = new Set(
    describeRun(drawRun(7))
      .split("\n")
      .map((line) => line.replace(/ +/, " ")),
  );
  for (const line of PINNED) assert.ok(lines.has(line), `seed 7 no longer draws ${line}`);
});

test("swarm: many seeds give a node several requests at once", (t) => {
  const { mock } = t.mock.method(Coordinator.prototype, "requestBatch");
  const hasBatch = (): boolean => (mock.calls.at(-1)?.arguments[1].length ?? 0) > 1;
  let reaching = 0;
  for (let seed = 1; seed <= 20; seed++) {
    mock.resetCalls();
    const { simulation, workload } = withModel(drawRun(seed));
    const sim = new Simulation(simulation);
    new RandomWorkload(sim, new Random(seed), workload).start();
    if (sim.runUntil(hasBatch, { within: 3_000 })) reaching++;
  }
  assert.ok(reaching >= 10, `${reaching} of 20 seeds`);
});
