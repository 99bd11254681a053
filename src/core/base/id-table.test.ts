/** Tests `IdTable`, including a comparison with `Map`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { IdTable } from "./id-table.ts";

test("id table: issues ascending ids from 1", () => {
  const table = new IdTable<object>();
  assert.deepEqual([table.nextId(), table.nextId(), table.nextId()], [1, 2, 3]);
});

test("id table: skips an id whose cell is occupied", () => {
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

test("id table: wraps around to 1 and never issues 0", () => {
  const table = new IdTable<object>(97, 100);
  const ids: number[] = [];
  for (let i = 0; i < 4; i++) ids.push(table.nextId());
  assert.deepEqual(ids, [98, 99, 1, 2]);
});

test("id table: finds nothing for an id that was not issued", () => {
  const table = new IdTable<object>();
  assert.deepEqual(
    [table.get(0), table.take(0), table.take(1), table.size],
    [undefined, undefined, undefined, 0],
  );
});

test("id table: distinguishes ids above 2^32", () => {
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

test("id table: throws when an occupied cell is set", () => {
  const table = new IdTable<object>();
  const id = table.nextId();
  table.set(id, {});
  assert.throws(() => table.set(id, {}), /is taken/);
});

test("id table: behaves like a Map", async () => {
  const anyStep = fc.oneof(fc.constant("add" as const), fc.nat());
  await fc.assert(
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
