import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../model/keys/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import type { GcResponse, GcStep } from "./messages.ts";
import { GcRound } from "./round.ts";

const [A, B, C] = [nodeId("a"), nodeId("b"), nodeId("c")];
const ROWS = ["x", "y", "z"].map((key) => ({ key: keyOf("b", key), high: 1, low: 2 }));

/** A and B own all partitions. */
const LAYOUT = new Layout({
  epoch: 7,
  clusterId: "c",
  strategy: "by-hand",
  replicas: 2,
  partitionCount: 16,
  nodes: [A, B, C].map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
  ownerIndexes: Uint16Array.from(Array.from({ length: 16 }, () => [0, 1]).flat()),
});

function response(step: GcStep, blocked: readonly number[] = []): GcResponse {
  return { kind: "gc-response", id: 1, watch: 9, step, blocked };
}

test("gc round: each step needs one response from every member, including non-replicas", () => {
  const round = new GcRound(0, 1, LAYOUT, "tombstone", ROWS);
  for (const step of ["watch", "confirm", "collect"] as const) {
    if (step !== "watch") round.startStep(step);
    assert.equal(round.requestFor(A).kind, `gc-${step}`);
    const results = [A, A, B, C].map((node) => round.onResponse(node, response(step)));
    assert.deepEqual(results, [false, false, false, true]);
  }
});

test("gc round: a row that any member blocks at any step is kept", () => {
  const round = new GcRound(0, 1, LAYOUT, "tombstone", ROWS);
  for (const node of [A, B, C]) round.onResponse(node, response("watch", node === C ? [0, 9] : []));
  assert.ok(round.needsEpochs);
  round.startStep("confirm");
  for (const node of [A, B, C]) round.onResponse(node, response("confirm", node === A ? [2] : []));
  assert.deepEqual(round.collectable, []);
  round.startStep("collect");
  assert.deepEqual(round.collectable, [ROWS[1]]);
});

test("gc round: needs no epochs for expired values, or if all rows are blocked", () => {
  assert.ok(!new GcRound(0, 1, LAYOUT, "expired", ROWS).needsEpochs);
  const round = new GcRound(0, 1, LAYOUT, "prunable", ROWS);
  assert.ok(round.needsEpochs);
  round.onResponse(B, response("watch", [0, 1, 2]));
  assert.ok(!round.needsEpochs);
});

test("gc round: ignores a response to another step, or with another watch ID", () => {
  const round = new GcRound(0, 1, LAYOUT, "tombstone", ROWS);
  round.onResponse(A, response("confirm", [1]));
  assert.deepEqual(round.waiting, [A, B, C]);
  for (const node of [A, B, C]) round.onResponse(node, response("watch"));
  round.startStep("confirm");
  assert.deepEqual(round.requestFor(B), { kind: "gc-confirm", id: 1, watch: 9 });
  assert.ok(!round.onResponse(B, { ...response("confirm"), watch: 8 }));
  assert.deepEqual(round.waiting, [A, B, C]);
});

test("gc round: a repeated response neither completes a step again nor replaces a watch ID", () => {
  const round = new GcRound(0, 1, LAYOUT, "tombstone", ROWS);
  for (const node of [A, B, C]) round.onResponse(node, response("watch"));
  assert.ok(!round.onResponse(B, { ...response("watch"), watch: 8 }));
  round.startStep("confirm");
  assert.deepEqual(round.requestFor(B), { kind: "gc-confirm", id: 1, watch: 9 });
});

test("gc round: a row that is not blocked is never collected without a confirmation", () => {
  const round = new GcRound(0, 1, LAYOUT, "tombstone", ROWS);
  for (const node of [A, B, C]) round.onResponse(node, response("watch", [0, 1, 3]));
  assert.ok(round.needsEpochs);
  assert.throws(() => round.startStep("collect"), /without a confirmation/);
});
