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
import { runSeed } from "../../support/simulator/runner/run.ts";
import { drawRunOf } from "../../support/simulator/runner/run-kinds.ts";
import { drawRun } from "../../support/simulator/runner/swarm.ts";
import { SweepTotals } from "../../support/simulator/runner/sweep.ts";

const COMMAND_SEEDS = 6;
const OUTAGE_SEEDS = 4;

test("commands: every checker of available buckets has work to do", () => {
  const totals = new SweepTotals();
  for (let seed = 1; seed <= COMMAND_SEEDS; seed++) {
    const result = runSeed(seed, withCommands(drawRun(seed)));
    assert.deepEqual(result.findings, [], `seed ${seed}`);
    totals.add(result);
  }
  for (const name of ["collections", "counters", "script-atomicity", "script-isolation"]) {
    assert.ok(totals.summary().checked.get(name)! > 50, name);
  }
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

test("ranges: random runs on tuple keys pass all checkers", () => {
  let checked = 0;
  for (const seed of [1, 2]) {
    const result = runSeed(seed, withOrderedKeys(drawRun(seed)));
    assert.deepEqual(result.findings, []);
    checked += result.checked.get("ranges")!;
  }
  assert.ok(checked > 0);
});

test("indexes: queries and unique indexes pass their checkers", () => {
  const runs = [withOrderedKeys(drawRun(1)), withLinearizable(drawRun(3)), drawElasticRun(56)];
  const results = runs.map((options) => runSeed(options.simulation.seed, withIndexes(options)));
  assert.deepEqual(
    results.flatMap(({ findings }) => findings),
    [],
  );
  for (const id of ["index-queries", "unique-indexes"]) {
    assert.ok(
      results.some(({ checked }) => checked.get(id)! > 20),
      id,
    );
  }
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
  const results = runs.map((options) => runSeed(options.simulation.seed, withJournal(options)));
  assert.deepEqual(
    results.flatMap(({ findings }) => findings),
    [],
  );
  for (const id of ["change-feeds", "restored-states"]) {
    assert.ok(
      results.some(({ checked }) => checked.get(id)! > 20),
      id,
    );
  }
});

test("size limit: caches violate no invariant under faults", () => {
  let evictions = 0;
  for (const seed of [1, 2]) {
    const result = runSeed(seed, { ...withCache(drawRun(seed)), safetyMs: 5_000 });
    assert.deepEqual(result.findings, [], `seed ${seed}`);
    evictions += result.checked.get("eviction")!;
  }
  assert.ok(evictions > 20, `${evictions} evictions`);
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
