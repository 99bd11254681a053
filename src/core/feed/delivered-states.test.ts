import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { keyOf } from "../model/keys/key.ts";
import { DeliveredStates } from "./delivered-states.ts";
import type { KeyChange } from "./key-changes.ts";

const ID = { high: 1, low: 2 };

function put(name: number, value: number): KeyChange {
  const siblings = [{ value: Uint8Array.of(value), writtenMs: 1 }];
  return { kind: "value", key: keyOf("b", `${name}`), id: ID, siblings, expiresMs: Infinity };
}

test("delivered states: a lack of memory causes repeats, and never a loss", () => {
  for (const limits of [[2 ** 20], [2 ** 13], [2 ** 20, 2 ** 12, 0]]) {
    const [states, random, copy] = [
      new DeliveredStates(),
      new Random(1),
      new Map<number, number>(),
    ];
    let repeats = 0;
    for (let step = 0; step < 10_000; step++) {
      const [name, value] = [random.integer(1_000), random.integer(2)];
      const bytesMax = limits[(step >> 9) % limits.length]!;
      states.limit(bytesMax);
      const isNews = states.newsOf(put(name, value)) !== undefined;
      states.add(put(name, value));
      if (copy.get(name) === value) repeats += Number(isNews);
      else assert.ok(isNews);
      copy.set(name, value);
    }
    assert.equal(repeats === 0, Math.min(...limits) === 2 ** 20);
  }
});
