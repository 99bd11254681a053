import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { keyOf } from "../model/ring/key.ts";
import { DeliveredStates } from "./delivered-states.ts";
import type { FeedWrite } from "./feed-writes.ts";
import type { KeyChange } from "./key-changes.ts";

const ID = { high: 1, low: 2 };

function put(name: number, value: number): KeyChange {
  const siblings = [{ value: Uint8Array.of(value), writtenMs: 1 }];
  return { kind: "value", key: keyOf("b", `${name}`), id: ID, siblings, expiresMs: Infinity };
}

function writeOf(isFresh: boolean, ...changes: readonly KeyChange[]): FeedWrite {
  const position = (): never => assert.fail();
  return { time: 1, isExpiry: false, isFresh, commit: undefined, rows: [], changes, position };
}

test("delivered states: only an old entry is dropped, and a transaction stays whole", () => {
  const writes = [
    writeOf(true, put(1, 1)),
    writeOf(true, put(1, 1)),
    writeOf(false, put(1, 1), put(2, 1)),
    writeOf(false, put(1, 1), put(2, 1)),
  ];
  assert.deepEqual(new DeliveredStates().withoutRepeats(writes, 2 ** 20), writes.slice(0, 3));
});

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
      const { length } = states.withoutRepeats([writeOf(false, put(name, value))], bytesMax);
      if (copy.get(name) === value) repeats += length;
      else assert.equal(length, 1);
      copy.set(name, value);
    }
    assert.equal(repeats === 0, Math.min(...limits) === 2 ** 20);
  }
});
