import assert from "node:assert/strict";
import { test } from "node:test";
import type { CheckerFactory } from "#src/sim/cluster/checker.ts";
import { runSeed } from "../../support/simulator/runner/run.ts";
import { shrink } from "../../support/simulator/runner/shrink.ts";
import { COVERAGE_SEEDS_MIN, sweep } from "../../support/simulator/runner/sweep.ts";
import { drawRun, drawVariedRun } from "../../support/simulator/runner/swarm.ts";

/** A checker that reports every delete sent to n2. */
const noDeletionsAtN2: CheckerFactory = () => ({
  id: "X1",
  rule: "no delete is sent to n2",
  checked: 1,
  skipped: 0,
  finish: ({ history }) =>
    history
      .filter(({ operation, node }) => operation === "delete" && node === "n2")
      .map(({ key, sequence }) => `${key} was deleted by operation ${sequence}`),
});

const nothing: CheckerFactory = () => ({
  id: "X0",
  rule: "always passes",
  checked: 0,
  skipped: 0,
  finish: () => [],
});

test("run: checkers do not affect the trace", () => {
  assert.equal(runSeed(5).traceHash, runSeed(5, drawRun(5), { checkers: [] }).traceHash);
});

test("run: a violation produces a safety verdict with the checker's id", () => {
  const seed = seedWithDeletions();
  const result = runSeed(seed, drawVariedRun(seed), { checkers: [noDeletionsAtN2] });
  assert.equal(result.verdict, "safety");
  assert.equal(result.findings[0]?.checker, "X1");
});

test("run: a node exception takes precedence over other findings", () => {
  const seed = seedWithDeletions();
  const result = runSeed(seed, drawVariedRun(seed), {
    checkers: [noDeletionsAtN2],
    prepare: (sim) =>
      sim.observe({
        onEvent: (_node, event) => {
          if (event.kind === "dot-minted") throw new Error("broken");
        },
      }),
  });
  assert.equal(result.verdict, "crash");
  assert.match(result.findings[0]!.detail, /broken/);
});

test("run: a cluster that cannot recover produces a liveness verdict", () => {
  const options = drawRun(5);
  const result = runSeed(5, options, {
    checkers: [],
    // Hold every link forever by disabling `heal`.
    prepare: (sim) => {
      sim.observe({ onReply: () => {} });
      sim.network.heal = (): void => {};
      for (const from of sim.nodes) {
        for (const to of sim.nodes) if (from !== to) sim.network.hold(from, to);
      }
    },
  });
  assert.equal(result.verdict, "liveness");
});

test("sweep: totals its runs and skips the coverage check for a short sweep", () => {
  const sweeping = sweep(1, 2, { checkers: [nothing] });
  let runs = 0;
  let events = 0;
  for (;;) {
    const next = sweeping.next();
    if (next.done === true) {
      assert.equal(next.value.runs, 2);
      assert.equal(next.value.events, events);
      assert.ok(next.value.runs < COVERAGE_SEEDS_MIN);
      assert.deepEqual(next.value.missing, []);
      break;
    }
    runs++;
    events += next.value.events;
  }
  assert.equal(runs, 2);
});

test("shrink: keeps only the steps that the failure needs", () => {
  const seed = seedWithDeletions();
  const before = runSeed(seed, drawVariedRun(seed), { checkers: [noDeletionsAtN2] });
  const { options } = before;
  const shrinking = shrink(seed, { options, checkers: [noDeletionsAtN2], runsMax: 300 });
  let attempts = 0;
  for (;;) {
    const next = shrinking.next();
    if (next.done !== true) {
      attempts++;
      continue;
    }
    const smallest = next.value;
    assert.ok(before.steps.length > 20);
    assert.equal(smallest.steps.length, 1, "one deletion through n2 is enough");
    assert.equal(smallest.injections.length, 0, "no fault is needed");
    assert.equal(smallest.options.workload.clients, 1);
    assert.equal(smallest.findings[0]?.checker, "X1");
    assert.ok(attempts < 300, `${attempts} attempts`);
    break;
  }
});

test("shrink: rejects a seed that does not fail", () => {
  assert.throws(() => shrink(5, { checkers: [nothing] }).next(), /does not fail/);
});

/** Returns the first suitable seed whose clients delete through n2. */
function seedWithDeletions(): number {
  for (let seed = 1; ; seed++) {
    const { workload, nemesis } = drawVariedRun(seed);
    if (workload.deletes < 1 || nemesis.dataLossNodes > 0) continue;
    const { findings } = runSeed(seed, drawVariedRun(seed), { checkers: [noDeletionsAtN2] });
    if (findings.some(({ checker }) => checker === "X1")) return seed;
  }
}
