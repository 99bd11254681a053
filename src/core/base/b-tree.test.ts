import assert from "node:assert/strict";
import { test } from "node:test";
import { BTree } from "./b-tree.ts";
import { Random } from "./random.ts";

test("b-tree: agrees with a sorted array while it grows and shrinks", () => {
  const random = new Random("b-tree");
  const tree = new BTree<number>(8);
  const model = new Map<string, number>();
  const randomKey = (): string => String(random.integer(1500)).slice(random.integer(20) ? 0 : 1);
  for (let step = 0; step < 40_000; step++) {
    const key = randomKey();
    if (random.chance(step % 20_000 < 5000 ? 0.9 : 0.002)) {
      assert.equal(tree.set(key, step), !model.has(key));
      model.set(key, step);
    } else assert.equal(tree.delete(key), model.delete(key));
    assert.equal(tree.size, model.size);
    if (step % 100 !== 0) continue;
    const sorted = [...model].sort(([left], [right]) => (left < right ? -1 : 1));
    const [from, to] = [randomKey(), randomKey()];
    const within = sorted.filter(([each]) => each >= from && each < to);
    const rank = sorted.filter(([each]) => each < from).length;
    assert.deepEqual([...tree.range()], sorted);
    assert.deepEqual([...tree.range(from, to)], within);
    assert.deepEqual([...tree.range(from, to, true)], within.toReversed());
    assert.deepEqual(
      [tree.rank(from), tree.at(rank), tree.get(from), tree.has(from)],
      [rank, sorted[rank], model.get(from), model.has(from)],
    );
  }
});
