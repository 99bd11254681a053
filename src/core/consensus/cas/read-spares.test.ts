import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../../model/ring/node-id.ts";
import { ReadSpares } from "./read-spares.ts";

const voters = (names: string) => names.split("").map(nodeId);

test("read spares: this node and enough peers for a majority are never spares", () => {
  const spares = new ReadSpares(nodeId("c"));
  assert.deepEqual(spares.select([voters("c")]), []);
  assert.deepEqual(spares.select([voters("ac")]), []);
  assert.deepEqual(spares.select([voters("abc")]), voters("b"));
  assert.deepEqual(spares.select([voters("abcd")]), voters("d"));
  assert.deepEqual(spares.select([voters("abcde")]), voters("de"));
  assert.deepEqual(spares.select([voters("abc"), voters("cde")]), []);
});

test("read spares: the peer that was slow most recently becomes the spare", () => {
  const spares = new ReadSpares(nodeId("c"));
  for (const slow of voters("aba")) {
    spares.onSlow(slow);
    assert.deepEqual(spares.select([voters("abc")]), [slow]);
  }
});
