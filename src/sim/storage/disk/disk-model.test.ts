import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { hash32OfString } from "../../../core/base/hashes/hash.ts";
import { ManualDisk, pattern } from "./manual-disk.fixture.ts";
import { DISK_FAULTS } from "./disk-faults.ts";
import { FAST_LATENCY } from "./disk-latency.ts";
import { scaled } from "../../../core/base/sweep-size.fixture.ts";

type Action = "append" | "sync" | "remove" | "settle" | "kill" | "crash";
type Step = readonly [verb: Action, file: string, amount: number];

function steps(weight: number, action: Action, amountMax: number): fc.WeightedArbitrary<Step> {
  const file = fc.constantFrom("a", "b", "c");
  const amount = fc.integer({ min: 0, max: amountMax });
  return { weight, arbitrary: fc.tuple(fc.constant(action), file, amount) };
}

const STEP = fc.oneof(
  steps(6, "append", 1500),
  steps(4, "sync", 0),
  steps(1, "remove", 3000),
  steps(1, "remove", 0),
  steps(5, "settle", 6),
  steps(1, "kill", 0),
  steps(2, "crash", 0),
);

/**
 * Models the prefix of each file that must survive any crash. A sync extends it on completion. A
 * removal shortens it as soon as it is requested, because a kill may still execute it.
 */
class Model {
  readonly manual: ManualDisk;
  readonly #safe = new Map<string, Uint8Array>();
  /** The offsets of the pending removals of each file. */
  #removals = new Map<string, number[]>();
  #salt = 0;

  constructor(seed: number) {
    this.manual = new ManualDisk(seed);
  }

  run(action: Action, file: string, amount: number): void {
    const { manual } = this;
    switch (action) {
      case "append":
        return manual.append(file, pattern(amount, this.#salt++));
      case "sync":
        return manual.disk.sync(file, () => this.#onSynced(file));
      case "remove":
        return this.#remove(file, amount);
      case "settle":
        return manual.settle(amount);
      case "kill":
        manual.disk.kill();
        this.#removals = new Map();
        return;
      case "crash":
        manual.disk.crash();
        this.#removals = new Map();
        this.#checkTheRest();
    }
  }

  /** Checks that all safe bytes are present and returns their number. */
  check(): number {
    let checked = 0;
    for (const [file, bytes] of this.#safe) {
      const found = this.manual.disk.read(file, 0, bytes.length);
      assert.deepEqual(found, bytes, `${file}: ${bytes.length} bytes were durable`);
      checked += bytes.length;
    }
    return checked;
  }

  /** Checks that a second crash changes nothing. */
  #checkTheRest(): void {
    const { disk } = this.manual;
    const left = disk.copy();
    disk.crash();
    assert.deepEqual(disk.copy(), left);
  }

  #onSynced(file: string): void {
    const bytes = this.manual.bytes(file);
    const reach = Math.min(...(this.#removals.get(file) ?? []), bytes.length);
    this.#safe.set(file, bytes.slice(0, reach));
  }

  #remove(file: string, from: number): void {
    const removals = this.#removals.get(file) ?? [];
    this.#removals.set(file, removals);
    removals.push(from);
    this.#safe.set(file, (this.#safe.get(file) ?? new Uint8Array(0)).slice(0, from));
    this.manual.disk.remove(file, from, () => removals.shift());
  }
}

test("disk model: synced data survives any sequence of operations until it is removed", async () => {
  let checked = 0;
  const property = fc.property(
    fc.nat(),
    fc.array(STEP, { minLength: 20, maxLength: 80, size: "max" }),
    (seed, boot) => {
      const model = new Model(seed);
      for (const [action, file, amount] of boot) {
        model.run(action, file, amount);
        checked += model.check();
      }
    },
  );
  await fc.assert(property, { numRuns: scaled(500) });
  assert.ok(checked > 100_000, `${checked} bytes were compared`);
});

/** Runs a workload with every fault and returns a text log of it. */
function runBoot(seed: string): { scenario: string; faults: ManualDisk["faults"] } {
  const manual = new ManualDisk(seed, { ...FAST_LATENCY, stallRate: 0.1, stallMsMax: 100 });
  const { disk } = manual;
  const scenario: string[] = [];
  for (const fault of ["append-failed", "sync-failed", "write-misdirected"] as const) {
    disk.faults.rates = { ...disk.faults.rates, [fault]: 0.1 };
  }
  disk.faults.rates = { ...disk.faults.rates, "sector-broken": 0.05, "sector-garbled": 0.1 };
  const copy = disk.copy();
  for (let i = 0; i < 300; i++) {
    const file = `log ${i % 3}`;
    disk.slowdown = i % 50 === 0 ? 3 : 1;
    disk.capacityBytes = i % 70 < 10 ? 1000 : Infinity;
    manual.append(file, pattern(37 * (i % 60), i));
    if (i % 4 === 0) manual.sync(file);
    if (i % 31 === 0) manual.remove(file, 500);
    if (i % 11 === 0) manual.remove(file);
    if (i % 5 !== 0) manual.settle(i % 7);
    if (i % 40 === 0) scenario.push(JSON.stringify(disk.damage.rot() ?? null));
    if (i % 90 === 0) scenario.push(disk.damage.truncate() ?? "-", disk.damage.lose() ?? "-");
    if (i % 37 === 36) disk.crash();
    if (i % 53 === 52) disk.kill();
    if (i === 150) disk.wipe();
    if (i === 200) disk.restore(copy);
    for (const { name: found, bytes } of disk.list()) {
      const read = disk.read(found, 0, bytes);
      scenario.push(
        `${i} ${found} ${typeof read === "string" ? read : hash32OfString(read.join(), 1)}`,
      );
    }
  }
  return {
    scenario: [...scenario, ...manual.answers, manual.now].join("\n"),
    faults: manual.faults,
  };
}

test("disk model: the same seed gives the same behavior, and another seed differs", () => {
  assert.equal(runBoot("one").scenario, runBoot("one").scenario);
  assert.notEqual(runBoot("one").scenario, runBoot("two").scenario);
});

test("disk model: every fault occurs within a few seeds", () => {
  const happened = new Set(
    ["a", "b", "c", "d"].flatMap((seed) => [...runBoot(seed).faults.keys()]),
  );
  assert.deepEqual(
    DISK_FAULTS.filter((fault) => !happened.has(fault)),
    [],
  );
});
