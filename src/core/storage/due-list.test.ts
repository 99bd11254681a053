import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { DueList } from "./due-list.ts";

type Pair = readonly [number, number];

function compare(left: Pair, right: Pair): number {
  return left[0] - right[0] || left[1] - right[1];
}

test("due list: matches a sorted array while it grows to many chunks and becomes empty", () => {
  const random = new Random("due list");
  const draw = (): Pair => [random.integer(40), random.integer(500)];
  const list = new DueList<number>();
  const sorted: Pair[] = [];
  for (let step = 0; step < 3_000 || sorted.length > 0; step++) {
    if (sorted.length > 0 && random.chance(step < 3_000 ? 0.2 : 0.8)) {
      list.remove(...sorted.splice(random.integer(sorted.length), 1)[0]!);
    } else {
      const pair = draw();
      const at = sorted.findLastIndex((each) => compare(each, pair) <= 0);
      if (at >= 0 && compare(sorted[at]!, pair) === 0) continue;
      sorted.splice(at + 1, 0, pair);
      list.add(...pair);
    }
    if (step % 50 !== 0) continue;
    assert.deepEqual(list.read(undefined, Infinity), sorted);
    for (const after of [draw(), sorted[random.integer(sorted.length + 1)] ?? draw()]) {
      const limit = 1 + random.integer(400);
      const expected = sorted.filter((each) => compare(each, after) > 0).slice(0, limit);
      assert.deepEqual(list.read(after, limit), expected);
    }
  }
  assert.deepEqual([list.read(undefined, 1), list.read(draw(), 1), list.bytes], [[], [], 0]);
});
