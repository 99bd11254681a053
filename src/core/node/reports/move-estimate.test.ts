import assert from "node:assert/strict";
import { test } from "node:test";
import { type NodeId, nodeId } from "../../model/node-id.ts";
import { estimateMove } from "./move-estimate.ts";

const [A, B, C] = ["a", "b", "c"].map(nodeId) as [NodeId, NodeId, NodeId];

const planned = (id: NodeId, gained: number, incomingBytes: number) => {
  return { id, before: 0, after: gained, gained, lost: 0, incomingBytes };
};

test("move estimate: uses the slowest node, at its own throughput or the cluster's mean", () => {
  const nodes = [planned(A, 64, 100_000_000), planned(B, 64, 100_000_000), planned(C, 0, 0)];
  const fast = { partitions: 9, bytes: 90_000_000, elapsedMs: 1_000 };
  const slow = { partitions: 9, bytes: 10_000_000, elapsedMs: 1_000 };
  const none = { partitions: 9, bytes: 1_000, elapsedMs: 60_000 };
  const etaOf = (...moves: readonly (readonly [NodeId, typeof fast | null])[]): number =>
    estimateMove({ nodes }, new Map(moves)).etaMs;
  assert.equal(etaOf([A, fast], [B, slow]), 11_000);
  assert.equal(etaOf([A, fast], [B, null]), 2_111);
  assert.equal(etaOf([A, null]), 51_000, "uses the default throughput");
  assert.equal(etaOf([A, none], [C, none]), 51_000, "the sample is too small");
  assert.equal(estimateMove({ nodes }, new Map([[C, slow]])).isMeasured, true);
  assert.equal(estimateMove({ nodes: [] }, new Map()).etaMs, 0);
});
