import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type { AppendResult } from "#src/core/storage/disk.ts";
import { runTask } from "#src/core/storage/log-engine/disk-task.ts";
import { DiskReserve, RESERVE_FILE } from "#src/core/storage/log-engine/reserve.ts";
import { FAST_LATENCY } from "#src/sim/storage/disk/disk-latency.ts";
import { SimulatedDisk } from "#src/sim/storage/disk/simulated-disk.ts";

/** A simulated disk whose operations the test completes in the order of their due times. */
class Harness {
  readonly #tickets: { readonly at: number; readonly ticket: number }[] = [];
  #now = 0;
  readonly disk: SimulatedDisk;

  constructor(seed: number) {
    const now = (): number => this.#now;
    this.disk = new SimulatedDisk(new Random(seed), FAST_LATENCY, {
      get now() {
        return now();
      },
      complete: (delayMs, ticket) => {
        this.#tickets.push({ at: this.#now + delayMs, ticket });
        this.#tickets.sort((one, other) => one.at - other.at);
      },
      onFault: () => {},
    });
  }

  settle(count: number = Infinity): void {
    for (let i = 0; i < count; i++) {
      const next = this.#tickets.shift();
      if (next === undefined) return;
      this.#now = next.at;
      this.disk.complete(next.ticket);
    }
  }
}

function fixedReserve(disk: SimulatedDisk, bytes: number): DiskReserve {
  return new DiskReserve(disk, { reserveBytes: bytes, reserveBytesMin: bytes }, () => 0);
}

test("reserve: probing for free space never makes a concurrent write fail", () => {
  // All, half or none of the reserve fits.
  for (const used of [1000, 4000, 6900]) {
    for (let steps = 0; steps < 14; steps++) {
      for (let seed = 0; seed < 8; seed++) {
        const harness = new Harness(seed);
        const { disk } = harness;
        disk.capacityBytes = 10_000;
        disk.append("rows", [new Uint8Array(used)], () => {});
        harness.settle();
        const reserve = fixedReserve(disk, 8192);
        runTask(reserve.fill(), () => {});
        harness.settle(steps);
        let answer: AppendResult | undefined = undefined;
        const append = [new Uint8Array(3000)];
        runTask(
          reserve.withRetry((done) => disk.append("log", append, done)),
          (result) => {
            answer = result;
          },
        );
        harness.settle();
        assert.equal(answer, "done", `${used} used, after ${steps} steps, seed ${seed}`);
        const exists = disk.list().some(({ name }) => name === RESERVE_FILE);
        assert.equal(exists, reserve.isAllocated);
      }
    }
  }
});

test("reserve: writes continue during compaction while there is space for both", () => {
  const { disk } = new Harness(1);
  const reserve = fixedReserve(disk, 8000);
  reserve.setSpent(4000);
  assert.equal(reserve.compactionBudget, 3000);
  assert.equal(reserve.tryConsume(400), true);
  reserve.beginMove(2000);
  assert.equal(reserve.tryConsume(500), true, "writes may use a quarter of the remaining reserve");
  assert.equal(reserve.tryConsume(200), false, "writes may not exceed their share");
  reserve.endMove(2500);
  assert.equal(reserve.tryConsume(500), true, "writes may use the space that compaction freed");
  reserve.beginMove(reserve.compactionBudget);
  assert.equal(
    reserve.tryConsume(100),
    false,
    "writes may not use the space set aside for compaction",
  );
  reserve.endMove(0);
  assert.equal(reserve.compactionBudget, 0);
});

test("reserve: all concurrent operations that find the disk full are retried", () => {
  const harness = new Harness(1);
  const { disk } = harness;
  disk.capacityBytes = 10_000;
  const reserve = fixedReserve(disk, 8192);
  runTask(reserve.fill(), () => {});
  harness.settle();
  const results: AppendResult[] = [];
  for (const file of ["manifest", "log"]) {
    const task = reserve.withRetry((done) => disk.append(file, [new Uint8Array(3000)], done));
    runTask(task, (result) => void results.push(result));
  }
  harness.settle();
  assert.deepEqual(results, ["done", "done"]);
});

test("reserve: is not reallocated before a pending retry has used the space", () => {
  const harness = new Harness(1);
  const { disk } = harness;
  disk.capacityBytes = 10_000;
  const reserve = fixedReserve(disk, 8192);
  runTask(reserve.fill(), () => {});
  harness.settle();
  const appends: (() => void)[] = [];
  const slow = reserve.withRetry((done) => {
    appends.push(() => disk.append("log", [new Uint8Array(3000)], done));
  });
  const results: AppendResult[] = [];
  runTask(slow, (result) => void results.push(result));
  for (const append of appends) {
    runTask(reserve.fill(), () => {});
    harness.settle();
    append();
    harness.settle();
  }
  assert.deepEqual(results, ["done"]);
});
