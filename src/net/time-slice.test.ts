import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  chargeAhead,
  createShare,
  createUnauthenticatedShare,
  isSliceOver,
  nextSlice,
  type Share,
} from "./time-slice.ts";

let now = 0;

/** Replaces the clock with one that only work advances, and records the order of that work. */
class Workload {
  readonly served: string[] = [];

  constructor(t: TestContext) {
    t.mock.method(performance, "now", () => now);
  }

  /** Works in steps, and pauses as a script does, which does not know its share. */
  async run(name: string, share: Share, steps: number, stepMs: number): Promise<void> {
    await nextSlice(share);
    for (let step = 0; step < steps; step++) {
      if (isSliceOver()) await nextSlice();
      this.served.push(name);
      now += stepMs;
    }
  }

  count(name: string, first: number): number {
    return this.served.slice(0, first).filter((each) => each === name).length;
  }
}

test("time slice: a turn has one slice for all shares together", async (t) => {
  const load = new Workload(t);
  const runs = Array.from({ length: 50 }, (_, at) => load.run("", createShare(`t${at}`), 2, 3));
  for (let served = 0; served < 100; served = load.served.length) {
    await nextTurn();
    assert.ok(load.served.length - served <= 4);
  }
  await Promise.all(runs);
});

test("time slice: tokens get equal time, whatever their connections and steps", async (t) => {
  const load = new Workload(t);
  await Promise.all([
    ...Array.from({ length: 20 }, () => load.run("many", createShare("many"), 10, 40)),
    load.run("one", createShare("one"), 400, 4),
  ]);
  assert.ok(Math.abs(load.count("many", 330) - 30) <= 2, `${load.count("many", 330)}`);
});

test("time slice: short work passes the long work of other tokens, and of its own", async (t) => {
  const load = new Workload(t);
  const tokens = ["a", "a", "a", "b", "b", "c", "d", "e"];
  const runs = tokens.map((token) => load.run("heavy", createShare(token), 30, 11));
  for (const [token, passedMax] of [
    ["light", 1],
    ["a", 5],
  ] as const) {
    for (let turns = 0; turns < 40; turns++) await nextTurn();
    const before = load.served.length;
    await load.run("light", createShare(token), 1, 0.1);
    assert.ok(load.served.indexOf("light", before) - before <= passedMax, token);
  }
  await Promise.all(runs);
});

test("time slice: an idle share saves no credit, and a share that is alone owes nothing", async (t) => {
  const load = new Workload(t);
  const [early, late] = [createShare("early"), createShare("late")];
  await load.run("early", early, 100, 11);
  load.served.length = 0;
  await Promise.all([load.run("early", early, 20, 11), load.run("late", late, 20, 11)]);
  assert.ok(Math.abs(load.count("early", 20) - 10) <= 1);
});

test("time slice: new connections without credentials stay within one small share", async (t) => {
  const load = new Workload(t);
  const reconnect = async (): Promise<void> => {
    for (let at = 0; at < 20; at++) await load.run("flood", createUnauthenticatedShare(), 1, 11);
  };
  await Promise.all([
    ...Array.from({ length: 10 }, reconnect),
    load.run("token", createShare("token"), 200, 11),
  ]);
  assert.ok(Math.abs(load.count("flood", 220) - 20) <= 2, `${load.count("flood", 220)}`);
});

test("time slice: an estimate of later work uses up the slice", async (t) => {
  await new Workload(t).run("", createShare("ahead"), 1, 0);
  chargeAhead(4);
  assert.equal(isSliceOver(), false);
  chargeAhead(7);
  assert.equal(isSliceOver(), true);
});
