import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { slowNodeMessage } from "../../protocol/messages.ts";
import { SlowNodes } from "./slow-nodes.ts";

function isSlowAfter(reporters: readonly string[], gapMs: number, isBusy: boolean): boolean {
  const self = nodeId("a");
  const slowNodes = new SlowNodes({
    self,
    effects: { send: () => {} },
    deadlines: new DeadlineWheel(),
    layout: () => ({ nodes: [] }) as unknown as Layout,
    isConnected: () => true,
    nextId: () => 1,
    isBusy: () => isBusy,
    hasCrashed: false,
  });
  let now = 0;
  for (const peer of reporters) slowNodes.receive((now += gapMs), nodeId(peer), slowNodeMessage(0));
  return slowNodes.isSlow(now, self);
}

test("slow nodes: a node needs recent reports of two peers", () => {
  assert.equal(isSlowAfter(["b", "c"], 1_000, false), true);
  assert.equal(isSlowAfter(["b", "b", "b"], 1_000, false), false);
  assert.equal(isSlowAfter(["b", "c"], 5_000, false), false);
});

test("slow nodes: a busy node ignores reports", () => {
  assert.equal(isSlowAfter(["b", "c", "b", "c"], 1_000, true), false);
});
