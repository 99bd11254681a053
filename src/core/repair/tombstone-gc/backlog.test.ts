import assert from "node:assert/strict";
import { test } from "node:test";
import { GcBacklog } from "./backlog.ts";

/** A test row is empty for a tombstone, or holds the minutes until its value expires. */
const TOMBSTONE = new Uint8Array(0);
const expiring = (minutes: number): Uint8Array => Uint8Array.of(minutes);

/** Returns a backlog with a lag of one minute, whose level rises by 1 for each round. */
function lagging(): GcBacklog {
  const backlog = new GcBacklog(
    {
      collectableInMs: ([minutes = 0]) => minutes * 60_000,
      kindOf: ([minutes]) => (minutes === undefined ? "tombstone" : "expired"),
    },
    0.5,
  );
  backlog.onLag(60_000);
  return backlog;
}

test("GC backlog: a key counts once however often it is written, until it is collected", () => {
  const backlog = lagging();
  const rows = [expiring(1), expiring(1), expiring(0), TOMBSTONE, TOMBSTONE, undefined];
  const levels = rows.map((row, index) => {
    backlog.onRow(rows[index - 1], row);
    return backlog.level;
  });
  assert.deepEqual(levels, [2.5, 2.5, 2.5, 1.5, 1.5, 0.5]);
});

test("GC backlog: a distant expiry counts only once the lag has been as long as its TTL", () => {
  const backlog = lagging();
  backlog.onRow(undefined, expiring(5));
  assert.equal(backlog.level, 0.5);
  for (const lagMs of [300_000, 1_000]) backlog.onLag(lagMs);
  backlog.onRow(undefined, expiring(5));
  assert.equal(backlog.level, 2.5);
  for (const lagMs of [0, 60_000]) backlog.onLag(lagMs);
  backlog.onRow(undefined, expiring(5));
  assert.equal(backlog.level, 0.5);
});
