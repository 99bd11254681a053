/**
 * Short random runs on one busy partition, with many faults that aim at narrow windows. The state
 * checkers find bugs here for which nobody has scripted a scenario.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { logCluster } from "../../support/scenarios/log-cluster.ts";
import { targetedRun } from "../../support/simulator/bugs/targeted-run.ts";
import { withCommands, withLinearizable } from "../../support/simulator/runner/command-run.ts";
import { LOG_FAULTS } from "../../support/simulator/runner/narrow-windows.ts";
import { Nemesis, type NemesisOptions, NO_FAULTS } from "../../support/simulator/runner/nemesis.ts";
import { drawRun } from "../../support/simulator/runner/swarm.ts";
import { RandomWorkload } from "../../support/simulator/runner/workload.ts";

const FIRST_SEED = Number(process.env["GRAMME_TEST_FIRST_SEED"] ?? 1);
const FAULTS_MS = 2_000;
const CRASHES = { intervalMsMean: 400, durationMsMax: 50, silentRate: 0.3, stopRate: 0 };

const VARIANTS: Record<string, [Partial<SimulationOptions>, Partial<NemesisOptions>]> = {
  "three replicas": [{ wire: true }, {}],
  "five replicas": [{ nodes: 5, replicas: 5, turnMsMax: 1 }, {}],
  "lost disks": [
    { wire: true },
    { crashes: { ...CRASHES, dataLossRate: 1 }, dataLossNodes: 3, oneLossAtATime: true },
  ],
  "layout changes": [
    { nodes: 5, members: 3 },
    { changes: { intervalMsMean: 300, durationMsMax: 0, waitsForDownNodes: true } },
  ],
};

for (const [name, [settings, faults]] of Object.entries(VARIANTS)) {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + scaled(40); seed++) {
    test(`narrow windows: ${name}, seed ${seed}`, () => {
      const network = { delayMsMean: 1, spikeRate: 0.03, spikeMsMax: 60, duplicateRate: 0.03 };
      const config = { requestTimeoutMs: 400 };
      const { sim, check } = logCluster({ seed, network, config, ...settings });
      const base = targetedRun(drawRun(seed), { workload: { clients: 0 } });
      const { workload, commands } = withCommands(withLinearizable(base), {
        teams: [5],
        thinkMsMean: 15,
        commandsMax: 200,
      });
      const random = new Random(seed);
      const clients = new RandomWorkload(sim, random.fork("workload"), workload);
      const windows = { intervalMsMean: 60, durationMsMax: 250, kinds: LOG_FAULTS };
      const nemesis = new Nemesis(sim, random.fork("nemesis"), {
        ...NO_FAULTS,
        windows,
        ...faults,
      });
      clients.start(commands, undefined);
      nemesis.start();
      sim.runFor(FAULTS_MS);
      clients.stop();
      nemesis.stop();
      assert.ok(sim.runUntil(() => clients.isIdle, { within: 60_000 }));
      check();
      assert.ok(sim.commandHistory.some(({ status }) => status === "ok"));
    });
  }
}
