import assert from "node:assert/strict";
import { test } from "node:test";
import { type BackgroundKind, BackgroundScheduler, SLICE_ROWS } from "./background-scheduler.ts";

/** Runs the kinds for 10 s in steps of one slice, and returns each one's percentage of the time. */
function percentages(
  scheduler: BackgroundScheduler,
  kinds: readonly BackgroundKind[],
  operationsPerMs: number,
): number[] {
  const slices = kinds.map(() => 0);
  for (let now = 0; now < 10_000; now++) {
    for (let count = 0; count < operationsPerMs; count++) scheduler.onClientOperation(now);
    for (const [index, kind] of kinds.entries()) {
      const job = scheduler.job(kind);
      if (now < job.readyAt) continue;
      job.charge(now, SLICE_ROWS);
      slices[index]!++;
    }
  }
  return slices.map((count) => Math.round(count / 100));
}

test("background scheduler: a job never waits on an idle node", () => {
  const job = new BackgroundScheduler(1).job("hints");
  job.charge(5, 1_000_000, 1_000_000_000);
  assert.ok(job.readyAt <= 5);
});

test("background scheduler: under client load, the share rises with the backlog", () => {
  const shares = [0, 0.25, 0.5, 1].map((backlog) => {
    const scheduler = new BackgroundScheduler(1);
    scheduler.job("hints").setBacklog(backlog);
    return percentages(scheduler, ["hints"], 50)[0];
  });
  assert.deepEqual(shares, [10, 30, 50, 50]);
});

test("background scheduler: the full share returns soon after the clients stop", () => {
  const scheduler = new BackgroundScheduler(1);
  percentages(scheduler, ["hints"], 50);
  assert.equal(scheduler.share(10_200, "hints"), 1);
});

test("background scheduler: the cap applies to an idle node, and to all kinds together", () => {
  assert.deepEqual(percentages(new BackgroundScheduler(0.2), ["hints"], 0), [20]);
  assert.deepEqual(percentages(new BackgroundScheduler(0.2), ["hints", "scans"], 0), [10, 10]);
});
