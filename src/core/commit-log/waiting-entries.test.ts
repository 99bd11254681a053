import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../base/deadlines.ts";
import { nodeId } from "../model/node-id.ts";
import { tailOf } from "./leader.fixture.ts";
import type { LogAccept } from "./messages.ts";
import { WAITING_BYTES_MAX, WaitingEntries } from "./waiting-entries.ts";

/** The first request of each log must wait until `isMerging` is cleared. A slice has two rows. */
class Acceptor {
  isMerging = true;
  readonly handled: LogAccept[] = [];
  readonly deadlines = new DeadlineWheel();
  readonly #waiting = new WaitingEntries(this.deadlines, 2, (_now, { request }) => {
    return !this.isMerging && this.handled.push(request) > 0;
  });

  receive(counter: number, sequence: number, fields: Partial<LogAccept> = {}): LogAccept {
    const tail = { ...tailOf(counter, 0, "x", "y"), sequence };
    const head = { kind: "log-accept", partition: 0, epoch: 1, canUseReserve: false } as const;
    const request = { ...head, ...tail, ...fields };
    this.#waiting.receive(0, { from: nodeId("a"), gcEpoch: 1, request });
    return request;
  }

  /** Returns the ballots and sequences that each of the following turns handles. */
  drain(): readonly string[] {
    this.isMerging = false;
    const turns: string[] = [];
    while (this.deadlines.earliest !== undefined) {
      const before = this.handled.length;
      this.deadlines.advance(0);
      const names = this.handled
        .slice(before)
        .map((each) => `${each.ballot.counter}/${each.sequence}`);
      turns.push(names.join());
    }
    return turns;
  }
}

test("waiting entries: later requests wait in order and without repeats, one slice in each turn", () => {
  const acceptor = new Acceptor();
  for (const sequence of [2, 2, 1, 3, 4]) acceptor.receive(1, sequence);
  acceptor.receive(2, 4);
  acceptor.receive(2, 5);
  acceptor.deadlines.advance(0);
  assert.deepEqual(acceptor.drain(), ["1/2,1/3", "1/4,2/4", "2/5"]);
  acceptor.receive(2, 6);
  assert.deepEqual([acceptor.handled.length, acceptor.drain()], [6, []]);
});

test("waiting entries: the logs take turns", () => {
  const acceptor = new Acceptor();
  for (const sequence of [1, 2, 3]) acceptor.receive(1, sequence);
  acceptor.receive(7, 1, { partition: 1 });
  assert.deepEqual(acceptor.drain(), ["1/1,1/2", "7/1", "1/3"]);
});

test("waiting entries: the requests behind the first one have a limit", () => {
  const acceptor = new Acceptor();
  const replies = new Uint8Array(WAITING_BYTES_MAX / 2);
  const entry = { ...tailOf(1, 0, "x", "y").entry, rows: [], replies };
  for (const sequence of [1, 2, 3, 4, 5]) acceptor.receive(1, sequence, { entry });
  assert.deepEqual(acceptor.drain(), ["1/1,1/2,1/3,1/4"]);
});
