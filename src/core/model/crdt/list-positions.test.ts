import assert from "node:assert/strict";
import { test } from "node:test";
import { claimed, isClaimed, positionBetween } from "./list-positions.ts";

let origin = 0;

function between(before: string | undefined, after: string | undefined): string {
  return positionBetween(before, after, String(origin++));
}

test("list positions: stay unique and ordered after repeated inserts at the same index", () => {
  const ways = [() => 0, () => 1, (length: number) => length - 1, (length: number) => length >> 1];
  for (const operation of ways) {
    // Start with two concurrent inserts into an empty list.
    const positions = [0, 1].map(() => between(undefined, undefined)).sort();
    for (let count = 0; count < 500; count++) {
      const at = operation(positions.length);
      positions.splice(at, 0, between(positions[at - 1], positions[at]));
    }
    assert.deepEqual(positions, [...new Set(positions)].sort());
  }
});

test("list positions: a claim hides an element until its deadline and keeps its order", () => {
  const position = between(undefined, undefined);
  const claim = claimed(position, 5_000);
  assert.deepEqual(
    [isClaimed(position, 0), isClaimed(claim, 4_999), isClaimed(claim, 5_000)],
    [false, true, false],
  );
  assert.ok(between(undefined, position) < claim && claim < between(position, undefined));
});
