import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_CONTEXT, createEntry } from "../model/causality/context.ts";
import { keyOf } from "../model/keys/key.ts";
import { UNPERSISTED_MAX, UnpersistedDots } from "./unpersisted-dots.ts";

const SELF = { high: 1, low: 2 };
const KEY = keyOf("b", "k");

test("unpersisted dots: a dot is tracked until a row that covers it is durable", () => {
  const dots = new UnpersistedDots(SELF);
  const dot = { epoch: 3, n: 4 };
  dots.onWritten(KEY, dot, false);
  assert.equal(dots.get(KEY), dot);
  assert.equal(dots.seenBy(EMPTY_CONTEXT, KEY), undefined);
  assert.equal(dots.seenBy([createEntry({ ...SELF, epoch: 3 }, 3)], KEY), undefined);
  assert.equal(dots.seenBy([createEntry({ ...SELF, epoch: 4 }, 9)], KEY), undefined);
  const row = [createEntry({ ...SELF, epoch: 3 }, 4)];
  assert.equal(dots.seenBy(row, keyOf("b", "other")), undefined);
  assert.equal(dots.seenBy(row, KEY), dot);
  dots.onDurable(KEY, dot);
  assert.equal(dots.get(KEY), undefined);
});

test("unpersisted dots: a later dot stays when an earlier one becomes durable", () => {
  const dots = new UnpersistedDots(SELF);
  const [first, second] = [
    { epoch: 1, n: 1 },
    { epoch: 1, n: 2 },
  ];
  dots.onWritten(KEY, first, false);
  dots.onWritten(KEY, second, false);
  dots.onDurable(KEY, first);
  assert.equal(dots.get(KEY), second);
});

test("unpersisted dots: the number of tracked keys is bounded", () => {
  const dots = new UnpersistedDots(SELF);
  for (let i = 0; i < UNPERSISTED_MAX; i++) {
    assert.ok(!dots.isFull);
    dots.onWritten(keyOf("b", `${i}`), { epoch: 1, n: 1 }, false);
  }
  assert.ok(dots.isFull);
  dots.onDurable(keyOf("b", "0"), dots.get(keyOf("b", "0"))!);
  assert.ok(!dots.isFull);
  assert.equal(dots.seenBy(EMPTY_CONTEXT, keyOf("b", "0")), undefined);
});
