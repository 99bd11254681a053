/**
 * A table of things under way, against a Map.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { IdTable } from "./id-table.ts";

test("numbers go up from the first", () => {
  const table = new IdTable<object>();
  assert.deepEqual([table.nextId(), table.nextId(), table.nextId()], [1, 2, 3]);
});

test("a number whose place is taken is passed over", () => {
  const table = new IdTable<{ name: string }>();
  const first = table.nextId();
  table.set(first, { name: "long" });
  const ids = new Set<number>();
  for (let i = 0; i < 200; i++) {
    const id = table.nextId();
    table.set(id, { name: `${i}` });
    assert.equal(table.take(id)?.name, `${i}`);
    ids.add(id);
  }
  assert.equal(ids.size, 200);
  assert.ok(!ids.has(first + 64));
  assert.equal(table.get(first)?.name, "long");
});

test("the last number before the end is followed by 1, and 0 is never handed out", () => {
  const table = new IdTable<object>(97, 100);
  const ids: number[] = [];
  for (let i = 0; i < 4; i++) ids.push(table.nextId());
  assert.deepEqual(ids, [98, 99, 1, 2]);
});

test("nothing is found by a number that was not handed out", () => {
  const table = new IdTable<object>();
  assert.deepEqual(
    [table.get(0), table.take(0), table.take(1), table.size],
    [undefined, undefined, undefined, 0],
  );
});

test("large numbers keep apart", () => {
  const table = new IdTable<{ number: number }>(2 ** 48 - 500);
  const ids: number[] = [];
  for (let i = 0; i < 1_000; i++) {
    const id = table.nextId();
    table.set(id, { number: id });
    ids.push(id);
  }
  assert.equal(table.size, 1_000);
  for (const id of ids) assert.equal(table.get(id)?.number, id);
  assert.equal(table.get(ids[0]! - 1), undefined);
  assert.equal(table.get(ids[0]! + 2 ** 32), undefined);
});

test("a place that is taken is not taken twice", () => {
  const table = new IdTable<object>();
  const id = table.nextId();
  table.set(id, {});
  assert.throws(() => table.set(id, {}), /is taken/);
});

test("it holds what a Map holds", () => {
  const anyStep = fc.oneof(fc.constant("add" as const), fc.nat());
  fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 2_000 }), (steps) => {
      const table = new IdTable<{ number: number }>();
      const map = new Map<number, { number: number }>();
      for (const step of steps) {
        if (step === "add") {
          const id = table.nextId();
          assert.ok(!map.has(id));
          const value = { number: id };
          table.set(id, value);
          map.set(id, value);
        } else if (map.size > 0) {
          const id = [...map.keys()][step % map.size]!;
          assert.equal(table.take(id), map.get(id));
          map.delete(id);
          assert.equal(table.take(id), undefined);
        }
      }
      assert.equal(table.size, map.size);
      assert.deepEqual(new Set(table.ids()), new Set(map.keys()));
      for (const [id, value] of map) assert.equal(table.get(id), value);
    }),
  );
});
