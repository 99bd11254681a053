import assert from "node:assert/strict";
import { test } from "node:test";
import { RatioBudget } from "./ratio-budget.ts";

function taken(budget: RatioBudget, tries: number): number {
  let count = 0;
  for (let i = 0; i < tries; i++) if (budget.take()) count++;
  return count;
}

test("share budget: the burst at once, and then the share", () => {
  const budget = new RatioBudget(0.05, 10);
  assert.equal(taken(budget, 100), 10);
  for (let i = 0; i < 19; i++) budget.deposit();
  assert.equal(budget.take(), false);
  budget.deposit();
  assert.equal(taken(budget, 2), 1);
});

test("share budget: however many requests, no more than the burst is saved", () => {
  const budget = new RatioBudget(0.1, 5);
  for (let i = 0; i < 1_000; i++) budget.deposit();
  assert.equal(taken(budget, 100), 5);
});

test("share budget: a storm of extras is the share of the requests, and the burst once", () => {
  const budget = new RatioBudget(0.05, 10);
  let extraRequests = 0;
  for (let i = 0; i < 10_000; i++) {
    budget.deposit();
    extraRequests += taken(budget, 3);
  }
  // The first of them earns nothing: there is no room for more.
  assert.equal(extraRequests, 509);
});

test("share budget: no share, no burst", () => {
  const budget = new RatioBudget(0, 10);
  budget.deposit();
  assert.deepEqual([budget.isDisabled, budget.take()], [true, false]);
  assert.equal(new RatioBudget(0.05, 10).isDisabled, false);
});
