/** Runs a few seeds of each kind of run, and requires that its checker had work to do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Simulation } from "#src/sim/index.ts";
import { targetedRun } from "../../support/simulator/bugs/targeted-run.ts";
import { withCache } from "../../support/simulator/runner/cache-run.ts";
import {
  withCommands,
  withLinearizable,
  withOutages,
} from "../../support/simulator/runner/command-run.ts";
import { drawElasticRun } from "../../support/simulator/runner/elastic-run.ts";
import { withIndexes } from "../../support/simulator/runner/index-run.ts";
import { withJournal } from "../../support/simulator/runner/journal-run.ts";
import { withOrderedKeys } from "../../support/simulator/runner/ordered-run.ts";
import { type RunResult, runSeed } from "../../support/simulator/runner/run.ts";
import { drawRunOf, type RunKind } from "../../support/simulator/runner/run-kinds.ts";
import { drawRun, type RunOptions } from "../../support/simulator/runner/swarm.ts";
import { SweepTotals } from "../../support/simulator/runner/sweep.ts";
import { IS_FULL_SWEEP, scaled } from "#src/core/base/sweep-size.fixture.ts";

const COMMAND_SEEDS_MAX = 12;
const OUTAGE_SEEDS = scaled(4);

/** Requires more than `min` checks by each checker. Only a full sweep continues after that. */
function runUntilChecked(runs: readonly RunOptions[], ids: readonly string[], min: number): void {
  const totals = new SweepTotals();
  const idle = (): string[] => ids.filter((id) => (totals.summary().checked.get(id) ?? 0) <= min);
  for (const options of runs) {
    const result = runSeed(options.simulation.seed, options);
    assert.deepEqual(result.findings, [], `seed ${result.seed}`);
    totals.add(result);
    if (idle().length === 0 && !IS_FULL_SWEEP) return;
  }
  assert.deepEqual(idle(), []);
}

test("commands: every checker of Dynamo buckets has work to do", () => {
  const ids = ["collections", "counters", "script-atomicity", "script-isolation"];
  const seeds = Array.from({ length: COMMAND_SEEDS_MAX }, (_, at) => at + 1);
  runUntilChecked(
    seeds.map((seed) => withCommands(drawRun(seed))),
    ids,
    50,
  );
});

test("sequences: during outages, most replies are compared with those of a single server", () => {
  for (let seed = 1; seed <= OUTAGE_SEEDS; seed++) {
    let cluster!: Simulation;
    const prepare = (sim: Simulation): void => void (cluster = sim);
    const { findings, checked } = runSeed(seed, withOutages(drawRun(seed)), { prepare });
    assert.deepEqual(findings, [], `seed ${seed}`);
    const replies = cluster.commandHistory.filter(({ status }) => status === "ok").length;
    const count = checked.get("sequences")!;
    assert.ok(count > 100 && count > 0.5 * replies, `${count} of ${replies} replies`);
  }
});

test("overwrites: no replaced value returns, with lagging coordinators and skewed clocks", () => {
  const runs = [1, 2, 3].map((seed) => drawRunOf(seed, ["outages", "overwrites"]));
  runUntilChecked(runs, ["replaced-values"], 200);
});

test("ranges: random runs on tuple keys pass all checkers", () => {
  runUntilChecked(
    [1, 2].map((seed) => withOrderedKeys(drawRun(seed))),
    ["ranges"],
    0,
  );
});

test("indexes: queries and unique indexes pass their checkers", () => {
  const runs = [withOrderedKeys(drawRun(1)), withLinearizable(drawRun(3)), drawElasticRun(56)];
  runUntilChecked(
    runs.map((run) => withIndexes(run)),
    ["index-queries", "unique-indexes"],
    20,
  );
});

test("indexes: queries find the documents of scripts, beside blocked workers and feeds", () => {
  for (const kind of ["outages", "linearizable"] as const) {
    const kinds = [kind, "blocking", "indexes", "journal"] as const;
    const options = drawRunOf(1, kinds, (seed) => targetedRun(drawRun(seed)));
    const scripts: string[] = [];
    const matches: string[] = [];
    const prepare = (sim: Simulation): void => {
      sim.observe({
        onCommand: ({ command }) => {
          if (command.kind === "script") scripts.push(JSON.stringify(command));
        },
        onIndexQuery: ({ pages }) => matches.push(...pages.flat().map(({ value }) => value)),
      });
    };
    const busy = withCommands(options, { thinkMsMean: 100, commandsMax: 500, shapes: ["slot"] });
    const { findings, checked } = runSeed(1, busy, { prepare });
    assert.deepEqual(findings, [], kind);
    assert.ok(checked.get("queues")! > 0, kind);
    const written = scripts.join();
    assert.ok(
      matches.some((value) => written.includes(JSON.stringify(value))),
      kind,
    );
  }
});

test("journals: feeds and restored states pass their checkers", () => {
  const runs = [
    withOrderedKeys(drawRun(1)),
    withLinearizable(drawRun(4)),
    withOutages(drawRun(74)),
    withCommands(drawElasticRun(56)),
  ];
  runUntilChecked(
    runs.map((run) => withJournal(run)),
    ["change-feeds", "restored-states"],
    20,
  );
});

test("size limit: caches violate no invariant under faults", () => {
  const runs = [1, 2].map((seed) => ({ ...withCache(drawRun(seed)), safetyMs: 5_000 }));
  runUntilChecked(runs, ["eviction"], 20);
});

test("catalogue: under faults and layout changes, every acknowledged change is kept", () => {
  const acknowledged: number[] = [];
  for (const seed of [1, 3]) {
    const buckets: string[] = [];
    let cluster!: Simulation;
    const change = (step: number): void => {
      if (cluster.phase !== "safety") return;
      cluster.after(150, () => change(step + 1));
      const node = cluster.members[step % cluster.members.length]!;
      if (!cluster.isUp(node) || cluster.node(node).isPaused) return;
      cluster.changeBucket(`b${step}`, { ttlMs: 1 }, node, (agreement) => {
        if (agreement.kind === "agreed" && agreement.isOurs) buckets.push(`b${step}`);
      });
    };
    const prepare = (sim: Simulation): void => {
      cluster = sim;
      sim.after(0, () => change(0));
    };
    // A run fails unless all members end with the latest layout.
    const { findings } = runSeed(seed, { ...drawElasticRun(seed), safetyMs: 5_000 }, { prepare });
    assert.deepEqual(findings, [], `seed ${seed}`);
    const lost = buckets.filter((bucket) => cluster.layout.catalogue.get(bucket) === undefined);
    assert.deepEqual(lost, [], `seed ${seed}`);
    acknowledged.push(buckets.length);
  }
  assert.ok(Math.max(...acknowledged) >= 5, acknowledged.join());
});

test("kinds: moves change the layout, regions lose disks, and planned outages are checked", () => {
  const run = (kind: RunKind, safetyMs: number): RunResult => {
    const result = runSeed(2, { ...drawRunOf(2, [kind]), safetyMs });
    assert.deepEqual(result.findings, [], kind);
    return result;
  };
  assert.match([...run("moves", 2_000).eventCounts.keys()].join(), /layout-adopted/);
  assert.ok(run("regions", 3_000).faults.has("restart-lost"));
  assert.ok(run("planned", 2_000).checked.get("known-outcomes")! > 100);
});
