import assert from "node:assert/strict";
import { test } from "node:test";
import { RatioBudget } from "./ratio-budget.ts";

function taken(budget: RatioBudget, tries: number): number {
  let count = 0;
  for (let i = 0; i < tries; i++) if (budget.take()) count++;
  return count;
}

test("ratio budget: allows the burst immediately, then only the ratio", () => {
  const budget = new RatioBudget(0.05, 10);
  assert.equal(taken(budget, 100), 10);
  for (let i = 0; i < 19; i++) budget.deposit();
  assert.equal(budget.take(), false);
  budget.deposit();
  assert.equal(taken(budget, 2), 1);
});

test("ratio budget: never accumulates more than the burst", () => {
  const budget = new RatioBudget(0.1, 5);
  for (let i = 0; i < 1_000; i++) budget.deposit();
  assert.equal(taken(budget, 100), 5);
});

test("ratio budget: limits sustained demand to the ratio plus one burst", () => {
  const budget = new RatioBudget(0.05, 10);
  let extraRequests = 0;
  for (let i = 0; i < 10_000; i++) {
    budget.deposit();
    extraRequests += taken(budget, 3);
  }
  // The first deposit adds nothing, because the budget is still full.
  assert.equal(extraRequests, 509);
});

test("ratio budget: a ratio of zero disables the burst", () => {
  const budget = new RatioBudget(0, 10);
  budget.deposit();
  assert.deepEqual([budget.isDisabled, budget.take()], [true, false]);
  assert.equal(new RatioBudget(0.05, 10).isDisabled, false);
});
