import assert from "node:assert/strict";
import { test } from "node:test";
import type { GcResponse } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { GcRound } from "./round.ts";

const [A, B, C] = [nodeId("a"), nodeId("b"), nodeId("c")];
const TOMBSTONES = ["x", "y", "z"].map((key) => ({ key: keyOf("b", key), high: 1, low: 2 }));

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

function response(
  step: GcResponse["step"],
  gcEpoch: number,
  blocked: readonly number[] = [],
): GcResponse {
  return { kind: "gc-response", id: 1, watch: 9, step, gcEpoch, blocked };
}

test("gc round: runs four steps on all members and a fifth on the replicas, and advances two epochs", () => {
  const round = new GcRound(0, 1, LAYOUT, TOMBSTONES);
  const gcEpochs: number[] = [];
  for (const step of [1, 2, 3, 4] as const) {
    const request = round.requestFor(A);
    assert.equal(request.kind, step === 1 ? "gc-watch" : "gc-step");
    if (request.kind === "gc-step") gcEpochs.push(request.gcEpoch);
    assert.deepEqual(round.waiting, [A, B, C]);
    assert.equal(round.onResponse(A, response(step, 4)), false);
    assert.equal(round.onResponse(A, response(step, 4)), false, "once");
    assert.equal(round.onResponse(B, response(step, 6)), false);
    assert.equal(round.onResponse(C, response(step, 5)), true);
  }
  assert.deepEqual(gcEpochs.slice(1), [7, 8], "the epochs follow the highest reported one");
  assert.deepEqual(round.requestFor(A), {
    kind: "gc-collect",
    id: 1,
    epoch: 7,
    tombstones: TOMBSTONES,
  });
  assert.deepEqual(round.waiting, [A, B]);
  assert.ok(!round.isDone);
  round.onResponse(A, response(5, 8));
  round.onResponse(B, response(5, 8));
  assert.ok(round.isDone);
});

test("gc round: a tombstone that any member blocks at any step is kept", () => {
  const round = new GcRound(0, 1, LAYOUT, TOMBSTONES);
  for (const node of [A, B, C]) round.onResponse(node, response(1, 0, node === C ? [0, 9] : []));
  for (const node of [A, B, C]) round.onResponse(node, response(2, 0));
  for (const node of [A, B, C]) round.onResponse(node, response(3, 1));
  for (const node of [A, B, C]) round.onResponse(node, response(4, 2, node === A ? [2] : []));
  assert.deepEqual(round.collectable, [TOMBSTONES[1]]);
});

test("gc round: ends without collecting if all tombstones are blocked", () => {
  const round = new GcRound(0, 1, LAYOUT, TOMBSTONES);
  assert.equal(round.onResponse(B, response(1, 0, [0, 1, 2])), false);
  assert.ok(round.isDone);
  assert.deepEqual(round.collectable, []);
});

test("gc round: ignores a response to another step", () => {
  const round = new GcRound(0, 1, LAYOUT, TOMBSTONES);
  assert.equal(round.onResponse(A, response(4, 9, [1])), false);
  assert.deepEqual(round.waiting, [A, B, C]);
});

test("gc round: ignores a response with another watch ID", () => {
  const round = new GcRound(0, 1, LAYOUT, TOMBSTONES);
  for (const node of [A, B, C]) round.onResponse(node, response(1, 0));
  const request = round.requestFor(B);
  assert.ok(request.kind === "gc-step" && request.watch === 9);
  assert.equal(round.onResponse(B, { ...response(2, 0), watch: 8 }), false);
  assert.deepEqual(round.waiting, [A, B, C]);
});
