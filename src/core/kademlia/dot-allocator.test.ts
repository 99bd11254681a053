import assert from "node:assert/strict";
import { test } from "node:test";
import { createEntry } from "../model/causality/context.ts";
import { overlayIdOfNode } from "./overlay-id.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { DotAllocator } from "./dot-allocator.ts";

const IDENTITY = { high: 1, low: 2 };
const KEY_ID = overlayIdOfNode(nodeId("place"));

function dots(epochs: number): DotAllocator {
  let last = 0;
  return new DotAllocator(IDENTITY, { take: () => (last < epochs ? ++last : undefined) });
}

test("dot allocator: continues the counter of a cached key", () => {
  const own = dots(9);
  const other = overlayIdOfNode(nodeId("other"));
  assert.deepEqual(own.next(KEY_ID, []), { epoch: 1, n: 1 });
  assert.deepEqual(own.next(KEY_ID, []), { epoch: 1, n: 2 });
  assert.deepEqual(own.next(other, []), { epoch: 2, n: 1 });
  const seen = [createEntry({ ...IDENTITY, epoch: 1 }, 2)];
  assert.deepEqual(own.next(KEY_ID, seen), { epoch: 1, n: 3 });
});

test("dot allocator: starts a new epoch when the record has a later dot", () => {
  const own = dots(9);
  own.next(KEY_ID, []);
  const ahead = [createEntry({ ...IDENTITY, epoch: 1 }, 7)];
  assert.deepEqual(own.next(KEY_ID, ahead), { epoch: 2, n: 1 });
});

test("dot allocator: never continues an evicted counter, and reports exhausted epochs", () => {
  const own = dots(5_001);
  const first = own.next(KEY_ID, []);
  for (let i = 1; i < 5_000; i++) own.next(overlayIdOfNode(nodeId(`n${i}`)), []);
  assert.notDeepEqual(own.next(KEY_ID, []), { ...first, n: 2 });
  assert.equal(own.next(overlayIdOfNode(nodeId("last")), []), undefined);
});
