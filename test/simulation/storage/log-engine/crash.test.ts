import assert from "node:assert/strict";
import { test } from "node:test";
import { LogEngineScenario, TINY_SIZES } from "./scenario.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

function runWorkload(scenario: LogEngineScenario, steps: number): void {
  for (let step = 0; step < steps; step++) {
    const { random } = scenario;
    if (random.chance(0.7)) scenario.writeRandom();
    if (random.chance(0.5)) scenario.engine.flush();
    if (random.chance(0.6)) scenario.settle(random.integer(6));
    if (random.chance(0.3)) scenario.engine.work(random.integer(8192));
    if (random.chance(0.02)) scenario.checkCurrent();
    if (random.chance(0.01)) scenario.drain();
    assert.equal(scenario.failure, undefined);
  }
}

for (const sync of ["always", "later"] as const) {
  test(`log engine, ${sync}: a process crash neither loses nor resurrects rows`, () => {
    for (let seed = 0; seed < scaled(60); seed++) {
      const scenario = new LogEngineScenario(`kill ${sync} ${seed}`, sync);
      for (let boot = 0; boot < 8; boot++) {
        assert.equal(scenario.open(), undefined);
        scenario.checkRecovered();
        runWorkload(scenario, scenario.random.integer(250));
        if (scenario.random.chance(0.2)) scenario.close();
        scenario.kill();
      }
    }
  });
}

test("log engine, always: a power failure neither loses nor resurrects rows", () => {
  for (let seed = 0; seed < scaled(120); seed++) {
    const scenario = new LogEngineScenario(`crash ${seed}`);
    for (let boot = 0; boot < 8; boot++) {
      assert.equal(scenario.open(), undefined);
      scenario.checkRecovered();
      assert.equal(
        scenario.engine.findings.lostRegions,
        0,
        "a torn write was mistaken for corruption",
      );
      runWorkload(scenario, scenario.random.integer(250));
      if (scenario.random.chance(0.2)) scenario.close();
      if (scenario.random.chance(0.3)) scenario.kill();
      else scenario.crash();
    }
  }
});

test("log engine: a kill at any compaction step followed by a power failure loses nothing", () => {
  for (let steps = 0; steps < 30; steps++) {
    for (let seed = 0; seed < scaled(6); seed++) {
      const scenario = new LogEngineScenario(`compaction ${steps} ${seed}`);
      assert.equal(scenario.open(), undefined);
      for (let i = 0; i < 60; i++) {
        scenario.write([[0, `key ${i % 25}`, new Uint8Array(150).fill(i)]]);
        scenario.engine.flush();
        scenario.settle();
      }
      for (let i = 0; i < steps; i++) {
        scenario.engine.work(1 << 20);
        scenario.settle(1);
      }
      scenario.kill();
      assert.equal(scenario.open(), undefined);
      scenario.checkRecovered();
      scenario.crash();
      assert.equal(scenario.open(), undefined);
      assert.equal(
        scenario.engine.findings.lostRegions,
        0,
        `killed after ${steps} steps, seed ${seed}`,
      );
      scenario.checkRecovered();
    }
  }
});

test("log engine: repeated kills at any step of segment creation cause no loss or damage", () => {
  const sizes = { ...TINY_SIZES, segmentBytes: 300 };
  for (let first = 0; first < 16; first++) {
    for (let second = 0; second < 16; second++) {
      const scenario = new LogEngineScenario(`steps ${first} ${second}`, "always", sizes);
      for (const steps of [first, second, first]) {
        assert.equal(scenario.open(), undefined);
        assert.equal(
          scenario.engine.findings.lostRegions,
          0,
          `killed after ${first}, ${second} steps`,
        );
        scenario.checkRecovered();
        // Fill two segments, and run the creation of the next one up to some step.
        for (let i = 0; i < 6; i++) {
          scenario.write([[0, `key ${i}`, new Uint8Array(60).fill(i + steps)]]);
          scenario.engine.flush();
          scenario.settle();
        }
        scenario.write([[0, "last", Uint8Array.of(steps)]]);
        scenario.engine.flush();
        scenario.settle(steps);
        scenario.kill();
      }
      assert.equal(scenario.open(), undefined);
      scenario.checkRecovered();
    }
  }
});

test("log engine: a manifest survives a kill during a save followed by a power failure", () => {
  for (let round = 0; round < scaled(600); round++) {
    const scenario = new LogEngineScenario(`manifests ${round}`, "always", {
      ...TINY_SIZES,
      segmentBytes: 50,
    });
    for (const end of ["close", "kill", "crash"] as const) {
      assert.equal(scenario.open(), undefined);
      scenario.checkRecovered();
      for (const steps of [Infinity, scenario.random.integer(14)].slice(end === "close" ? 0 : 1)) {
        scenario.write([[0, end, new Uint8Array(60)]]);
        scenario.engine.flush();
        scenario.settle(steps);
      }
      if (end !== "close") scenario.engine.close(() => {});
      scenario.settle(scenario.random.integer(8));
      scenario[end]();
    }
    assert.equal(scenario.open(), undefined);
    assert.equal(scenario.engine.findings.lostRegions, 0, `round ${round}`);
    scenario.checkRecovered();
  }
});
