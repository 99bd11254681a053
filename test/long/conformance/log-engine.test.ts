import assert from "node:assert/strict";
import { Random } from "#src/core/base/random.ts";
import type { EngineEvents } from "#src/core/storage/engine.ts";
import { LogEngine } from "#src/core/storage/log-engine/log-engine.ts";
import type { LogEngineOptions } from "#src/core/storage/log-engine/options.ts";
import { recoverSegments, type RecoveredSegments } from "#src/core/storage/log-engine/recovery.ts";
import { FAST_LATENCY } from "#src/sim/storage/disk/disk-latency.ts";
import { SimulatedDisk } from "#src/sim/storage/disk/simulated-disk.ts";
import { testCrashes } from "#src/conformance/engine-crash.ts";
import { engineOnDisk, temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import type { EngineUnderTest } from "#src/conformance/engine-harness.ts";
import { testDurableEngine } from "#src/conformance/engine.ts";
import { AlwaysLog, IntervalLog, NeverLog } from "./log-engine-on-files.ts";

const OPTIONS: LogEngineOptions = {
  sync: "always",
  segmentBytes: 64 * 1024,
  reserveBytes: 64 * 1024,
  reserveBytesMin: 16 * 1024,
  tailCacheBytes: 16 * 1024,
  chunkBytes: 4096,
  savedIndexKeysMin: 1,
  hashSecret: { high: 1, low: 2 },
  newStoreId: new Uint8Array(8),
};

/** A simulated disk and the tickets of its pending operations. */
class DiskHarness {
  readonly #tickets: number[] = [];
  readonly disk: SimulatedDisk = new SimulatedDisk(new Random("conformance"), FAST_LATENCY, {
    now: 0,
    complete: (_delayMs, ticket) => void this.#tickets.push(ticket),
    onFault: () => {},
  });

  settle(): void {
    for (let ticket = this.#tickets.shift(); ticket !== undefined;) {
      this.disk.complete(ticket);
      ticket = this.#tickets.shift();
    }
  }
}

function simulated(diskHarness: DiskHarness, events: EngineEvents): EngineUnderTest {
  const recovered: RecoveredSegments[] = [];
  recoverSegments(diskHarness.disk, OPTIONS, (log) => {
    assert.ok(!("problem" in log));
    recovered.push(log);
  });
  diskHarness.settle();
  const instance = new LogEngine(diskHarness.disk, OPTIONS, recovered[0]!, events);
  return {
    engine: instance,
    settle: () => {
      instance.flush();
      diskHarness.settle();
      instance.work(64 * 1024);
      diskHarness.settle();
    },
    advance: () => diskHarness.settle(),
    reopen: (again) => simulated(diskHarness, again),
  };
}

testDurableEngine("log engine, simulated disk", (events) => simulated(new DiskHarness(), events));

for (const [policy, log] of [
  ["always", AlwaysLog],
  ["interval", IntervalLog],
  ["never", NeverLog],
] as const) {
  const name = `log engine, real files, ${policy}`;
  testDurableEngine(name, (events) => engineOnDisk(log.open, temporaryDirectory(), events));
  testCrashes(name, {
    module: import.meta.resolve("./log-engine-on-files.js"),
    exportName: `${policy[0]!.toUpperCase()}${policy.slice(1)}Log`,
  });
}
