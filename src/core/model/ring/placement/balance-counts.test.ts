import assert from "node:assert/strict";
import { test } from "node:test";
import { balanceCounts, type PartitionMover } from "./balance-counts.ts";

/** A mover with one owner per partition and a list of allowed owners for each. */
class FakeMover implements PartitionMover {
  readonly counts: Uint32Array;
  readonly moves: string[] = [];
  readonly #ownerOf: number[];
  readonly #allowed: readonly (readonly number[])[];

  constructor(
    nodeCount: number,
    ownerOf: readonly number[],
    allowed: readonly (readonly number[])[],
  ) {
    this.counts = new Uint32Array(nodeCount);
    this.#ownerOf = [...ownerOf];
    this.#allowed = allowed;
    for (const owner of ownerOf) this.counts[owner]! += 1;
  }

  find(from: number, to: number): number {
    return this.#ownerOf.findIndex(
      (owner, partition) => owner === from && this.#allowed[partition]!.includes(to),
    );
  }

  move(partition: number, from: number, to: number): void {
    assert.equal(this.#ownerOf[partition], from);
    this.#ownerOf[partition] = to;
    this.counts[from]! -= 1;
    this.counts[to]! += 1;
    this.moves.push(`${partition}:${from}->${to}`);
  }
}

const exactly = (...counts: number[]): { low: Uint32Array; high: Uint32Array } => ({
  low: Uint32Array.from(counts),
  high: Uint32Array.from(counts),
});

test("balanceCounts: moves partitions directly where possible", () => {
  const fakeMover = new FakeMover(2, [0, 0, 0, 0], [[0], [0, 1], [0, 1], [0]]);
  balanceCounts(fakeMover, exactly(2, 2));
  assert.deepEqual([...fakeMover.counts], [2, 2]);
  assert.deepEqual(fakeMover.moves, ["1:0->1", "2:0->1"]);
});

test("balanceCounts: uses the shortest chain when no direct move exists", () => {
  const allowed = [[0, 2], [0], [2, 3], [1, 3], [2, 1]];
  const fakeMover = new FakeMover(4, [0, 0, 2, 1, 2], allowed);
  balanceCounts(fakeMover, exactly(1, 1, 2, 1));
  assert.deepEqual([...fakeMover.counts], [1, 1, 2, 1]);
  assert.deepEqual(fakeMover.moves, ["2:2->3", "0:0->2"]);
});

test("balanceCounts: moves nothing within bounds, and fills a deficit even without a surplus", () => {
  const everywhere = Array.from({ length: 5 }, () => [0, 1, 2]);
  const balanced = new FakeMover(3, [0, 0, 1, 1, 2], everywhere);
  balanceCounts(balanced, { low: Uint32Array.of(1, 1, 1), high: Uint32Array.of(2, 2, 2) });
  assert.deepEqual(balanced.moves, []);
  const underloaded = new FakeMover(3, [0, 0, 1, 1, 1], everywhere);
  balanceCounts(underloaded, { low: Uint32Array.of(1, 1, 1), high: Uint32Array.of(3, 3, 3) });
  assert.equal(underloaded.moves.length, 1);
  assert.equal(underloaded.counts[2], 1);
});

test("balanceCounts: terminates when the bounds cannot be met", () => {
  const fakeMover = new FakeMover(2, [0, 0], [[0], [0]]);
  balanceCounts(fakeMover, exactly(1, 1));
  assert.deepEqual(fakeMover.moves, []);
});
