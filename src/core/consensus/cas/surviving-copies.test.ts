import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import type { ListRegistersResponse } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import { type NodeId, nodeId } from "../../model/ring/node-id.ts";
import { SurvivingCopies } from "./surviving-copies.ts";

const [A, B, C] = ["a", "b", "c"].map(nodeId) as [NodeId, NodeId, NodeId];
const OWNERS = [A, B, C];
const KEY = "locks/door" as Key;

function responses(isIntact: boolean, ...keys: readonly Key[]): ListRegistersResponse {
  const list = { id: 1, page: 0, isLast: true, isUsed: true, isIntact, floor: NO_BALLOT, keys };
  return { kind: "list-registers-response", ...list };
}

const INTACT = responses(true, KEY);
const NOTHING = responses(false);
const SOME = responses(false, KEY);

/** Returns the owners that node a recovers from after a force, given b's listing. */
function survivors(
  b: ListRegistersResponse | undefined,
  downPeers: readonly NodeId[] = [],
): unknown {
  const copies = new SurvivingCopies(A, (peer) => !downPeers.includes(peer));
  copies.force([7]);
  const all = new Map([
    [A, NOTHING],
    [C, INTACT],
  ]);
  if (b !== undefined) all.set(B, b);
  return copies.survivors(7, OWNERS, all);
}

test("surviving copies: waits for any owner that may still have state", () => {
  assert.deepEqual(survivors(NOTHING), new Set([C]));
  assert.equal(survivors(SOME), undefined);
  assert.equal(survivors(undefined), undefined);
  assert.equal(survivors(NOTHING, [B]), undefined, "the owner may return with its lost state");
});

test("surviving copies: waits until an operator forces recovery", () => {
  const copies = new SurvivingCopies(A, () => true);
  const all = new Map([
    [A, NOTHING],
    [B, NOTHING],
    [C, INTACT],
  ]);
  assert.equal(copies.survivors(7, OWNERS, all), undefined);
  const waits = [{ node: B, reason: "no-state", partitions: 1 }];
  assert.deepEqual(copies.report(new Set([7])), { partitions: 1, forced: 0, waits });
  copies.force([7]);
  assert.deepEqual(copies.survivors(7, OWNERS, all), new Set([C]));
  assert.equal(copies.report(new Set([7])).forced, 1);
  copies.clear(7);
  assert.equal(copies.survivors(7, OWNERS, all), undefined, "a new loss needs a new force command");
});

test("surviving copies: local keys block a forced recovery from starting, but not from continuing", () => {
  const copies = new SurvivingCopies(A, () => true);
  const others = [
    [B, NOTHING],
    [C, INTACT],
  ] as const;
  copies.force([7]);
  assert.equal(copies.survivors(7, OWNERS, new Map([[A, SOME], ...others])), undefined);
  assert.ok(copies.survivors(7, OWNERS, new Map([[A, NOTHING], ...others])));
  assert.ok(copies.survivors(7, OWNERS, new Map([[A, SOME], ...others])));
});
