import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../../../model/node-id.ts";
import type { SystemRows } from "../system-rows.ts";
import { RefillState } from "./refill-state.ts";

function newRows(): SystemRows {
  let stored: Uint8Array | undefined;
  const putStamped = (_: unknown, row: Uint8Array): void => void (stored = row);
  return { get: () => stored, getStamped: () => stored, putStamped } as unknown as SystemRows;
}

test("refill state: a change is stored even if a later call has changed nothing", () => {
  const rows = newRows();
  const state = new RefillState(rows, 8);
  state.skipped = [nodeId("a")];
  state.skipped = [nodeId("a")];
  state.persist();
  assert.deepEqual(new RefillState(rows, 8).skipped, ["a"]);
  new RefillState(rows, 8).remove([1, 1]);
  assert.equal(new RefillState(rows, 8).has(1), false);
});
