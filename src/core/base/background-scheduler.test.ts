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

test("background scheduler: a job gets the time that a light load leaves", () => {
  const shares = [0, 1, 2, 4].map((operationsPerMs) => {
    return percentages(new BackgroundScheduler(1), ["hints"], operationsPerMs)[0];
  });
  assert.deepEqual(shares, [100, 81, 61, 21]);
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

/** Reports one backlog level per second, and returns the stall after each. */
function stalls(scheduler: BackgroundScheduler, levels: readonly number[]): number[] {
  return levels.map((level, second) => {
    scheduler.job("storage").setBacklog(level);
    return scheduler.report((second + 1) * 1_000).find(({ kind }) => kind === "storage")!
      .writeStall;
  });
}

test("write stall: rises gradually while a backlog grows, and ends when it shrinks", () => {
  const levels = [0.25, 0.5, 0.5625, 1, 2, 3, 4, 3, 2, 0.5];
  const expected = [0, 0, 0.125, 0.375, 0.625, 0.875, 1.125, 1, 0.875, 0];
  assert.deepEqual(stalls(new BackgroundScheduler(1), levels), expected);
});

test("write stall: a large backlog that does not grow stalls nothing", () => {
  assert.deepEqual(stalls(new BackgroundScheduler(1), [0, 5, 5, 4, 3]), [0, 0, 0, 0, 0]);
});

test("write stall: a backlog that still grows at 1,000 writes per second slows them further", () => {
  const scheduler = new BackgroundScheduler(1);
  assert.equal(stalls(scheduler, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]).at(-1), 2);
  for (let count = 0; count < 100; count++) scheduler.onClientWrite(10_000, 0);
  assert.equal(Math.round(scheduler.writeDelayMs(10_000)), 792);
});

test("write stall: a cap on background work slows writes in proportion", () => {
  const scheduler = new BackgroundScheduler(0.05);
  stalls(scheduler, [1, 2, 3, 4, 5]);
  for (let count = 0; count < 10; count++) scheduler.onClientWrite(5_000, 0);
  assert.equal(scheduler.writeDelayMs(5_000), 99);
});

test("write stall: spaces writes apart, and large writes further", () => {
  const scheduler = new BackgroundScheduler(1);
  stalls(scheduler, [1, 2, 3, 4, 5]);
  for (let count = 0; count < 100; count++) scheduler.onClientWrite(5_000, 0);
  assert.equal(scheduler.writeDelayMs(5_000), 99);
  scheduler.onClientWrite(5_000, 1024 * 1024);
  assert.equal(scheduler.writeDelayMs(5_000), 164);
});
