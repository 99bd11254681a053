import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import {
  startChange,
  revertChange,
  withPause,
  withVoters,
} from "../../model/ring/changes/change-steps.ts";
import { DRAINING, TRANSFERRING, WAITING } from "../../model/ring/changes/layout-change.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId, type NodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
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
    skipped: [],
  }),
  isUp: () => true,
  isLongDown: () => false,
  transfersMax: 16,
};

test("next step: a voter does not leave until it has been replaced as a voter", () => {
  const one = planned([A]);
  const voted = withVoters(startChange(one, planned([B], one)), [[B]]);
  const back = revertChange(voted) as Layout;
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
  for (const active of [
    withPause(paused, false),
    revertChange(withVoters(paused, [[A]])) as Layout,
  ]) {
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

test("next step: the partitions with the fewest live owners start first", () => {
  const [c, d, e] = ["c", "d", "e"].map(nodeId) as [NodeId, NodeId, NodeId];
  const four = planned([A, B, c, d]);
  const started = startChange(four, planned([A, B, c, d, e], four));
  for (const dead of [A, B, c, d]) {
    const next = nextStep(started, { ...READY, isUp: (id) => id !== dead, transfersMax: 4 }).next!;
    const moving = [...next.epochs.keys()].filter((each) => next.epochOf(each) === next.epoch);
    assert.deepEqual(
      moving.map((each) => next.isOwner(dead, each)),
      [true, true, true, true],
    );
  }
});

test("next step: a transfer is abandoned if its dead receivers deny writes their quorum", () => {
  const one = planned([A]);
  const transferring = nextStep(startChange(one, planned([A, B], one)), READY).next!;
  const members = {
    ...READY,
    isUp: (id: NodeId) => id === A,
    isLongDown: (id: NodeId) => id === B,
  };
  const next = nextStep(transferring, members).next!;
  assert.deepEqual(next.holders(0).all, [A]);
  assert.deepEqual(nextStep(next, members).waits, [{ node: B, reason: "down", partitions: 16 }]);
});

test("next step: the step that ends a transfer starts the next one", () => {
  const one = planned([A]);
  const members = { ...READY, transfersMax: 2 };
  const first = nextStep(startChange(one, planned([A, B], one)), members).next!;
  const { stages } = nextStep(first, members).next!.change!;
  assert.deepEqual([...stages.slice(1, 5)], [DRAINING, TRANSFERRING, TRANSFERRING, WAITING]);
});
