import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { AFTER_ALL } from "../model/ring/index-entry.ts";
import { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { COMPLETE, IndexPage } from "./index-page.ts";

const PARTITIONS = [...Array(16).keys()];
const EPOCH = 2;
const SELECTION = {
  bucket: "b",
  paths: ["n"],
  from: "",
  to: AFTER_ALL,
  reverse: false,
  isLinearizable: true,
  partitionOf: undefined,
  r: undefined,
  region: "",
};

function layoutOf(nodeCount: number): Layout {
  const ids = Array.from({ length: nodeCount }, (_, at) => nodeId(`n${at}`));
  const owners = PARTITIONS.flatMap((first) => [0, 1, 2].map((at) => (first + at) % nodeCount));
  return new Layout({
    epoch: EPOCH,
    clusterId: "test",
    strategy: "by-hand",
    replicas: 3,
    partitionCount: PARTITIONS.length,
    nodes: ids.map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from(owners),
  });
}

test("index page: it is covered exactly if every partition has its quorum", () => {
  const random = new Random(1);
  for (let round = 0; round < 500; round++) {
    const page = new IndexPage(layoutOf(3 + random.integer(3)), SELECTION, undefined, 1);
    for (const member of page.members.filter(() => random.integer(4) > 0)) {
      page.add(member, {
        epoch: random.integer(6) === 0 ? 0 : EPOCH,
        r: "quorum",
        progress: COMPLETE,
        lacking: PARTITIONS.filter(() => random.integer(40) === 0),
        unindexed: [],
        positions: [],
        hasMore: false,
      });
      const hasQuorums = PARTITIONS.every((partition) => page.hasQuorum(partition));
      assert.equal(page.isCovered, hasQuorums);
    }
  }
});
