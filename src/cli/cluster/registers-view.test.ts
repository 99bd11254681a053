import assert from "node:assert/strict";
import { test } from "node:test";
import { type DoorFailed, unavailable } from "../../core/retry/door-outcome.ts";
import { balancedPlacement } from "../../core/model/ring/balanced-placement.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import { NO_VOTES_LOST, type VoteReport } from "../../core/consensus/cas/admin.ts";
import { RegistersView } from "./registers-view.ts";

const SILENCE = unavailable("it does not answer");
const LOST: VoteReport = { ...NO_VOTES_LOST, hasLost: true, partitions: 3 };

/** Of n1, n2 and n3 in this order. */
async function viewOf(...answers: readonly (VoteReport | DoorFailed)[]): Promise<RegistersView> {
  const ids = answers.map((_, index) => nodeId(`n${index + 1}`));
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: ids.map((id) => ({ id, address: "", weight: 1, zone: "" })),
  });
  assert.ok(layout instanceof Layout);
  const lostVotes = (id: NodeId): Promise<VoteReport | DoorFailed> => {
    return Promise.resolve(answers[ids.indexOf(id)]!);
  };
  return RegistersView.ask({ layout: () => layout, lostVotes }, "list", 10);
}

test("registers view: a node that had lost votes has them again when it says so", async () => {
  const losers = new Set(["n2"]);
  const whole = async (...answers: readonly (VoteReport | DoorFailed)[]): Promise<boolean> => {
    return (await viewOf(...answers)).areWhole(losers);
  };
  assert.equal(await whole(NO_VOTES_LOST, LOST, NO_VOTES_LOST), false);
  assert.equal(await whole(NO_VOTES_LOST, SILENCE, NO_VOTES_LOST), false);
  assert.equal(await whole(NO_VOTES_LOST, NO_VOTES_LOST, SILENCE), true);
  assert.equal(await whole(NO_VOTES_LOST, NO_VOTES_LOST, LOST), false);
});
