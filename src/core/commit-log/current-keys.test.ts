import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { CurrentKeys } from "./current-keys.ts";

test("current keys: a busy term gets the room that an idle term has filled", () => {
  const current = new CurrentKeys(10);
  const [idle, busy] = [new Set<Key>(), new Set<Key>()];
  for (let at = 0; at < 9; at++) current.add(idle, `idle/${at}` as Key);
  for (let at = 0; at < 16; at++) current.add(busy, `busy/${at % 8}` as Key);
  assert.deepEqual([idle.size, busy.size], [0, 8]);
  for (const key of ["a", "b", "c"]) current.add(idle, key as Key);
  assert.deepEqual([idle.size, busy.size], [1, 0]);
});
