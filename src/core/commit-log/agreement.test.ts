import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionRoot } from "./agreement.ts";

test("partition root: rows that are damaged or may be hidden have none", () => {
  const rootOf = (isDamaged: boolean, mayHide: boolean) => {
    const tree = () => ({ root: { hi: 1, lo: 2 } });
    const rows = { tree, hasDamagedRows: () => isDamaged, mayHideRows: () => mayHide };
    return partitionRoot(rows as never, 0, 1);
  };
  assert.deepEqual(rootOf(false, false), { high: 1, low: 3 });
  assert.deepEqual([rootOf(true, false), rootOf(false, true)], [undefined, undefined]);
});
