import assert from "node:assert/strict";
import { test } from "node:test";
import type { ForegroundLoad } from "./load-pressure.ts";
import { LoadPressure } from "./load-pressure.ts";

class Requests implements ForegroundLoad {
  inFlight = 0;
  inFlightLimit = (): number => 4_096;
  latencyMs = 1;
  bestLatencyMs = 1;
}

function fixture(): { requests: Requests; pressure: LoadPressure } {
  const requests = new Requests();
  return { requests, pressure: new LoadPressure(requests) };
}

test("load pressure: a busy node skips up to three of four read repairs", () => {
  const { pressure, requests } = fixture();
  assert.equal(pressure.mayRepair(0) && pressure.mayRepair(0), true);
  requests.inFlight = 100_000;
  const repairs = Array.from({ length: 1_000 }, () => pressure.mayRepair(0)).filter(Boolean);
  assert.deepEqual([repairs.length, pressure.readRepairsSkipped], [250, 750]);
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
