import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "./deadlines.ts";
import { WorkTimer } from "./work-timer.ts";

/** Each run does the first piece of work, if it is due. */
function timerFor(due: number[]): { wheel: DeadlineWheel; timer: WorkTimer; runs: number[] } {
  const wheel = new DeadlineWheel();
  const runs: number[] = [];
  const timer = new WorkTimer(wheel, {
    dueAt: () => due[0] ?? Infinity,
    run: (now) => {
      runs.push(now);
      if (due[0]! <= now) due.shift();
    },
  });
  return { wheel, timer, runs };
}

test("work timer: is not set before it starts", () => {
  const { wheel, timer } = timerFor([20]);
  timer.update(1);
  timer.fireBy(1, 1);
  assert.equal(wheel.earliest, undefined);
  timer.start(2);
  assert.equal(wheel.earliest, 20);
});

test("work timer: runs due work once per advance, also within one millisecond", () => {
  const { wheel, timer, runs } = timerFor([10, 0, 0]);
  timer.start(1);
  for (const now of [10.25, 10.5, 10.75]) {
    assert.ok(wheel.earliest! <= now);
    wheel.advance(now);
    timer.update(now);
  }
  assert.deepEqual(runs, [10.25, 10.5, 10.75]);
  assert.equal(wheel.earliest, undefined);
});

test("work timer: work that was due long ago does not make the wheel late", () => {
  const { wheel, timer } = timerFor([0]);
  timer.start(5_000);
  assert.equal(wheel.earliest, 5_000);
  assert.ok(wheel.lateMs(5_100) <= 0);
});

test("work timer: follows work that becomes due sooner or later", () => {
  const due = [100];
  const { wheel, timer, runs } = timerFor(due);
  timer.start(0);
  due[0] = 50;
  timer.update(1);
  due[0] = 70;
  while (wheel.earliest !== undefined) wheel.advance(wheel.earliest);
  assert.deepEqual(runs, [50, 70]);
});
