import assert from "node:assert/strict";
import { test } from "node:test";
import { InFlightLimit } from "./in-flight-limit.ts";

const TIMEOUT_MS = 1_000;

/** Drives the limit with windows of a given demand and latency. */
class LoadModel {
  readonly limit: InFlightLimit;
  now = 0;

  constructor(max = 4_096) {
    this.limit = new InFlightLimit(max);
  }

  windows(count: number, demand: number, elapsedMs: (inFlight: number) => number): void {
    for (let window = 0; window < count; window++) {
      const inFlight = Math.min(demand, this.limit.value);
      this.limit.onAdmitted(inFlight);
      for (let i = 0; i < 20; i++) {
        this.limit.onCompleted(this.now, elapsedMs(inFlight), TIMEOUT_MS);
      }
      for (let i = inFlight; i < demand; i++) this.limit.onRejected();
      this.now += 100;
    }
  }
}

test("in-flight limit: a healthy cluster admits a burst up to the configured maximum", () => {
  const load = new LoadModel(4_096);
  assert.equal(load.limit.value, 4_096);
  load.windows(100, 1_024, () => 20);
  assert.equal(load.limit.value, 4_096);
});

test("in-flight limit: falls when concurrency makes requests slow", () => {
  const load = new LoadModel();
  const served = (inFlight: number): number => inFlight; // one request per millisecond
  load.windows(10, 50, served);
  load.windows(100, 4_000, served);
  assert.ok(load.limit.value < 700, `${load.limit.value}`);
  assert.ok(load.limit.value >= 300, `${load.limit.value}`);
  assert.ok(load.limit.latencyMs < 700, "requests complete before their timeout");
});

test("in-flight limit: recovers within seconds after an overload", () => {
  const load = new LoadModel();
  load.windows(10, 50, () => 2);
  load.windows(50, 4_000, (inFlight) => inFlight);
  assert.ok(load.limit.value < 700);
  load.windows(40, 4_000, () => 5);
  assert.equal(load.limit.value, 4_096);
});

test("in-flight limit: recovers if latency does not depend on concurrency", () => {
  const load = new LoadModel();
  load.windows(20, 50, () => 2);
  // A stalling disk: all requests wait for the same sync.
  load.windows(600, 1_000, () => 600);
  assert.ok(load.limit.value >= 1_000, `${load.limit.value}`);
});

test("in-flight limit: a request is slow if it uses half of its timeout, however short that is", () => {
  const load = new LoadModel();
  load.windows(10, 50, () => 2);
  for (let window = 0; window < 20; window++) {
    load.limit.onAdmitted(1_000);
    for (let i = 0; i < 20; i++) load.limit.onCompleted(load.now, 60, 100);
    load.now += 100;
  }
  assert.ok(load.limit.value < 100, `${load.limit.value}`);
});

test("in-flight limit: never falls below its floor, or below a smaller configured maximum", () => {
  const low = new LoadModel();
  low.windows(5, 10, () => 1);
  low.windows(80, 5_000, () => 900);
  assert.ok(low.limit.value >= 32);
  const tiny = new LoadModel(3);
  tiny.windows(5, 3, () => 1);
  tiny.windows(80, 5_000, () => 900);
  assert.equal(tiny.limit.value, 3);
});

test("in-flight limit: retryAfterMs estimates how long the requests ahead will take", () => {
  const load = new LoadModel();
  load.windows(2, 40, () => 40);
  assert.equal(load.limit.retryAfterMs, 40);
  for (let rejected = 0; rejected < 2 * 4_096; rejected++) load.limit.onRejected();
  assert.equal(load.limit.retryAfterMs, 120, "two full batches of rejected requests are ahead");
  load.windows(3, 4_096, () => 0.1);
  assert.equal(load.limit.retryAfterMs, 5);
});

/** Returns a model whose limit has just fallen to its floor. */
function afterStall(): LoadModel {
  const load = new LoadModel();
  load.windows(10, 10, () => 2);
  load.windows(3, 10, () => 700);
  assert.equal(load.limit.value, 32);
  return load;
}

test("in-flight limit: returns to its maximum with time, with or without light traffic", () => {
  const quiet = afterStall();
  assert.equal(quiet.limit.valueAt(quiet.now + 500), 4_096);
  assert.ok(quiet.limit.admits(quiet.now + 500, 4_000, TIMEOUT_MS));
  const light = afterStall();
  light.windows(7, 3, () => 2);
  assert.equal(light.limit.value, 4_096);
});

test("in-flight limit: an idle node admits a burst immediately after a stall", () => {
  const { limit, now } = afterStall();
  for (let inFlight = 0; inFlight < 4_096; inFlight++) {
    assert.ok(limit.admits(now, inFlight, TIMEOUT_MS), `request ${inFlight}`);
    limit.onAdmitted(inFlight + 1);
  }
  assert.equal(limit.admits(now, 4_096, 60_000), false);
});

test("in-flight limit: a reduced limit rejects only requests whose timeout is too short", () => {
  const { limit, now } = afterStall();
  assert.equal(limit.admits(now, 100, TIMEOUT_MS), false);
  assert.equal(limit.admits(now, 100, 10_000), true);
});
