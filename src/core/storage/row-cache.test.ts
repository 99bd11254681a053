import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../model/keys/key.ts";
import { DAMAGED } from "./engine.ts";
import { type RowLoad, NOT_CACHED, RowCache } from "./row-cache.ts";

const KEY = keyOf("b", "k");
const ROW = Uint8Array.of(1, 2, 3);

class Fixture {
  readonly loaded: number[] = [];
  readonly started: RowLoad[] = [];
  readonly cache = new RowCache(20_000, (token) => this.loaded.push(token));

  load(token: number): boolean {
    return this.cache.load(0, KEY, token, (load) => this.started.push(load));
  }
}

test("row cache: loads of one key share a read, and an absent row is cached too", () => {
  for (const row of [ROW, undefined]) {
    const fixture = new Fixture();
    const { cache, started, loaded } = fixture;
    assert.deepEqual([fixture.load(1), fixture.load(2), started.length], [true, true, 1]);
    assert.deepEqual([cache.get(0, KEY), loaded], [NOT_CACHED, []]);
    cache.finishLoad(started[0]!, row);
    assert.deepEqual([cache.get(0, KEY), loaded, fixture.load(3)], [row, [1, 2], false]);
    assert.equal(cache.get(1, KEY), NOT_CACHED, "the row belongs to another partition");
    assert.deepEqual([cache.onWrite(KEY), cache.get(0, KEY)], [true, NOT_CACHED]);
  }
});

test("row cache: a load does not cache a row that is damaged or was written meanwhile", () => {
  for (const isWritten of [true, false]) {
    const fixture = new Fixture();
    const { cache, started, loaded } = fixture;
    fixture.load(1);
    if (isWritten) cache.onWrite(KEY);
    cache.finishLoad(started[0]!, isWritten ? ROW : DAMAGED);
    assert.deepEqual([cache.get(0, KEY), loaded], [NOT_CACHED, [1]]);
    fixture.load(2);
    cache.finishLoad(started[1]!, ROW);
    assert.deepEqual(cache.get(0, KEY), ROW);
  }
});

test("row cache: stays within its size, keeps a row in use, and removes any written row", () => {
  const { cache } = new Fixture();
  const keys = Array.from({ length: 200 }, (_, n) => keyOf("b", `${n}`));
  cache.set(0, KEY, ROW);
  for (const key of keys) {
    cache.set(0, key, new Uint8Array(1_000));
    assert.deepEqual(cache.get(0, KEY), ROW);
  }
  const count = keys.filter((key) => cache.onWrite(key)).length;
  assert.ok(count >= 8 && count <= 20, `${count} rows`);
  cache.onWrite(KEY);
  for (const key of [KEY, ...keys]) assert.equal(cache.get(0, key), NOT_CACHED);
});

test("row cache: a row does not retain the large buffer from which it was read", () => {
  const { cache } = new Fixture();
  const batch = new Uint8Array(1 << 20).fill(7);
  for (const length of [10, 5_000]) {
    cache.set(0, KEY, batch.subarray(0, length));
    const row = cache.get(0, KEY) as Uint8Array;
    assert.deepEqual(row, batch.subarray(0, length));
    assert.notEqual(row.buffer, batch.buffer);
  }
});
