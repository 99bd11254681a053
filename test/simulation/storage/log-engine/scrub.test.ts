/** Tests that a scrub finds corruption before a read does, and reports no false positives. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ScrubResult } from "#src/core/storage/log-engine/scrub.ts";
import { LogEngineScenario } from "./scenario.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

/** Returns a store with several segments, all durable and with their segment indexes. */
function filled(seed: string, steps = 250): LogEngineScenario {
  const scenario = new LogEngineScenario(seed);
  assert.equal(scenario.open(), undefined);
  for (let step = 0; step < steps; step++) {
    scenario.writeRandom();
    scenario.engine.flush();
    scenario.settle();
  }
  scenario.drain();
  return scenario;
}

/** Runs a scrub to completion, calling `betweenSteps` after each step. */
function scrubbed(scenario: LogEngineScenario, betweenSteps: () => void = () => {}): ScrubResult {
  let results: ScrubResult | undefined = undefined;
  scenario.engine.scrub((result) => {
    assert.equal(results, undefined, "the scrub completed twice");
    results = result;
  });
  for (let round = 0; round < 20_000 && results === undefined; round++) {
    scenario.engine.work(4096);
    scenario.engine.flush();
    scenario.settle();
    betweenSteps();
  }
  assert.ok(results !== undefined, "the scrub did not finish");
  return results;
}

/** Returns the names of all segment files except the last. */
function sealed(scenario: LogEngineScenario): readonly string[] {
  const logs = scenario.disk.list().filter(({ name }) => name.endsWith(".log"));
  return logs.slice(0, -1).map(({ name }) => name);
}

test("scrub: reads all sealed segments of a healthy store and finds no damage", () => {
  const scenario = filled("whole");
  const files = scenario.disk.list().filter(({ name }) => sealed(scenario).includes(name));
  const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
  const result = scrubbed(scenario);
  assert.equal(result.segments, files.length);
  assert.ok(result.bytes >= bytes - files.length * 30 && result.bytes <= 2 * bytes);
  assert.equal(result.damagedRows, 0);
  scenario.checkCurrent();
  assert.deepEqual(scrubbed(scenario), result, "a second scrub has the same result");
});

test("scrub: does not count as pending work, and concurrent callers share one scrub", () => {
  const scenario = filled("shared");
  const results: ScrubResult[] = [];
  scenario.engine.scrub((result) => results.push(result));
  scenario.engine.scrub((result) => {
    results.push(result);
    scenario.engine.scrub((next) => results.push(next));
  });
  for (let round = 0; round < 1000 && results.length < 3; round++) {
    assert.equal(scenario.engine.work(1 << 20), false);
  }
  assert.equal(results.length, 3);
  assert.deepEqual(results[0], results[1]);
});

for (const damage of ["rot", "breakSector"] as const) {
  test(`scrub: finds exactly the live rows damaged by ${damage}`, () => {
    let found = 0;
    for (let seed = 0; seed < scaled(60); seed++) {
      const scenario = filled(`${damage} ${seed}`);
      const files = sealed(scenario);
      for (let i = scenario.random.between(1, 4); i > 0; i--) {
        scenario.disk.damage[damage](scenario.random.pick(files));
      }
      const { bytes: before } = scenario.engine.stats();
      const { damagedRows } = scrubbed(scenario);
      found += damagedRows;
      const { bytes: after } = scenario.engine.stats();
      const damaged = scenario.checkAfterDamage();
      if (damaged === 0) assert.equal(after, before);
      // Compaction reads more than a sector at a time, and may find the damage first.
      if (damage === "rot") assert.equal(damaged, damagedRows);
      else assert.ok(damaged >= damagedRows);
      assert.equal(
        scenario.engine.stats().bytes,
        after,
        "a read found damage that the scrub missed",
      );
      assert.equal(scrubbed(scenario).damagedRows, 0, "a damaged row is counted only once");
      // At least the same rows are damaged after a restart.
      scenario.drain();
      scenario.close();
      scenario.crash();
      assert.equal(scenario.open(), undefined);
      assert.ok(scenario.checkAfterDamage() >= damaged);
    }
    assert.ok(found > scaled(20), `${found} damaged rows`);
  });
}

test("scrub: finishes during writes, compaction and corruption without false positives", () => {
  for (let seed = 0; seed < scaled(40); seed++) {
    const scenario = filled(`busy ${seed}`);
    const isDamaged = seed % 2 === 1;
    scrubbed(scenario, () => {
      if (scenario.random.chance(0.5)) scenario.writeRandom();
      const files = sealed(scenario);
      if (isDamaged && files.length > 0 && scenario.random.chance(0.05)) {
        scenario.disk.damage.rot(scenario.random.pick(files));
      }
    });
    scenario.drain();
    if (isDamaged) scenario.checkAfterDamage();
    else scenario.checkCurrent();
  }
});

test("scrub: a corrupt segment index is rewritten", () => {
  const scenario = filled("index");
  const index = scenario.disk.list().find(({ name }) => name.endsWith(".index"))!.name;
  const before = scenario.disk.read(index, 0, Infinity);
  scenario.disk.damage.rot(index, 0);
  assert.notDeepEqual(scenario.disk.read(index, 0, Infinity), before);
  scrubbed(scenario);
  scenario.drain();
  assert.deepEqual(scenario.disk.read(index, 0, Infinity), before);
  scenario.checkCurrent();
});

test("scrub: is abandoned when the engine closes", () => {
  const scenario = filled("closed");
  scenario.engine.scrub(() => assert.fail("the scrub completed after close"));
  scenario.engine.work(4096);
  scenario.close();
  for (let round = 0; round < 100; round++) scenario.engine.work(4096);
});
