import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../../model/node-id.ts";
import { GcEpochBarrier } from "./epoch-barrier.ts";
import { GcEpochs } from "./gc-epochs.ts";

const MEMBERS = [nodeId("a"), nodeId("b")];

class Fixture {
  readonly gcEpochs = new GcEpochs({ get: () => undefined });
  #id = 0;
  readonly barrier = new GcEpochBarrier<string>({
    gcEpochs: this.gcEpochs,
    resendMs: 100,
    nextId: () => ++this.#id,
    members: () => MEMBERS,
    advanceGcEpoch: (now, gcEpoch) => void this.gcEpochs.advanceTo(now, gcEpoch),
    send: () => {},
  });

  /** Runs a poll in which the members report these epochs, and returns the released items. */
  poll(epochs: readonly number[], remainingMs = 0, idOffset = 0): string[] {
    this.barrier.advance(0);
    return epochs.flatMap((gcEpoch, at) => {
      this.gcEpochs.advanceTo(0, gcEpoch);
      const id = this.#id + idOffset;
      const response = { kind: "gc-epoch-response", id, gcEpoch, remainingMs } as const;
      return this.barrier.onResponse(0, MEMBERS[at]!, response);
    });
  }
}

test("gc barrier: releases items once all members are two past the highest reported epoch", () => {
  for (const isReversed of [false, true]) {
    const fixture = new Fixture();
    const poll = (...epochs: number[]) => fixture.poll(isReversed ? epochs.toReversed() : epochs);
    fixture.barrier.add(0, "x");
    fixture.barrier.add(0, "y");
    assert.deepEqual(poll(4, 6), []);
    assert.equal(fixture.gcEpochs.current, 6, "a member is behind");
    assert.deepEqual([...poll(6, 6), ...poll(7, 7), ...poll(8, 7)], []);
    assert.deepEqual(poll(8, 8), ["x", "y"]);
    assert.deepEqual([fixture.gcEpochs.current, fixture.barrier.nextDeadline], [8, Infinity]);
  }
});

test("gc barrier: an item uses neither a running poll nor a response to an earlier one", () => {
  const fixture = new Fixture();
  fixture.barrier.add(0, "early");
  fixture.barrier.advance(0);
  fixture.barrier.add(0, "late");
  fixture.poll([0, 0]);
  fixture.poll([0, 0], 0, -1);
  fixture.poll([1, 1]);
  assert.deepEqual(fixture.poll([2, 2]), ["early"]);
  assert.deepEqual(fixture.poll([3, 3]), ["late"]);
});

test("gc barrier: an epoch lasts its minimum duration on every member", () => {
  const fixture = new Fixture();
  fixture.barrier.add(0, "x");
  fixture.poll([3, 3], 700);
  assert.deepEqual([fixture.gcEpochs.current, fixture.barrier.nextDeadline], [3, 700]);
});
