import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import { GOODBYE } from "../../core/protocol/messages.ts";
import type { ScheduledEvent } from "./scheduler.ts";
import { onGrid, Scheduler } from "./scheduler.ts";

function drain(scheduler: Scheduler): ScheduledEvent[] {
  const events: ScheduledEvent[] = [];
  for (;;) {
    const event = scheduler.next(Infinity);
    if (event === undefined) return events;
    events.push(event);
  }
}

test("scheduler: orders events by instant, then by scheduling order", () => {
  const scheduler = new Scheduler();
  const random = new Random(1);
  for (let i = 0; i < 2_000; i++) scheduler.deliver(random.integer(50), i, 0, GOODBYE);
  const events = drain(scheduler);
  assert.equal(events.length, 2_000);
  for (const [index, event] of events.entries()) {
    const before = events[index - 1];
    if (before === undefined) continue;
    const inOrder =
      before.step < event.step || (before.step === event.step && before.sequence < event.sequence);
    assert.ok(inOrder, `${before.step}/${before.sequence} before ${event.step}/${event.sequence}`);
  }
});

test("scheduler: advances to the next event, or to the limit if there is none", () => {
  const scheduler = new Scheduler();
  scheduler.deliver(10, 0, 0, GOODBYE);
  assert.equal(scheduler.next(5), undefined);
  assert.equal(scheduler.now, 5);
  assert.equal(scheduler.next(20)?.step, 10 * 1024);
  assert.equal(scheduler.now, 10);
  assert.equal(scheduler.next(20), undefined);
  assert.equal(scheduler.now, 20);
});

test("scheduler: instants lie on a grid on which sums are exact", () => {
  assert.equal(onGrid(1), 1);
  assert.ok(onGrid(0.1) >= 0.1);
  assert.equal(onGrid(0.1) * 1024, Math.ceil(0.1 * 1024));
  const origin = 987_654;
  const at = onGrid(12.3456);
  assert.equal(origin + at - origin, at);
});

test("scheduler: rejects an event in the past", () => {
  assert.throws(() => new Scheduler().deliver(-1, 0, 0, GOODBYE), /in the past/);
});

test("scheduler: orders events scheduled during a run among the pending ones", () => {
  const scheduler = new Scheduler();
  const seen: string[] = [];
  scheduler.schedule(1, () => {
    seen.push("a");
    scheduler.schedule(0, () => seen.push("b"));
    scheduler.schedule(2, () => seen.push("d"));
  });
  scheduler.schedule(1, () => seen.push("a2"));
  scheduler.schedule(2, () => seen.push("c"));
  for (;;) {
    const event = scheduler.next(Infinity);
    if (event === undefined) break;
    event.action?.();
  }
  assert.deepEqual(seen, ["a", "a2", "b", "c", "d"]);
});
