import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { renderRing } from "./ring-diagram.ts";

// Compare plain text, even if the test terminal supports color.
process.env["NO_COLOR"] = "1";

/** Builds a two-node layout in which n0 coordinates the partitions that match `isFirst`. */
function layoutOf(partitionCount: number, isFirst: (partition: number) => boolean): Layout {
  const ownerIndexes = new Uint16Array(partitionCount * 2);
  for (let partition = 0; partition < partitionCount; partition++) {
    const home = isFirst(partition) ? 0 : 1;
    ownerIndexes.set([home, 1 - home], partition * 2);
  }
  const nodes = ["n0", "n1"].map((id) => ({
    id: nodeId(id),
    address: `${id}:1`,
    weight: 1,
    zone: "",
  }));
  const head = { epoch: 1, clusterId: "c", strategy: "balanced", replicas: 2 };
  return new Layout({ ...head, partitionCount, nodes, ownerIndexes });
}

test("ring diagram: shows each partition's coordinator and each line's first slot", () => {
  const picture = renderRing(layoutOf(128, (partition) => partition < 64));
  assert.equal(picture, `slot 0      ${"a".repeat(64)}\nslot 8192   ${"b".repeat(64)}`);
});

test("ring diagram: scales down a large ring and adds a note", () => {
  const lines = renderRing(layoutOf(4_096, (partition) => partition % 8 === 0)).split("\n");
  assert.equal(lines[0], `slot 0      ${"ab".repeat(32)}`);
  assert.equal(lines.length, 16 + 1);
  assert.match(lines[16]!, /one letter per 4 partitions/);
});
