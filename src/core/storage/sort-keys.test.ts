import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { digitOf, PREFETCH_KEYS, SORT_STEPS, sortKeys } from "./sort-keys.ts";

test("sort keys: sorts like strings, and reads a bounded number of digits per slice", () => {
  const random = new Random("sort keys");
  const draw = (): string =>
    random.pick(["", "shared", "x".repeat(41)]) +
    Array.from({ length: random.integer(15) }, () => random.pick(["\0", "\x01", "\xff"])).join("");
  for (const count of [0, 1, 2, 70, 4 * SORT_STEPS]) {
    const keys = [...new Set(Array.from({ length: count }, draw))];
    const bytes = keys.map((key) => Uint8Array.from(key, (character) => character.charCodeAt(0)));
    const handles = Int32Array.from(keys.keys());
    const progress = { done: 0 };
    let reads = 0;
    const digitAt = (handle: number, offset: number): number => {
      assert.ok(++reads <= SORT_STEPS + PREFETCH_KEYS);
      return digitOf(bytes[handle]!, offset, bytes[handle]!.length - offset);
    };
    for (const _ of sortKeys(handles, { digitAt, touch: () => 0 }, { high: 1, low: 2 }, progress)) {
      reads = 0;
    }
    const sorted = Array.from(handles, (handle) => keys[handle]);
    assert.deepEqual([sorted, progress.done], [keys.toSorted(), keys.length]);
  }
});
