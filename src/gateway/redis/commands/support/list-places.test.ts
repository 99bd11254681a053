import assert from "node:assert/strict";
import { test } from "node:test";
import { claimed, isClaimed, placeBetween } from "./list-places.ts";

test("list places: there is room wherever one is put, also again and again at one place", () => {
  const ways = [() => 0, () => 1, (length: number) => length - 1, (length: number) => length >> 1];
  for (const way of ways) {
    // Two who did not know of each other.
    const places = [0, 1].map(() => placeBetween(undefined, undefined)).sort();
    for (let count = 0; count < 500; count++) {
      const at = way(places.length);
      places.splice(at, 0, placeBetween(places[at - 1], places[at]));
    }
    assert.deepEqual(places, [...new Set(places)].sort());
  }
});

test("list places: a claim hides an element for a while, and leaves it where it was", () => {
  const place = placeBetween(undefined, undefined);
  const claim = claimed(place, 5_000);
  assert.deepEqual(
    [isClaimed(place, 0), isClaimed(claim, 4_999), isClaimed(claim, 5_000)],
    [false, true, false],
  );
  assert.ok(placeBetween(undefined, place) < claim && claim < placeBetween(place, undefined));
});
