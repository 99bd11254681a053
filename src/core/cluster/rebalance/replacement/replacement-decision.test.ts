import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import { withMaintenance, withPause } from "../../../model/ring/changes/change-steps.ts";
import { createStrategy } from "../../../model/ring/placement/create-strategy.ts";
import { stepTowards, targetLayoutOf } from "../../../model/ring/placement/desired-layout.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import { nodeId, nodeOf } from "../../../model/node-id.ts";
import type { NodeSpec } from "../../../model/ring/node-layout.ts";
import { planLayout } from "../../../model/ring/placement/placement.ts";
import { readLayout, writeLayout } from "../../../protocol/layout-codec.ts";
import type { SurveyReport } from "../messages.ts";
import { decideReplacement, type ReplacementDecision } from "./replacement-decision.ts";

const AFTER_MS = 900_000;
const N0 = nodeId("n0");

function spec(name: string, place: Partial<NodeSpec> = {}): NodeSpec {
  return { id: nodeId(name), address: `${name}:1`, weight: 1, zone: "", ...place };
}

function cluster(count: number, place?: (index: number) => Partial<NodeSpec>): Layout {
  const nodes = Array.from({ length: count }, (_, index) => spec(`n${index}`, place?.(index)));
  const header = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 64, nodes };
  return planLayout(createStrategy("balanced"), header) as Layout;
}

const inThreeZones = (index: number): Partial<NodeSpec> => ({ zone: `z${index % 3}` });

/** Decides about the first of the silent nodes. `changes` has the unusual reports, by member. */
function decide(
  layout: Layout,
  names = "n0",
  changes: Record<string, Partial<SurveyReport>> = {},
  ...standbys: readonly NodeSpec[]
): ReplacementDecision {
  const dead = names.split(" ").map(nodeId);
  const usual: SurveyReport = {
    kind: "survey-report",
    id: 1,
    freeBytes: 1e6,
    silent: dead.map((node) => ({ node, ms: AFTER_MS })),
    skipped: [],
    intact: Array.from({ length: 64 }, (_, partition) => ({ partition, bytes: 100 })),
  };
  const live = layout.nodes.filter(({ id }) => !dead.includes(nodeOf(id)));
  return decideReplacement(layout, dead[0]!, {
    afterMs: AFTER_MS,
    silentMs: new Map(dead.map((id) => [id, AFTER_MS])),
    reports: new Map(live.map(({ id }) => [id, { ...usual, ...changes[id] }])),
    standbys: standbys.map((node) => ({ node, freeBytes: 1e6 })),
  });
}

function nextOf(decision: ReplacementDecision): Layout {
  assert.ok(decision.kind === "replace", decision.kind);
  return decision.next;
}

test("replacement: the layout records a replaced node until it is in the target again", () => {
  const before = cluster(4, () => ({ processes: 2 }));
  const next = withMaintenance(nextOf(decide(before)), true);
  assert.deepEqual([next.change!.leaving, next.change!.lost], [["n0", "n0~p1"], []]);
  const writer = new ByteWriter();
  writeLayout(writer, next);
  const read = readLayout(new ByteReader(writer.finish()))!;
  assert.deepEqual([read.replacement.replaced[0]!.id, read.replacement.isSuspended], [N0, true]);
  assert.equal(read.fingerprint(), next.fingerprint());
  const kept = stepTowards(next, targetLayoutOf(before), []) as Layout;
  assert.deepEqual(kept.replacement, { isSuspended: true, replaced: [] });
});

test("replacement: a majority must have missed the node for the whole time", () => {
  const restarted = { silent: [{ node: N0, ms: 1_000 }] };
  assert.equal(decide(cluster(5), "n0", { n1: restarted }).kind, "replace");
  const wait = decide(cluster(5), "n0", { n1: restarted, n2: restarted });
  assert.deepEqual(wait, { kind: "countdown", leftMs: AFTER_MS - 1_000, standby: undefined });
  assert.equal(decide(cluster(5), "n0", { n4: { silent: [] } }).kind, "reachable");
});

test("replacement: it keeps the number of replicas and their zones, if need be with a standby", () => {
  assert.equal(decide(cluster(3)).kind, "too-few-nodes");
  assert.deepEqual(nextOf(decide(cluster(3), "n0", {}, spec("s"))).change!.joining, ["s"]);
  const [far, near] = [spec("far", { zone: "z0" }), spec("near", { zone: "z2" })];
  assert.equal(decide(cluster(5, inThreeZones), "n2", {}, far).kind, "zones");
  assert.equal(decide(cluster(6, inThreeZones), "n2 n5").kind, "zones");
  const { change } = nextOf(decide(cluster(6, inThreeZones), "n2", {}, far, near));
  assert.deepEqual(change!.joining, ["near"]);
});

test("replacement: it waits while the node may have the last copy of a write", () => {
  assert.equal(decide(cluster(6), "n0 n5").kind, "no-quorum");
  assert.equal(decide(cluster(5), "n0", { n1: { intact: [] } }).kind, "no-quorum");
  assert.equal(decide(cluster(5), "n0", { n1: { skipped: [N0] } }).kind, "only-copy");
});

test("replacement: a second node is replaced during the change, unless that is paused", () => {
  const first = nextOf(decide(cluster(9, inThreeZones), "n0 n6"));
  assert.deepEqual(nextOf(decide(first, "n6 n0")).change!.leaving, ["n0", "n6"]);
  assert.equal(decide(withPause(first, true), "n6 n0").kind, "paused");
});

test("replacement: each region keeps its own quorums and its own standbys", () => {
  const layout = cluster(7, (index) => ({ region: index < 4 ? "eu" : "us" }));
  assert.equal(decide(layout).kind, "replace");
  assert.equal(decide(layout, "n0", { n1: { intact: [] } }).kind, "no-quorum");
  assert.equal(decide(layout, "n6", {}, spec("s", { region: "eu" })).kind, "too-few-nodes");
  assert.equal(decide(layout, "n4 n5 n6").kind, "outage");
});

test("replacement: it waits in an outage, during maintenance, and for space", () => {
  assert.equal(decide(cluster(9), "n5 n6 n7 n8").kind, "outage");
  assert.equal(decide(withMaintenance(cluster(4), true)).kind, "suspended");
  const wait = decide(cluster(4), "n0", { n2: { freeBytes: 2_000 } });
  assert.deepEqual(wait, { kind: "no-space", nodes: ["n2"] });
});
