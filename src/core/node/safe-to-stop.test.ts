import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../model/ring/balanced-placement.ts";
import { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { planLayout } from "../model/ring/placement.ts";
import { checkSafeToStop, type MemberHealth } from "./safe-to-stop.ts";

const HEALTHY = {
  state: "running",
  notReady: [],
  hasVote: true,
  isRecoveringLogs: false,
  hints: 0,
  quorum: 2,
  refill: { remaining: 0 },
  storage: null,
} as const;

/** Returns the reasons against stopping n0. Every node is a replica; null means that it is down. */
function reasons(...states: readonly (Partial<MemberHealth> | null)[]): readonly string[] {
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
    "16 partitions would lose their quorum",
    "n2 is unreachable",
    "only 1 of 3 layout voters would remain",
  ]);
  assert.deepEqual(reasons({}, {}, { hasVote: false }), ["only 1 of 3 layout voters would remain"]);
  assert.deepEqual(reasons({ quorum: 3 }, {}, {}), ["16 partitions would lose their quorum"]);
});

test("safe to stop: protects the last copy, hints in memory and the source of a refill", () => {
  assert.equal(reasons({})[0], "n0 has the only usable copy of 16 partitions");
  assert.match(reasons({ hints: 5 }, {}, {}).join(), /5 undelivered hints/);
  assert.deepEqual(reasons({ hints: 5, storage: {} }, {}, {}), []);
  const refilling = { notReady: ["refilling"], refill: { remaining: 1 } };
  assert.deepEqual(reasons({}, {}, {}, {}, refilling), ["n4 is not ready (refilling)"]);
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
    "16 partitions would lose their quorum",
    "e0 is unreachable",
  ]);
});
