import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "./layout.ts";
import { nodeId } from "../node-id.ts";
import { Fallbacks } from "./fallbacks.ts";

function layout(zones: readonly string[], partitionCount = 16): Layout {
  const nodes = zones.map((zone, i) => {
    return { id: nodeId(`n${i}`), address: `127.0.0.1:${7400 + i}`, weight: 1, zone };
  });
  const ownerIndexes = new Uint16Array(partitionCount * 3);
  for (let i = 0; i < ownerIndexes.length; i++) ownerIndexes[i] = i % 3;
  return new Layout({
    epoch: 1,
    clusterId: "c",
    strategy: "ring",
    replicas: 3,
    partitionCount,
    nodes,
    ownerIndexes,
  });
}

test("fallbacks: include all non-owners, in the same order on every node", () => {
  const one = layout(["", "", "", "", "", "", ""]);
  const other = layout(["", "", "", "", "", "", ""]);
  for (let partition = 0; partition < 16; partition++) {
    const order = new Fallbacks().of(one, partition);
    assert.deepEqual(order.toSorted(), ["n3", "n4", "n5", "n6"]);
    assert.deepEqual(new Fallbacks().of(other, partition), order);
  }
});

test("fallbacks: spread the first choice over all non-owners", () => {
  const first = new Set<string>();
  const fallbacks = new Fallbacks();
  const wide = layout(["", "", "", "", "", "", ""], 64);
  for (let partition = 0; partition < 64; partition++) {
    first.add(fallbacks.of(wide, partition)[0]!);
  }
  assert.equal(first.size, 4);
});

test("fallbacks: prefer nodes in zones without an owner", () => {
  const zoned = layout(["a", "a", "b", "a", "c", "b", "c"]);
  for (let partition = 0; partition < 16; partition++) {
    const order = new Fallbacks().of(zoned, partition);
    assert.deepEqual(order.slice(0, 2).toSorted(), ["n4", "n6"]);
  }
});

test("fallbacks: are empty when every node is an owner", () => {
  assert.deepEqual(new Fallbacks().of(layout(["", "", ""]), 0), []);
});
