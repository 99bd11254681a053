import assert from "node:assert/strict";
import { test } from "node:test";
import { BACKGROUND_KINDS, BackgroundBudget } from "./background-budget.ts";
import type { ForegroundLoad } from "./load-pressure.ts";
import { LoadPressure } from "./load-pressure.ts";

class Requests implements ForegroundLoad {
  inFlight = 0;
  requestedAt = Number.NEGATIVE_INFINITY;
  inFlightLimit = 4_096;
  latencyMs = 1;
  bestLatencyMs = 1;
}

function fixture(): { requests: Requests; pressure: LoadPressure; budget: BackgroundBudget } {
  const requests = new Requests();
  const pressure = new LoadPressure(requests);
  return { requests, pressure, budget: new BackgroundBudget(pressure) };
}

/** Counts the slices that run in 10 s, if each takes 5 ms and is followed by a 5 ms pause. */
function slices(budget: BackgroundBudget): number {
  let done = 0;
  for (let now = 0; now < 10_000; now += 10) {
    if (!budget.mayRunAntiEntropy(now)) continue;
    done++;
    budget.onAntiEntropySlice(now, 10);
  }
  return done;
}

test("background budget: an idle node runs background work at full speed", () => {
  const { budget } = fixture();
  for (const kind of BACKGROUND_KINDS) assert.equal(budget.share(0, kind), 1, kind);
  assert.equal(slices(budget), 1_000);
  assert.equal(budget.mayRepair(0) && budget.mayRepair(0), true);
});

test("background budget: as requests pile up, anti-entropy yields first and read repair last", () => {
  const { budget, requests } = fixture();
  const yieldedAt = new Map<string, number>();
  // Hints and transfers slow down as soon as there is any client request.
  const kinds = BACKGROUND_KINDS.filter((kind) => kind !== "hints" && kind !== "transfers");
  for (let inFlight = 0; inFlight <= 256; inFlight++) {
    requests.inFlight = inFlight;
    for (const kind of kinds) {
      if (budget.share(0, kind) < 1 && !yieldedAt.has(kind)) yieldedAt.set(kind, inFlight);
    }
  }
  const [first, ...others] = kinds.map((kind) => yieldedAt.get(kind)!);
  assert.ok(others.every((at) => at > first!));
  assert.equal(Math.max(...others), yieldedAt.get("read-repair"));
});

test("background budget: hints and transfers stay slow for one second after a client request", () => {
  const { budget, requests } = fixture();
  requests.requestedAt = 5_000;
  assert.equal(budget.share(5_000, "hints"), 1 / 4);
  assert.equal(budget.share(5_999, "hints"), 1 / 4);
  assert.equal(budget.share(5_999, "transfers"), 1 / 8);
  assert.equal(budget.share(6_000, "hints"), 1);
  assert.equal(budget.share(6_000, "transfers"), 1);
});

test("background budget: hints yield to long-running requests and to event loop lag", () => {
  const { budget, requests, pressure } = fixture();
  requests.requestedAt = 0;
  requests.inFlight = 1;
  assert.equal(budget.share(10_000, "hints"), 1 / 4);
  requests.inFlight = 0;
  assert.equal(budget.share(10_000, "hints"), 1);
  pressure.onEventLoopLag(10_000, 500);
  assert.equal(budget.share(10_000, "hints"), 1 / 4);
});

test("background budget: no kind of work stops, however busy the node is", () => {
  const { budget, requests } = fixture();
  requests.inFlight = 100_000;
  requests.latencyMs = 10_000;
  for (const kind of BACKGROUND_KINDS) assert.ok(budget.share(0, kind) > 0, kind);
  const done = slices(budget);
  assert.ok(done >= 60 && done <= 70, `${done} slices, expected a sixteenth of the normal number`);
  const repairs = Array.from({ length: 1_000 }, () => budget.mayRepair(0)).filter(Boolean);
  assert.equal(repairs.length, 250);
  assert.equal(repairs.length + budget.report(0).readRepairsSkipped, 1_000);
});

test("load pressure: latency is relative to the node's best, and counts only with requests in flight", () => {
  const { pressure, requests } = fixture();
  requests.latencyMs = 40;
  requests.bestLatencyMs = 10;
  assert.equal(pressure.value(0), 0, "no request is in flight");
  requests.inFlight = 1;
  assert.equal(pressure.value(0), 1 / 3);
  requests.latencyMs = 4;
  requests.bestLatencyMs = 0.1;
  assert.ok(pressure.value(0) < 0.01, "a latency of a few milliseconds is ignored");
  requests.bestLatencyMs = Infinity;
  assert.ok(pressure.value(0) < 0.01);
});

test("load pressure: event loop lag decays over one second", () => {
  const { pressure } = fixture();
  pressure.onEventLoopLag(1_000, 9);
  assert.equal(pressure.value(1_000), 0);
  pressure.onEventLoopLag(1_000, 200);
  assert.equal(pressure.value(1_000), 1);
  assert.equal(pressure.value(1_500), 0.5);
  pressure.onEventLoopLag(1_600, 20);
  assert.equal(
    pressure.value(1_600),
    0.4,
    "the new lag is below the remainder of the previous one",
  );
  assert.equal(pressure.value(2_000), 0);
});
