import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { KeyHold } from "./key-hold.ts";
import { OpenKey, OpenKeys, RunWatch } from "./open-keys.ts";

test("open keys: a run is outdated once another run watches one of its keys", () => {
  const [open, first, second] = [new OpenKey(), new RunWatch(), new RunWatch()];
  open.watchFor(first);
  open.watchFor(second);
  assert.deepEqual([first.hasChangedKey, second.hasChangedKey], [true, false]);
});

test("open keys: only later writes within a listed range wait for its program", () => {
  const keys = new OpenKeys();
  const [earlier, hold, later] = [keys.arrive(), new KeyHold(keys.arrive()), keys.arrive()];
  const [before, inside, after] = ["b/a", "b/b", "b/c"] as [Key, Key, Key];
  hold.activate(true);
  keys.listed.add({ from: inside, to: after, hold, watch: new RunWatch() });
  assert.deepEqual(
    [before, inside, after].map((key) => keys.rangeHoldOf(key, later)),
    [undefined, hold, undefined],
  );
  assert.equal(keys.rangeHoldOf(inside, earlier), undefined);
  hold.release(0);
  assert.equal(keys.has(inside), false);
});
