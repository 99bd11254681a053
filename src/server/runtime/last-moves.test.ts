import assert from "node:assert/strict";
import { test } from "node:test";
import { LastMoves } from "./last-moves.ts";

function filled(bytes: number, elapsedMs: number): Parameters<LastMoves["onFact"]>[0] {
  const rest = { partition: 1, from: [], without: [], rows: 1 };
  return { kind: "partition-filled", ...rest, bytes, elapsedMs };
}

test("last moves: time in which several were on their way counts once, and pauses do not", () => {
  const moves = new LastMoves();
  moves.onFact({ kind: "layout-adopted", epoch: 2 }, 10);
  assert.equal(moves.status(), null);
  moves.onFact(filled(100, 50), 100);
  moves.onFact(filled(200, 80), 120);
  moves.onFact(filled(300, 10), 1_000);
  assert.deepEqual(moves.status(), { partitions: 3, bytes: 600, elapsedMs: 90 });
});

test("last moves: those of long ago are forgotten", () => {
  const moves = new LastMoves();
  moves.onFact(filled(1_000_000, 1), 1);
  for (let at = 1; at <= 64; at++) moves.onFact(filled(10, 5), at * 10);
  assert.deepEqual(moves.status(), { partitions: 64, bytes: 640, elapsedMs: 320 });
});
