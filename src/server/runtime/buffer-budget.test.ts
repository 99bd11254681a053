import assert from "node:assert/strict";
import { test } from "node:test";
import { BufferBudget, BufferLease } from "./buffer-budget.ts";

const MIB = 1024 * 1024;

test("buffer budget: evicts a stalled connection before a larger active one", () => {
  const budget = new BufferBudget(10 * MIB);
  const evicted: string[] = [];
  const [stalled, active] = ["stalled", "active"].map((name) =>
    budget.open(() => evicted.push(name)),
  );
  stalled!.set(3 * MIB);
  for (let round = 0; round < 20; round++) active!.set(round % 2 === 0 ? MIB : 0);
  active!.set(8 * MIB);
  stalled!.set(MIB);
  assert.deepEqual([evicted, budget.usedBytes, budget.evictedCount], [["stalled"], 8 * MIB, 1]);
  assert.ok(budget.windowBytes < new BufferBudget(10 * MIB).windowBytes);
});

test("buffer budget: a lease releases its bytes once, even after its account has closed", () => {
  const budget = new BufferBudget(MIB);
  const account = budget.open(() => assert.fail());
  const [one, other] = [new BufferLease(account), new BufferLease(account)];
  one.add(10);
  other.add(5);
  one.release();
  one.add(7);
  one.release();
  assert.equal(budget.usedBytes, 5);
  account.close();
  other.release();
  assert.equal(budget.usedBytes, 0);
});
