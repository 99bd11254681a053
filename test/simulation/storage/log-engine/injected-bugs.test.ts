/** Tests that the model in `scenario.ts` detects bugs injected into the disk and the engine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Disk } from "#src/core/storage/disk.ts";
import { SegmentIndexWriter } from "#src/core/storage/log-engine/segment-index.ts";
import { REMOVED_LENGTH } from "#src/core/storage/log-engine/key-index.ts";
import { Segments } from "#src/core/storage/log-engine/segments.ts";
import { patchMethod, type Undo } from "../../../support/simulator/bugs/patch.ts";
import { LogEngineScenario, TINY_SIZES } from "./scenario.ts";

/** Runs boots and crashes until a check fails, and returns its message, or "nothing". */
function caught(name: string, wrap: (disk: Disk) => Disk): string {
  for (let seed = 0; seed < 60; seed++) {
    const scenario = new LogEngineScenario(`${name} ${seed}`, "always", TINY_SIZES, wrap);
    try {
      for (let boot = 0; boot < 6; boot++) {
        const problem = scenario.open();
        if (problem !== undefined) return problem;
        scenario.checkRecovered();
        for (let step = 0; step < 150; step++) {
          scenario.writeRandom();
          scenario.engine.flush();
          if (scenario.random.chance(0.5)) scenario.settle(scenario.random.integer(8));
          scenario.engine.work(4096);
          if (scenario.random.chance(0.02)) scenario.disk.faults.arm("sync-failed");
          if (scenario.failure !== undefined) break;
        }
        scenario.crash();
        scenario.disk.faults.disableFaults();
      }
    } catch (error) {
      return (error as Error).message;
    }
  }
  return "nothing";
}

test("injected bugs: a correct disk passes, even with failed syncs", () => {
  assert.equal(
    caught("honest", (disk) => disk),
    "nothing",
  );
});

test("injected bugs: detects acknowledging before the sync", () => {
  const violation = caught("ack before sync", (disk) => ({
    ...bound(disk),
    sync: (file, result) => disk.append(file, [], () => result("done")),
  }));
  assert.match(violation, /missing|absent|never written|damaged/);
});

test("injected bugs: detects retrying a failed sync", () => {
  const violation = caught("retry after failed sync", (disk) => {
    const retry: Disk["sync"] = (file, result) => {
      disk.sync(file, (first) => (first === "done" ? result(first) : retry(file, result)));
    };
    return { ...bound(disk), sync: retry };
  });
  assert.match(violation, /missing|damaged/);
});

test("injected bugs: detects deleting a compacted segment before its copied rows are durable", () => {
  // The barrier before the deletion relies on syncs. Here, only manifest syncs are real.
  const violation = caught("index ahead of log", (disk) => ({
    ...bound(disk),
    sync: (file, result) => {
      if (file.startsWith("manifest")) disk.sync(file, result);
      else disk.append(file, [], () => result("done"));
    },
  }));
  assert.match(violation, /missing|absent|never written|damaged/);
});

/** Runs `caught` on a correct disk, and then undoes the patch. */
function caughtWith(name: string, undo: Undo): string {
  try {
    return caught(name, (disk) => disk);
  } finally {
    undo();
  }
}

test("injected bugs: detects dropping removals while older segments exist", () => {
  const undo = patchMethod(Segments.prototype, "isFirst", () => () => true);
  assert.match(caughtWith("removals dropped", undo), /missing|never written/);
});

test("injected bugs: detects segment indexes that omit removals", () => {
  const undo = patchMethod(
    SegmentIndexWriter.prototype,
    "add",
    (original) =>
      function (this: SegmentIndexWriter, partition, key, offset, length, summary) {
        if (length !== REMOVED_LENGTH) original.call(this, partition, key, offset, length, summary);
      },
  );
  assert.match(caughtWith("removals not indexed", undo), /missing|never written/);
});

function bound(disk: Disk): Disk {
  return {
    list: () => disk.list(),
    read: (file, offset, length) => disk.read(file, offset, length),
    append: (file, pieces, result) => disk.append(file, pieces, result),
    sync: (file, result) => disk.sync(file, result),
    resize: (file, bytes) => disk.resize(file, bytes),
    remove: (file, from, result) => disk.remove(file, from, result),
  };
}
