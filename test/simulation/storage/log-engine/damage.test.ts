import assert from "node:assert/strict";
import { test } from "node:test";
import { LogEngineScenario } from "./scenario.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

/** Returns a closed store with several segments, all durable. */
function settled(seed: string, steps = 250, removalRate = 0.25): LogEngineScenario {
  const scenario = new LogEngineScenario(seed);
  scenario.removalRate = removalRate;
  assert.equal(scenario.open(), undefined);
  for (let step = 0; step < steps; step++) {
    scenario.writeRandom();
    scenario.engine.flush();
    scenario.settle();
    if (scenario.random.chance(0.2)) scenario.engine.work(4096);
  }
  if (scenario.random.chance(0.7)) scenario.drain();
  scenario.close();
  scenario.crash();
  return scenario;
}

const DAMAGES: readonly (readonly [string, (scenario: LogEngineScenario) => unknown])[] = [
  ["rotten sectors", ({ disk }) => disk.damage.rot()],
  ["broken sectors", ({ disk }) => disk.damage.breakSector()],
  ["truncated files", ({ disk }) => disk.damage.truncate()],
  ["lost files", ({ disk }) => disk.damage.lose()],
];

for (const [name, damage] of DAMAGES) {
  test(`log engine: ${name} cause damaged reads, never wrong or absent rows`, () => {
    let damaged = 0;
    for (let seed = 0; seed < scaled(80); seed++) {
      const scenario = settled(`${name} ${seed}`);
      const times = scenario.random.between(1, 3);
      for (let i = 0; i < times; i++) damage(scenario);
      // A rejected startup is acceptable, because it returns no wrong data.
      if (scenario.open() !== undefined) continue;
      damaged += scenario.checkAfterDamage();
      // New writes must survive background work, crashes and restarts.
      for (let boot = 0; boot < 3; boot++) {
        for (let step = 0; step < 60; step++) scenario.writeRandom();
        scenario.drain();
        damaged += scenario.checkAfterDamage();
        scenario.close();
        scenario.crash();
        assert.equal(scenario.open(), undefined);
        scenario.checkAfterDamage();
      }
    }
    assert.ok(damaged > 0, "no run produced a damaged row");
  });
}

test("log engine: reads and compaction detect corruption at run time", () => {
  let damaged = 0;
  for (let seed = 0; seed < scaled(80); seed++) {
    const scenario = new LogEngineScenario(`running damage ${seed}`);
    assert.equal(scenario.open(), undefined);
    for (let round = 0; round < 6; round++) {
      for (let step = 0; step < 60; step++) {
        scenario.writeRandom();
        scenario.engine.flush();
        scenario.settle();
      }
      if (scenario.random.chance(0.5)) scenario.disk.damage.rot();
      else scenario.disk.faults.arm("write-misdirected");
      scenario.drain();
      damaged += scenario.checkAfterDamage();
    }
    scenario.close();
    scenario.crash();
    assert.equal(scenario.open(), undefined);
    damaged += scenario.checkAfterDamage();
  }
  assert.ok(damaged > 0, "no run produced a damaged row");
});

test("log engine: overwriting a damaged row repairs it", () => {
  const scenario = settled("overwrite", 20, 0);
  for (const { name } of scenario.disk.list()) {
    if (name.endsWith(".log")) scenario.disk.damage.rot(name, 1);
  }
  assert.equal(scenario.open(), undefined);
  assert.ok(scenario.checkAfterDamage() > 0);
  for (let i = 0; i < 150; i++) scenario.write([[i % 3, `cold ${i}`, Uint8Array.of(i)]]);
  for (let partition = 0; partition < 3; partition++) {
    for (let i = 0; i < 150; i++) scenario.write([[partition, `cold ${i}`, Uint8Array.of(i)]]);
    for (let i = 0; i < 6; i++) scenario.write([[partition, `hot ${i}`, Uint8Array.of(i)]]);
  }
  scenario.drain();
  assert.equal(scenario.checkAfterDamage(), 0);
});

test("log engine: stops after a failed sync or append and keeps acknowledged writes", () => {
  for (const fault of ["sync-failed", "append-failed"] as const) {
    for (let seed = 0; seed < scaled(40); seed++) {
      const scenario = new LogEngineScenario(`${fault} ${seed}`);
      assert.equal(scenario.open(), undefined);
      for (let step = 0; step < 60; step++) scenario.writeRandom();
      scenario.drain();
      scenario.disk.faults.arm(fault);
      for (let step = 0; step < 40; step++) {
        scenario.writeRandom();
        scenario.engine.flush();
        if (scenario.random.chance(0.5)) scenario.settle(3);
        scenario.engine.work(4096);
      }
      scenario.settle();
      assert.match(scenario.failure ?? "nothing", /could not/);
      const { acknowledged } = scenario;
      scenario.engine.flush();
      scenario.settle();
      assert.equal(
        scenario.acknowledged,
        acknowledged,
        "a write was acknowledged after the failure",
      );
      scenario.disk.faults.disableFaults();
      scenario.crash();
      assert.equal(scenario.open(), undefined);
      scenario.checkRecovered();
    }
  }
});

test("log engine: a full disk rejects writes that need space, and compaction frees space", () => {
  let rejections = 0;
  for (let seed = 0; seed < scaled(30); seed++) {
    const scenario = new LogEngineScenario(`full ${seed}`);
    scenario.disk.capacityBytes = 48_000;
    assert.equal(scenario.open(), undefined);
    for (let step = 0; step < 600; step++) {
      scenario.writeRandom();
      scenario.engine.flush();
      scenario.settle();
      scenario.engine.work(8192);
      if (scenario.failure !== undefined) break;
    }
    assert.equal(scenario.failure, undefined);
    scenario.checkCurrent();
    rejections += scenario.rejections;
    scenario.crash();
    assert.equal(scenario.open(), undefined);
    scenario.checkRecovered();
    // A delete writes a row that is shorter than the previous one. Removals free space too.
    const before = scenario.rejections;
    for (let i = 0; i < 6; i++) {
      for (let partition = 0; partition < 3; partition++) {
        scenario.write([[partition, `hot ${i}`, new Uint8Array(0)]]);
        scenario.drain();
        scenario.write([[partition, `hot ${i}`, undefined]]);
        scenario.drain();
      }
    }
    assert.ok(scenario.rejections - before < 36, "all deletes were rejected");
    scenario.disk.capacityBytes = Infinity;
    for (let i = 0; i < 400 && scenario.engine.isFull; i++) scenario.drain();
    assert.equal(scenario.engine.isFull, false, "the engine did not detect the free space");
    const rejected = scenario.rejections;
    scenario.write([[0, "large", new Uint8Array(3000)]]);
    scenario.drain();
    assert.equal(scenario.rejections, rejected);
    scenario.checkCurrent();
  }
  assert.ok(rejections > 0, "no write was rejected");
});
