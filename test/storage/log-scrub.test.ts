/** A scrub finds what rots at rest, before anybody asks, and never more than that. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ScrubResult } from "#src/core/storage/log/scrub.ts";
import { LogScenario } from "./log-scenario.ts";

/** A store of some segments with everything in it durable, and hint files where they belong. */
function filled(seed: string, steps = 250): LogScenario {
  const scenario = new LogScenario(seed);
  assert.equal(scenario.open(), undefined);
  for (let step = 0; step < steps; step++) {
    scenario.writeRandom();
    scenario.engine.flush();
    scenario.settle();
  }
  scenario.drain();
  return scenario;
}

/** Scrubs to the end; in between something may happen. */
function scrubbed(scenario: LogScenario, betweenSteps: () => void = () => {}): ScrubResult {
  let results: ScrubResult | undefined = undefined;
  scenario.engine.scrub((result) => {
    assert.equal(results, undefined, "told twice");
    results = result;
  });
  for (let round = 0; round < 20_000 && results === undefined; round++) {
    scenario.engine.work(4096);
    scenario.engine.flush();
    scenario.settle();
    betweenSteps();
  }
  assert.ok(results !== undefined, "the scrub does not end");
  return results;
}

/** Segments behind which another one begins. */
function sealed(scenario: LogScenario): readonly string[] {
  const logs = scenario.disk.list().filter(({ name }) => name.endsWith(".log"));
  return logs.slice(0, -1).map(({ name }) => name);
}

test("scrub: a whole store is read to its last sealed byte, and nothing is wrong with it", () => {
  const scenario = filled("whole");
  const files = scenario.disk.list().filter(({ name }) => sealed(scenario).includes(name));
  const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
  const result = scrubbed(scenario);
  assert.equal(result.segments, files.length);
  assert.ok(result.bytes >= bytes - files.length * 30 && result.bytes <= 2 * bytes);
  assert.equal(result.damagedRows, 0);
  scenario.checkCurrent();
  assert.deepEqual(scrubbed(scenario), result, "a second one finds the same");
});

test("scrub: it is no work that holds anybody up, and who asks meanwhile shares it", () => {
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
  test(`scrub: what ${damage} took from current rows is known afterwards, and nothing else`, () => {
    let found = 0;
    for (let seed = 0; seed < 60; seed++) {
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
      // Compaction reads in pieces that are larger than a sector, and may come first.
      if (damage === "rot") assert.equal(damaged, damagedRows);
      else assert.ok(damaged >= damagedRows);
      assert.equal(scenario.engine.stats().bytes, after, "a reader found what the scrub did not");
      assert.equal(scrubbed(scenario).damagedRows, 0, "one row is counted once");
      // And a start finds no less.
      scenario.drain();
      scenario.close();
      scenario.crash();
      assert.equal(scenario.open(), undefined);
      assert.ok(scenario.checkAfterDamage() >= damaged);
    }
    assert.ok(found > 20, `${found} damaged rows`);
  });
}

test("scrub: among writes, compactions and damage it ends, and no good row is called damaged", () => {
  for (let seed = 0; seed < 40; seed++) {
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

test("scrub: a hint file that has rotted is written anew", () => {
  const scenario = filled("hint");
  const hint = scenario.disk.list().find(({ name }) => name.endsWith(".hint"))!.name;
  const before = scenario.disk.read(hint, 0, Infinity);
  scenario.disk.damage.rot(hint, 0);
  assert.notDeepEqual(scenario.disk.read(hint, 0, Infinity), before);
  scrubbed(scenario);
  scenario.drain();
  assert.deepEqual(scenario.disk.read(hint, 0, Infinity), before);
  scenario.checkCurrent();
});

test("scrub: one that is under way is given up when the engine closes", () => {
  const scenario = filled("closed");
  scenario.engine.scrub(() => assert.fail("told after the end"));
  scenario.engine.work(4096);
  scenario.close();
  for (let round = 0; round < 100; round++) scenario.engine.work(4096);
});
