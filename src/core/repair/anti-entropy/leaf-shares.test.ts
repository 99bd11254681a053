import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../model/keys/key.ts";
import { keyHash, leafOf } from "../../storage/merkle-tree.ts";
import { LeafListing } from "./leaf-listing.ts";
import { SHARES_PER_LEAF } from "./messages.ts";

test("keys that were constructed to have the same key hash fall into different shares", () => {
  // The second block of each key cancels the state of the hash after the first block.
  const one = "users/0000000001\x1e\x35\x3f\x8d\x2b\x9b\x64\x4d\x9e\xb9\x0e\x58\xa9\x02\x61\xc9";
  const other = "users/0000000002\x30\x95\xc5\x0c\xa6\xcb\xea\x6f\x75\x1d\x91\x7e\xae\x2e\x4f\xb6";
  const keys = [one as Key, other as Key] as const;
  assert.deepEqual(keyHash(keys[0]), keyHash(keys[1]));
  const rows = { scanLeaves: () => ({ entries: [], next: undefined }) };
  const outcomes = new Set<string>();
  for (let round = 0; round < 64; round++) {
    const listing = new LeafListing(0, [leafOf(keyHash(keys[0]))], round, rows, 1);
    outcomes.add(keys.map((key) => listing.covers(key, SHARES_PER_LEAF / 2)).join());
  }
  assert.equal(outcomes.size, 4);
});
