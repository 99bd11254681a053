import assert from "node:assert/strict";
import { test } from "node:test";
import { backupAgeMs, combineJournals } from "./journal-totals.ts";

test("journal totals: sizes are added, and a consumer has its smallest lag", () => {
  const combined = combineJournals([
    { name: "orders", bytes: 1, consumers: [{ name: "backup", lagMs: 7 }] },
    { name: "*", bytes: 2, consumers: [{ name: "backup", lagMs: 90_000 }] },
    { name: "*", bytes: 3, consumers: [{ name: "backup", lagMs: 1_500 }] },
    { name: "*", bytes: 4, consumers: [] },
  ]);
  assert.deepEqual(combined[0], {
    name: "*",
    bytes: 9,
    consumers: [{ name: "backup", lagMs: 1_500 }],
  });
  assert.deepEqual([combined, combined.slice(1), []].map(backupAgeMs), [1_500, 7, null]);
});
