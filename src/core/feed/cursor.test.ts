import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../model/node-id.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { decodePosition, encodePosition, type FeedPosition } from "./cursor.ts";

const NOW = 1.8e15;
const DAY = 86_400e6;

function positionOf(partitions: number, spacing: number): FeedPosition {
  const sequences = new Map(
    Array.from({ length: partitions }, (_, at) => [at, NOW - at * spacing]),
  );
  const members = new Map([[nodeId("n1"), NOW]]);
  return {
    journal: "b",
    time: NOW,
    isLinearizable: true,
    startedAt: NOW - DAY,
    sequences,
    members,
  };
}

test("cursor: it keeps the sequences of all partitions, however old they are", () => {
  for (const spacing of [0, 1_000, DAY]) {
    const position = positionOf(PARTITION_COUNT_MAX, spacing);
    assert.deepEqual(decodePosition(encodePosition(position)), position);
  }
});

test("cursor: it is small enough for the HTTP gateway, even with sequences of many years", () => {
  assert.ok(encodePosition(positionOf(256, 1e6)).length < 1_200);
  const { length } = encodePosition(positionOf(4_096, DAY));
  assert.ok((4 * length) / 3 < 48 * 1024);
});
