import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../placement/balanced-placement.ts";
import {
  startChange,
  completeChange,
  revertChange,
  withStages,
  withVoters,
} from "./change-steps.ts";
import { DRAINING, TRANSFERRING, MOVED, type MoveStage, WAITING } from "./layout-change.ts";
import { Layout } from "../layout.ts";
import { nodeId, type NodeId } from "../../node-id.ts";
import { planLayout } from "../placement/placement.ts";

const [A, B, D] = ["a", "b", "d"].map(nodeId) as [NodeId, NodeId, NodeId];

function planned(names: readonly string[], previous?: Layout): Layout {
  const layout = planLayout(balancedPlacement, {
    epoch: (previous?.epoch ?? 0) + 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: names.map((name) => ({ id: nodeId(name), address: "", weight: 1, zone: "" })),
    previous,
  });
  assert.ok(layout instanceof Layout);
  return layout;
}

function allTo(layout: Layout, stage: MoveStage): Layout {
  const steps = new Map<number, MoveStage>();
  for (const [partition, at] of layout.change!.stages.entries()) {
    if (Math.abs(stage - at) === 1) steps.set(partition, stage);
  }
  return withStages(layout, steps);
}

/** Runs a started change to completion. */
function stable(started: Layout): Layout {
  return completeChange(allTo(allTo(allTo(started, TRANSFERRING), DRAINING), MOVED));
}

test("layout change: reads switch from the old to the new owners while writes go to both", () => {
  const from = planned(["a", "b", "c"]);
  const to = planned(["a", "b", "c", "d"], from);
  const started = startChange(from, to);
  const moving = started.change!.stages.indexOf(WAITING);
  const before = from.owners(moving);
  const after = to.owners(moving);
  assert.notDeepEqual(before, after);
  assert.deepEqual(started.owners(moving), before);
  assert.deepEqual(started.holders(moving).coOwners, []);
  assert.equal(started.epochOf(moving), from.epoch, "a waiting partition keeps its epoch");

  const transferring = allTo(started, TRANSFERRING);
  assert.deepEqual(transferring.owners(moving), before);
  assert.deepEqual(transferring.holders(moving).coOwners, after);
  assert.equal(new Set(transferring.holders(moving).all).size, 4);
  assert.equal(transferring.epochOf(moving), transferring.epoch);
  const stationary = started.change!.stages.indexOf(MOVED);
  if (stationary >= 0) assert.equal(transferring.epochOf(stationary), started.epochOf(stationary));

  const draining = allTo(transferring, DRAINING);
  assert.deepEqual(draining.owners(moving), after);
  assert.deepEqual(draining.holders(moving).coOwners, before);
  const end = completeChange(allTo(draining, MOVED));
  assert.equal(end.change, undefined);
  for (let partition = 0; partition < 16; partition++) {
    assert.deepEqual(end.owners(partition), to.owners(partition));
  }
});

test("layout change: a leaving node is removed at the end and cannot rejoin", () => {
  const from = planned(["a", "b", "c", "d"]);
  const started = startChange(from, planned(["a", "b", "d"], from));
  assert.deepEqual(started.change!.leaving, ["c"]);
  assert.throws(() => stable(started), /the voter c is not a member/);
  const after = stable(withVoters(started, [[A, B, D]]));
  assert.deepEqual(
    after.nodes.map(({ id }) => id),
    ["a", "b", "d"],
  );
  assert.deepEqual(after.removed, ["c"]);
  const again = (): Layout => new Layout({ ...after.data, removed: [A] });
  assert.throws(again, /a was removed and cannot be a member again/);
});

test("layout change: a revert from any stage restores the original owners", () => {
  const from = planned(["a", "b", "c"]);
  const started = startChange(from, planned(["b", "c", "d"], from));
  for (const stage of [WAITING, TRANSFERRING, DRAINING, MOVED]) {
    let layout = started;
    for (let at = TRANSFERRING; at <= stage; at++) layout = allTo(layout, at as MoveStage);
    const moving = started.change!.stages.indexOf(WAITING);
    const owners = layout.owners(moving);
    layout = revertChange(layout) as Layout;
    assert.deepEqual(
      layout.owners(moving),
      owners,
      "a revert does not change the owners that serve reads",
    );
    assert.deepEqual(layout.change!.leaving, ["d"]);
    layout = stable(allTo(layout, MOVED));
    for (let partition = 0; partition < 16; partition++) {
      assert.deepEqual(layout.owners(partition), from.owners(partition));
    }
    assert.deepEqual(layout.removed, ["d"]);
  }
});

test("layout change: a revert keeps an existing member that owns no partitions", () => {
  const from = planned(["a", "b", "c"]);
  const idle = { id: nodeId("z"), address: "", weight: 1, zone: "" };
  const nodes = [...from.nodes, idle];
  const started = startChange(
    new Layout({ ...from.data, nodes }),
    new Layout({
      ...planned(["a", "b", "c"], from).data,
      nodes: [...from.nodes, { ...idle, id: D }, idle],
    }),
  );
  const reverted = revertChange(started) as Layout;
  assert.deepEqual(reverted.change!.leaving, ["d"]);
  assert.deepEqual((revertChange(reverted) as Layout).change!.leaving, ["d"]);
});

test("layout change: grows from one node to three and shrinks back to one", () => {
  const one = planned(["a"]);
  const started = startChange(one, planned(["a", "b", "c"], one));
  assert.equal(started.ownersEach, 1);
  const transferring = allTo(started, TRANSFERRING);
  assert.deepEqual(transferring.owners(3), ["a"]);
  assert.deepEqual([...transferring.holders(3).all].sort(), ["a", "b", "c"]);
  const three = completeChange(allTo(allTo(transferring, DRAINING), MOVED));
  assert.equal(three.ownersEach, 3);
  const back = withVoters(startChange(three, planned(["b"], three)), [[B]]);
  assert.deepEqual(stable(back).owners(0), ["b"]);
});
