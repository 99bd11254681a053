import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { DeadlineTimer } from "./deadline-timer.ts";
import { KeepAlive } from "./keep-alive.ts";

function keepAliveDuring(t: TestContext): void {
  const keepAlive = new KeepAlive();
  keepAlive.set(true);
  t.after(() => keepAlive.set(false));
}

test("deadline timer: fires once, and not before the earliest deadline", async (t) => {
  keepAliveDuring(t);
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

test("deadline timer: an earlier deadline replaces a later one, and the callback can reschedule", async (t) => {
  keepAliveDuring(t);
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

test("deadline timer: never fires after stop", async () => {
  let fired = 0;
  const timer = new DeadlineTimer(() => fired++);
  timer.schedule(performance.now());
  timer.stop();
  timer.schedule(performance.now());
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert.equal(fired, 0);
});
