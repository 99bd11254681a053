import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import type { RegistersTold } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import { type NodeId, nodeId } from "../../model/ring/node-id.ts";
import { Remains } from "./remains.ts";

const [A, B, C] = ["a", "b", "c"].map(nodeId) as [NodeId, NodeId, NodeId];
const OWNERS = [A, B, C];
const KEY = "locks/door" as Key;

function told(isWhole: boolean, ...keys: readonly Key[]): RegistersTold {
  const list = { id: 1, page: 0, isLast: true, isUsed: true, isWhole, floor: NO_BALLOT, keys };
  return { kind: "registers-told", ...list };
}

const WHOLE = told(true, KEY);
const NOTHING = told(false);
const SOME = told(false, KEY);

/** Those that a learns from, when these have told this and all of it was given up. */
function keepers(b: RegistersTold | undefined, away: readonly NodeId[] = []): unknown {
  const remains = new Remains(A, (peer) => !away.includes(peer));
  remains.giveUp([7]);
  const all = new Map([
    [A, NOTHING],
    [C, WHOLE],
  ]);
  if (b !== undefined) all.set(B, b);
  return remains.keepers(7, OWNERS, all);
}

test("remains: nothing is given up that an owner may still have", () => {
  assert.deepEqual(keepers(NOTHING), new Set([C]));
  assert.equal(keepers(SOME), undefined);
  assert.equal(keepers(undefined), undefined);
  assert.equal(keepers(NOTHING, [B]), undefined, "it may come back with what it had lost");
});

test("remains: without the word of an operator everything is waited for", () => {
  const remains = new Remains(A, () => true);
  const all = new Map([
    [A, NOTHING],
    [B, NOTHING],
    [C, WHOLE],
  ]);
  assert.equal(remains.keepers(7, OWNERS, all), undefined);
  const waits = [{ node: B, reason: "none", partitions: 1 }];
  assert.deepEqual(remains.report(new Set([7])), { partitions: 1, givenUp: 0, waits });
  remains.giveUp([7]);
  assert.deepEqual(remains.keepers(7, OWNERS, all), new Set([C]));
  assert.equal(remains.report(new Set([7])).givenUp, 1);
  remains.forget(7);
  assert.equal(remains.keepers(7, OWNERS, all), undefined, "another loss is another word");
});

test("remains: who has begun goes on, and who had a part before does not begin", () => {
  const remains = new Remains(A, () => true);
  const others = [
    [B, NOTHING],
    [C, WHOLE],
  ] as const;
  remains.giveUp([7]);
  assert.equal(remains.keepers(7, OWNERS, new Map([[A, SOME], ...others])), undefined);
  assert.ok(remains.keepers(7, OWNERS, new Map([[A, NOTHING], ...others])));
  assert.ok(remains.keepers(7, OWNERS, new Map([[A, SOME], ...others])));
});
