/** Tests that the files of a log follow its live data, and that a full disk never traps it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEVICE_FULL_BYTES } from "#src/core/storage/disk.ts";
import type { LogEngineSizes } from "#src/core/storage/log-engine/options.ts";
import { RESERVE_FILE } from "#src/core/storage/log-engine/reserve.ts";
import { SAVED_INDEX_FILE } from "#src/core/storage/log-engine/saved-index.ts";
import { LogEngineScenario, TINY_SIZES } from "./scenario.ts";

const KIB = 1024;
/** The default sizes, divided by 64. */
const SIZES: LogEngineSizes = {
  ...TINY_SIZES,
  segmentBytes: 512 * KIB,
  reserveBytes: 1024 * KIB,
  reserveBytesMin: 16 * KIB,
};
/** With its key and header, a row takes a little less than 1 KiB. */
const ROW = new Uint8Array(KIB - 40).fill(1);

function opened(seed: string): LogEngineScenario {
  const scenario = new LogEngineScenario(seed, "always", SIZES);
  assert.equal(scenario.open(), undefined);
  return scenario;
}

function usedBytes({ disk }: LogEngineScenario, file?: string): number {
  return disk
    .list()
    .reduce((sum, { name, bytes }) => sum + ((file ?? name) === name ? bytes : 0), 0);
}

/** Writes a row without background work, and returns whether the engine accepted it. */
function put(scenario: LogEngineScenario, key: number, row: Uint8Array | undefined): boolean {
  const { rejections } = scenario;
  scenario.write([[0, `key ${key}`, row]]);
  scenario.engine.flush();
  scenario.settle();
  assert.equal(scenario.failure, undefined);
  return scenario.rejections === rejections;
}

/** Runs background work through the longest backoff. */
function wait(scenario: LogEngineScenario): void {
  for (let round = 0; round < 600 && scenario.engine.isFull; round++) scenario.drain();
}

test("log engine: the reserve grows ahead of the live data, and shrinks after it", () => {
  const scenario = opened("growth");
  assert.equal(usedBytes(scenario), SIZES.reserveBytesMin);
  for (let keys = 1; keys <= 600; keys++) {
    put(scenario, keys, ROW);
    const needed = Math.min(2 * scenario.engine.stats().bytes, SIZES.reserveBytes);
    const bytes = usedBytes(scenario, RESERVE_FILE);
    assert.ok(bytes >= needed && bytes <= Math.min(2 * keys + 16, 1024) * KIB, `${keys}: ${bytes}`);
  }
  for (let key = 1; key <= 600; key++) put(scenario, key, undefined);
  scenario.drain();
  assert.ok(usedBytes(scenario, RESERVE_FILE) <= 2 * SIZES.reserveBytesMin);
});

test("log engine: overwrites of a few keys leave small files", () => {
  const scenario = opened("overwrites");
  for (let i = 0; i < 600; i++) {
    put(scenario, i % 4, ROW);
    scenario.drain();
    assert.ok(usedBytes(scenario) < 10 * SIZES.reserveBytesMin);
  }
  scenario.checkCurrent();
});

for (const keys of [6, 15, 40, 150, 300, 700]) {
  for (const filler of ["another process", "its own writes", "a burst"]) {
    test(`log engine: deletes free a disk that ${filler} filled at about ${keys} rows`, () => {
      const scenario = opened(`${filler} ${keys}`);
      const { disk } = scenario;
      Object.assign(disk, { freeBytes: () => disk.capacityBytes - usedBytes(scenario) });
      if (filler !== "another process") disk.capacityBytes = (3 * keys + 17) * KIB;
      if (filler === "a burst") {
        for (let key = 1; key <= 4 * keys; key++) {
          scenario.write([[0, `key ${key - 1}`, ROW]]);
          if (key % 256 === 0) scenario.drain();
        }
      } else {
        for (let key = 0; key < keys; key++) put(scenario, key, ROW);
      }
      scenario.drain();
      if (filler === "another process") disk.capacityBytes = usedBytes(scenario);
      let count = scenario.engine.stats().keys;
      while (put(scenario, count, ROW)) count++;
      if (keys % 2 === 0) {
        scenario.close();
        scenario.crash();
        assert.equal(scenario.open(), undefined);
      }
      // Overwrites use the reserve without reducing the live data.
      for (let key = 0; key < count + (count * 3) / 4; key++) {
        const row = key < count ? ROW : undefined;
        if (put(scenario, key % count, row)) continue;
        wait(scenario);
        assert.ok(put(scenario, key % count, row) || row === ROW, `removal ${key - count} failed`);
      }
      wait(scenario);
      assert.ok(put(scenario, count, ROW), "the deletes have freed no space");
      scenario.checkCurrent();
    });
  }
}

test("log engine: it compacts once its node refuses writes, although no append has failed", () => {
  const scenario = new LogEngineScenario("almost full", "always", {
    ...SIZES,
    reserveBytesMin: 256 * KIB,
  });
  assert.equal(scenario.open(), undefined);
  const { disk } = scenario;
  const freeBytes = (): number => disk.capacityBytes - usedBytes(scenario);
  Object.assign(disk, { freeBytes });
  for (let key = 0; key < 40; key++) put(scenario, key, ROW);
  for (let key = 1; key < 40; key++) put(scenario, key, undefined);
  disk.capacityBytes = usedBytes(scenario) + DEVICE_FULL_BYTES - 10 * KIB;
  scenario.drain();
  assert.ok(freeBytes() >= DEVICE_FULL_BYTES, `only ${freeBytes()} bytes are free`);
  scenario.checkCurrent();
});

test("log engine: a burst survives if another process takes the free space after it", () => {
  for (const keys of [1, 200]) {
    const scenario = opened("taken space");
    for (let i = 0; i < 200; i++) scenario.write([[0, `key ${i % keys}`, ROW]]);
    scenario.disk.capacityBytes = usedBytes(scenario);
    scenario.drain();
    assert.deepEqual([scenario.failure, scenario.rejections], [undefined, 0]);
    scenario.checkCurrent();
  }
});

test("log engine: it is full once its reserve cannot grow for a write", () => {
  const scenario = opened("large write");
  put(scenario, 0, ROW);
  scenario.disk.capacityBytes = usedBytes(scenario);
  assert.equal(put(scenario, 1, new Uint8Array(8 * KIB)), false);
  assert.equal(scenario.engine.isFull, true);
  assert.ok(put(scenario, 0, undefined));
});

test("log engine: a full disk accepts overwrites of a small store indefinitely", () => {
  const scenario = opened("active segment");
  for (let key = 0; key < 40; key++) put(scenario, key, ROW);
  scenario.disk.capacityBytes = usedBytes(scenario);
  for (let i = 0; i < 400; i++) {
    if (put(scenario, i % 40, ROW)) continue;
    wait(scenario);
    assert.ok(put(scenario, i % 40, ROW), `overwrite ${i} failed`);
  }
  scenario.crash();
  assert.equal(scenario.open(), undefined);
  scenario.checkRecovered();
});

test("log engine: a crash or a full disk at any step of saving the index loses nothing", () => {
  let complete = 0;
  for (let steps = 0; steps < 60; steps++) {
    for (const fault of ["kill", "crash", "full"] as const) {
      const scenario = new LogEngineScenario(`saving ${steps} ${fault}`);
      assert.equal(scenario.open(), undefined);
      for (let i = 0; i < 40; i++) scenario.writeRandom();
      scenario.drain();
      if (fault === "full") scenario.disk.capacityBytes = usedBytes(scenario) + steps * 200;
      let isClosed = false;
      scenario.engine.close(() => (isClosed = true));
      scenario.settle(fault === "full" ? Infinity : steps);
      assert.ok(scenario.failure === undefined && (isClosed || fault !== "full"));
      if (isClosed && usedBytes(scenario, SAVED_INDEX_FILE) > 0) complete++;
      scenario[fault === "kill" ? "kill" : "crash"]();
      assert.equal(scenario.open(), undefined);
      assert.deepEqual(Object.values(scenario.engine.findings), [0, 0, 0]);
      scenario.checkRecovered();
    }
  }
  assert.ok(complete > 0 && complete < 150, `${complete} complete files`);
});
