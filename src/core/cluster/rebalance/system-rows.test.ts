import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../model/keys/key.ts";
import { GC_EPOCH_PARTITION } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { LAYOUT_PARTITION, statsWithoutSystemRows } from "./system-rows.ts";

test("system rows: neither the layout nor the GC epoch counts as a key", () => {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  const row = new Uint8Array(1);
  for (const partition of [GC_EPOCH_PARTITION, LAYOUT_PARTITION]) {
    engine.write([{ partition, key: "name" as Key, row }], 1);
  }
  assert.deepEqual(statsWithoutSystemRows(engine, 16), { keys: 0, bytes: 0 });
});
