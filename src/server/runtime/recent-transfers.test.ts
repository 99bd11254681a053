import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentTransfers } from "./recent-transfers.ts";

function received(bytes: number, elapsedMs: number): Parameters<RecentTransfers["onEvent"]>[0] {
  const rest = { partition: 1, from: [], without: [], rows: 1 };
  return { kind: "partition-received", ...rest, bytes, elapsedMs };
}

test("recent transfers: counts overlapping time once and excludes gaps", () => {
  const transfers = new RecentTransfers();
  transfers.onEvent({ kind: "layout-adopted", epoch: 2 }, 10);
  assert.equal(transfers.status(), null);
  transfers.onEvent(received(100, 50), 100);
  transfers.onEvent(received(200, 80), 120);
  transfers.onEvent(received(300, 10), 1_000);
  assert.deepEqual(transfers.status(), { partitions: 3, bytes: 600, elapsedMs: 90 });
});

test("recent transfers: keeps only the last 64 transfers", () => {
  const transfers = new RecentTransfers();
  transfers.onEvent(received(1_000_000, 1), 1);
  for (let at = 1; at <= 64; at++) transfers.onEvent(received(10, 5), at * 10);
  assert.deepEqual(transfers.status(), { partitions: 64, bytes: 640, elapsedMs: 320 });
});
