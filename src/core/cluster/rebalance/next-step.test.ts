import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import { startChange, revertChange, withPause, withVoters } from "../../model/ring/change-steps.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId, type NodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { type MemberProgressView, nextStep } from "./next-step.ts";

const [A, B] = ["a", "b"].map(nodeId) as [NodeId, NodeId];

function planned(ids: readonly NodeId[], previous?: Layout): Layout {
  const layout = planLayout(balancedPlacement, {
    epoch: (previous?.epoch ?? 0) + 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: ids.map((id) => ({ id, address: "", weight: 1, zone: "" })),
    previous,
  });
  assert.ok(layout instanceof Layout);
  return layout;
}

/** All members are up, have the latest epoch and have nothing to hand off. */
const READY: MemberProgressView = {
  progress: () => ({
    epoch: Number.MAX_SAFE_INTEGER,
    transferred: new Set(Array(16).keys()),
    stalePartitions: new Set(),
    pendingHandoffs: 0,
  }),
  isUp: () => true,
  isLongDown: () => false,
  transfersMax: 16,
};

test("next step: a voter does not leave until it has been replaced as a voter", () => {
  const one = planned([A]);
  const voted = withVoters(startChange(one, planned([B], one)), [[B]]);
  const back = revertChange(voted);
  for (const members of [READY, { ...READY, isLongDown: () => true }]) {
    const { next, waits } = nextStep(back, members);
    assert.equal(next, undefined);
    assert.deepEqual(waits, [{ node: B, reason: "handing-off", partitions: 1 }]);
  }
  const { next } = nextStep(withVoters(back, [[A]]), READY);
  assert.deepEqual(next?.removed, [B]);
});

test("next step: a paused change does not advance until it is resumed or reverted", () => {
  const one = planned([A]);
  const begun = withVoters(startChange(one, planned([B], one)), [[B]]);
  const paused = withPause(begun, true);
  assert.deepEqual(nextStep(paused, READY), { next: undefined, waits: [] });
  for (const active of [withPause(paused, false), revertChange(withVoters(paused, [[A]]))]) {
    assert.equal(active.change?.isPaused, false);
    assert.ok(nextStep(active, READY).next !== undefined);
  }
});

test("next step: a transfer with two of three owners down names both", () => {
  const [c, d] = ["c", "d"].map(nodeId) as [NodeId, NodeId];
  const three = planned([A, B, c]);
  const transferring = nextStep(startChange(three, planned([A, B, d], three)), READY).next!;
  const waitsWithout = (...down: readonly NodeId[]): readonly string[] =>
    nextStep(transferring, {
      ...READY,
      progress: (node) => ({ ...READY.progress(node)!, transferred: new Set() }),
      isUp: (node) => !down.includes(node),
    })
      .waits.map(({ node, reason, partitions }) => `${node} ${reason} ${partitions}`)
      .toSorted();
  assert.deepEqual(waitsWithout(c), ["d receiving 16"]);
  assert.deepEqual(waitsWithout(B, c), ["b too-few-owners 16", "c too-few-owners 16"]);
});
