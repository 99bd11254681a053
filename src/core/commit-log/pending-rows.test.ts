import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { EMPTY_CONTEXT } from "../model/causality/context.ts";
import { type CausalRecord, EMPTY_RECORD, putDelta, REGISTER } from "../model/causality/record.ts";
import { chunkKeyOf, type Key, keyOf } from "../model/keys/key.ts";
import { PendingRows } from "./pending-rows.ts";
import type { RowChange } from "../protocol/row-change.ts";

const [KEY, OTHER] = [keyOf("b", "key"), keyOf("b", "other")];
const CHUNK = chunkKeyOf(KEY, "1");

/** Adds the dot with the number `n`, and replaces nothing. */
function changeOf(key: Key, n: number): RowChange {
  const dot = { high: 0, low: 0, epoch: 1, n, kind: REGISTER, path: "", payload: EMPTY_BYTES };
  return { key, delta: putDelta(EMPTY_CONTEXT, dot), isMinted: true };
}

function numbersOf({ dots }: CausalRecord): readonly number[] {
  return dots.map(({ n }) => n);
}

test("pending rows: a row shows exactly the changes that have been added and not removed", () => {
  const pending = new PendingRows(() => {});
  const changes = [KEY, KEY, KEY, CHUNK, OTHER].map((key, at) => changeOf(key, at + 1));
  const stored = changeOf(KEY, 9).delta;
  let expected: RowChange[] = [];
  for (const [method, ...numbers] of [
    ["add", 1],
    ["add", 2, 5],
    ["add", 3, 4],
    ["drop", 2],
    ["remove", 1],
    ["add", 2],
    ["drop", 2, 3],
    ["remove", 4],
    ["add", 1, 4],
    ["drop", 4, 5],
    ["remove", 1],
  ] as const) {
    const some = numbers.map((n) => changes[n - 1]!);
    pending[method](some);
    expected =
      method === "add" ? [...expected, ...some] : expected.filter((c) => !some.includes(c));
    for (const key of [KEY, CHUNK, OTHER]) {
      const own = expected.filter((change) => change.key === key);
      const dots = own.flatMap(({ delta }) => numbersOf(delta)).sort((one, other) => one - other);
      assert.deepEqual(pending.changesOf(key), own);
      assert.deepEqual(numbersOf(pending.joinedWith(key, stored)), [...dots, 9]);
      assert.deepEqual(numbersOf(pending.joinedWith(key, EMPTY_RECORD)), dots);
    }
    const rows = new Set(expected.map(({ key }) => key));
    const keys = new Set([...rows].map((row) => (row === CHUNK ? KEY : row)));
    assert.deepEqual(new Set(pending.keys()), keys);
    assert.deepEqual(new Set([...pending.rowsOf(KEY), ...pending.rowsOf(OTHER)]), rows);
    for (const key of [KEY, OTHER]) assert.equal(pending.has(key), keys.has(key));
  }
});

test("pending rows: reports a row once it shows an addition or a drop, but not after a merge", () => {
  const reports: unknown[] = [];
  const pending: PendingRows = new PendingRows((key, added) => {
    reports.push([key, added, numbersOf(pending.joinedWith(key, EMPTY_RECORD))]);
  });
  const changes = [KEY, KEY, KEY, CHUNK].map((key, at) => changeOf(key, at + 1));
  pending.add(changes);
  assert.deepEqual(
    reports.splice(0),
    [[1], [1, 2], [1, 2, 3], [4]].map((shown, at) => [changes[at]!.key, changes[at], shown]),
  );
  pending.remove(changes.slice(0, 1));
  pending.drop(changes.slice(1));
  assert.deepEqual(reports, [
    [KEY, undefined, []],
    [CHUNK, undefined, []],
  ]);
});
