import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../model/ring/node-id.ts";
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

test("cursor: it keeps the sequences of 512 partitions, however old they are", () => {
  for (const spacing of [0, 1_000, 30 * DAY]) {
    const position = positionOf(512, spacing);
    assert.deepEqual(decodePosition(encodePosition(position)), position);
  }
});

test("cursor: it keeps the latest sequences that fit into an HTTP header", () => {
  assert.ok(encodePosition(positionOf(256, 1e6)).length < 1_200);
  const bytes = encodePosition(positionOf(16_384, 1_000));
  assert.ok(bytes.length < 4_700);
  const { sequences } = decodePosition(bytes)!;
  assert.deepEqual(sequences, positionOf(Math.max(1_024, sequences.size), 1_000).sequences);
});
