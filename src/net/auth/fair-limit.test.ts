import assert from "node:assert/strict";
import { test } from "node:test";
import { FairLimit } from "./fair-limit.ts";

test("fair limit: one owner may take all, and loses the oldest until the shares are equal", () => {
  const evicted: string[] = [];
  const limit = new FairLimit<string>(5, (holder) => evicted.push(holder));
  const take = (owner: string | undefined, ...holders: string[]): void => {
    for (const holder of holders) if (limit.tryReserve(owner)) limit.add(owner, holder);
  };
  take(undefined, "a1", "a2", "a3", "a4", "a5", "a6");
  take("b", "b1", "b2", "b3");
  take(undefined, "a7");
  assert.deepEqual(evicted, ["a1", "a2"]);
  assert.deepEqual([...limit], ["a3", "a4", "a5", "b1", "b2"]);
  assert.deepEqual([limit.delete("a1"), limit.delete("b1"), limit.size], [false, true, 4]);
});
