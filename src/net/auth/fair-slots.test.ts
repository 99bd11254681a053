import assert from "node:assert/strict";
import { test } from "node:test";
import { FairSlots } from "./fair-slots.ts";

test("fair slots: one owner may take all, and loses the oldest until the shares are equal", () => {
  const evicted: string[] = [];
  const slots = new FairSlots<string>(5, (holder) => evicted.push(holder));
  const take = (owner: string | undefined, ...holders: string[]): void => {
    for (const holder of holders) if (slots.tryReserve(owner)) slots.add(owner, holder);
  };
  take(undefined, "a1", "a2", "a3", "a4", "a5", "a6");
  take("b", "b1", "b2", "b3");
  take(undefined, "a7");
  assert.deepEqual(evicted, ["a1", "a2"]);
  assert.deepEqual([...slots], ["a3", "a4", "a5", "b1", "b2"]);
  assert.deepEqual([slots.delete("a1"), slots.delete("b1"), slots.size], [false, true, 4]);
});
