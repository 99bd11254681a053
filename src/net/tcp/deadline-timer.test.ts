import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineTimer } from "./deadline-timer.ts";

test("alarm: it rings once, not before its instant", async () => {
  const start = performance.now();
  let fired = 0;
  await new Promise<void>((resolve) => {
    const timer = new DeadlineTimer(() => {
      fired++;
      resolve();
    });
    timer.schedule(start + 5.5);
    timer.schedule(start + 9);
    timer.schedule(undefined);
  });
  assert.ok(performance.now() >= start + 5.5);
  assert.equal(fired, 1);
});

test("alarm: an earlier instant takes the place of a later, and it can be set again when it rings", async () => {
  const start = performance.now();
  const fired: number[] = [];
  await new Promise<void>((resolve) => {
    const timer = new DeadlineTimer(() => {
      fired.push(performance.now() - start);
      if (fired.length === 2) resolve();
      else timer.schedule(performance.now() + 1);
    });
    timer.schedule(start + 60_000);
    timer.schedule(start + 2);
  });
  assert.ok(fired[1]! < 30_000);
});

test("alarm: stopped, it never rings", async () => {
  let fired = 0;
  const timer = new DeadlineTimer(() => fired++);
  timer.schedule(performance.now());
  timer.stop();
  timer.schedule(performance.now());
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert.equal(fired, 0);
});
