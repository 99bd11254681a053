/** Contending updates and deletes from separate clients, against three node processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { benchUpdates } from "../../../bench/updates.ts";

test("no increment is lost, and no update revives a deleted key", async (t) => {
  const result = await benchUpdates(1_000);
  t.diagnostic(JSON.stringify(result));
  assert.equal(result.total, 800);
  assert.equal(result.keysAlive, 0);
});
