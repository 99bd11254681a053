import assert from "node:assert/strict";
import { test } from "node:test";
import { entryOf } from "../model/causality/context.ts";
import { placeOfNode } from "./overlay-id.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { OwnDots } from "./own-dots.ts";

const IDENTITY = { high: 1, low: 2 };
const PLACE = placeOfNode(nodeId("place"));

function dots(epochs: number): OwnDots {
  let last = 0;
  return new OwnDots(IDENTITY, { take: () => (last < epochs ? ++last : undefined) });
}

test("own dots: numbers go on where this process remembers them", () => {
  const own = dots(9);
  const other = placeOfNode(nodeId("other"));
  assert.deepEqual(own.next(PLACE, []), { epoch: 1, n: 1 });
  assert.deepEqual(own.next(PLACE, []), { epoch: 1, n: 2 });
  assert.deepEqual(own.next(other, []), { epoch: 2, n: 1 });
  const seen = [entryOf({ ...IDENTITY, epoch: 1 }, 2)];
  assert.deepEqual(own.next(PLACE, seen), { epoch: 1, n: 3 });
});

test("own dots: where a record knows more, a new epoch begins", () => {
  const own = dots(9);
  own.next(PLACE, []);
  const ahead = [entryOf({ ...IDENTITY, epoch: 1 }, 7)];
  assert.deepEqual(own.next(PLACE, ahead), { epoch: 2, n: 1 });
});

test("own dots: what is forgotten is never numbered again, and the end of epochs is said", () => {
  const own = dots(5_001);
  const first = own.next(PLACE, []);
  for (let i = 1; i < 5_000; i++) own.next(placeOfNode(nodeId(`n${i}`)), []);
  assert.notDeepEqual(own.next(PLACE, []), { ...first, n: 2 });
  assert.equal(own.next(placeOfNode(nodeId("last")), []), undefined);
});
