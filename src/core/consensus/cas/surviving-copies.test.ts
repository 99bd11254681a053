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

/** Those that a learns from, when these have told this and all of it was given up. */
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

test("remains: nothing is given up that an owner may still have", () => {
  assert.deepEqual(survivors(NOTHING), new Set([C]));
  assert.equal(survivors(SOME), undefined);
  assert.equal(survivors(undefined), undefined);
  assert.equal(survivors(NOTHING, [B]), undefined, "it may come back with what it had lost");
});

test("remains: without the word of an operator everything is waited for", () => {
  const copies = new SurvivingCopies(A, () => true);
  const all = new Map([
    [A, NOTHING],
    [B, NOTHING],
    [C, INTACT],
  ]);
  assert.equal(copies.survivors(7, OWNERS, all), undefined);
  const waits = [{ node: B, reason: "none", partitions: 1 }];
  assert.deepEqual(copies.report(new Set([7])), { partitions: 1, forced: 0, waits });
  copies.force([7]);
  assert.deepEqual(copies.survivors(7, OWNERS, all), new Set([C]));
  assert.equal(copies.report(new Set([7])).forced, 1);
  copies.clear(7);
  assert.equal(copies.survivors(7, OWNERS, all), undefined, "another loss is another word");
});

test("remains: who has begun goes on, and who had a part before does not begin", () => {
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
