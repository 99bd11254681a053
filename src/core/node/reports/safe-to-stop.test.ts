import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { HEALTHY, type NodeCondition } from "../condition.ts";
import { checkSafeToStop } from "./safe-to-stop.ts";

/** Returns the reasons against stopping n0. Every node is a replica; null means that it is down. */
function reasons(...states: readonly (Partial<NodeCondition> | null)[]): readonly string[] {
  const nodes = states.map((_, i) => ({ id: nodeId(`n${i}`), address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", replicas: nodes.length, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, head);
  assert.ok(layout instanceof Layout);
  const members = states.flatMap((state, i) =>
    state ? { ...HEALTHY, id: `n${i}`, ...state } : [],
  );
  return checkSafeToStop(layout, "n0", members).reasons;
}

test("safe to stop: needs a quorum of the other replicas and a majority of the voters", () => {
  assert.deepEqual(reasons({}, {}, {}), []);
  assert.deepEqual(reasons({}, {}, null), [
    "16 partitions would have no quorum",
    "n2 is unreachable",
    "only 1 of 3 layout voters would remain",
  ]);
  assert.deepEqual(reasons({}, {}, { hasVote: false }), ["only 1 of 3 layout voters would remain"]);
  assert.deepEqual(reasons({ w: "all" }, {}, {}), ["16 partitions would have no quorum"]);
});

test("safe to stop: protects the last copy, hints in memory and the source of a refill", () => {
  assert.equal(reasons({})[0], "n0 has the only usable copy of 16 partitions");
  assert.match(reasons({ volatileHints: 5 }, {}, {}).join(), /5 undelivered hints/);
  const refilling = { waitsFor: ["refilling"], refilling: [0] };
  assert.deepEqual(reasons({}, {}, {}, {}, refilling), ["n4 is not ready (refilling)"]);
});

test("safe to stop: a replica that is full, damaged or cut off does not count", () => {
  const cause = (state: Partial<NodeCondition>): string => reasons({}, {}, state).join("; ");
  assert.equal(cause({ full: "disk" }), "16 partitions would have no quorum; n2 has a full disk");
  assert.match(cause({ full: "memory" }), /n2 is out of memory/);
  assert.match(cause({ damaged: [[3, 7, 7, "strict"]] }), /^1 partition .*n2 has damaged rows/);
  assert.match(cause({ disconnected: ["n1"] }), /n2 is not connected to n1/);
  assert.deepEqual(reasons({ full: "disk" }, {}, {}), []);
});

test("safe to stop: a replica with a stalled disk counts neither for writes nor as a voter", () => {
  assert.deepEqual(reasons({}, {}, { stalledWriteMs: 500 }), [
    "16 partitions would have no quorum",
    "n2 has a stalled disk",
    "only 1 of 3 layout voters would remain",
  ]);
  assert.deepEqual(reasons({ stalledWriteMs: 500 }, {}, {}), []);
});

test("safe to stop: needs a quorum in the node's own region", () => {
  const nodes = ["e0", "e1", "e2", "u0", "u1", "u2"].map((name) => {
    const region = name < "u" ? "eu" : "us";
    return { id: nodeId(name), address: "", weight: 1, zone: "", region };
  });
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, head) as Layout;
  const members = nodes.slice(1).map(({ id }) => ({ ...HEALTHY, id }));
  assert.deepEqual(checkSafeToStop(layout, "u0", members).reasons, []);
  assert.deepEqual(checkSafeToStop(layout, "e1", members).reasons, [
    "16 partitions would have no quorum",
    "e0 is unreachable",
  ]);
});
