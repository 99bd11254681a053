import assert from "node:assert/strict";
import { test } from "node:test";
import type { TransferPageRequest } from "./messages.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { PageQueue } from "./page-queue.ts";
import { PAGE_ROWS } from "./transfer-sender.ts";

const A = nodeId("a");
const B = nodeId("b");

function request(id: number): TransferPageRequest {
  return { kind: "rows-request", id, partition: 3, epoch: 1, isDamaged: false, cursor: "" };
}

test("page queue: sends one page at a time, when the scheduler allows it", () => {
  let pauseMs = 2;
  const job = { readyAt: 0 };
  const sent: string[] = [];
  const handle = (now: number, to: string, { id }: TransferPageRequest): number => {
    sent.push(`${to}${id}`);
    job.readyAt = now + pauseMs;
    return 1;
  };
  const queue = new PageQueue({ job, handle });
  queue.enqueue(100, A, request(1));
  queue.enqueue(100, A, request(2));
  queue.enqueue(100, B, request(1));
  assert.deepEqual(sent, ["a1"]);
  assert.equal(queue.nextDeadline, 102);
  pauseMs = 16;
  queue.advance(102);
  assert.deepEqual(sent, ["a1", "a2"]);
  assert.equal(queue.nextDeadline, 118);
  // The receiver times out and repeats its request.
  queue.enqueue(110, B, request(1));
  queue.advance(118);
  assert.deepEqual(sent, ["a1", "a2", "b1"]);
  assert.equal(queue.nextDeadline, Number.POSITIVE_INFINITY);
});

test("page queue: after a full page, handles one page per call of advance", () => {
  const handled: number[] = [];
  const handle = (_now: number, _from: string, { id }: TransferPageRequest): number => {
    handled.push(id);
    return id <= 2 ? PAGE_ROWS / 2 : PAGE_ROWS;
  };
  const queue = new PageQueue({ job: { readyAt: 0 }, handle });
  for (const id of [1, 2, 3, 4]) queue.enqueue(100, A, request(id));
  assert.deepEqual(handled, [1, 2]);
  assert.ok(queue.nextDeadline <= 100);
  queue.advance(100);
  queue.enqueue(100, A, request(5));
  assert.deepEqual(handled, [1, 2, 3]);
  queue.advance(100);
  queue.advance(100);
  assert.deepEqual(handled, [1, 2, 3, 4, 5]);
  assert.equal(queue.nextDeadline, Number.POSITIVE_INFINITY);
});

test("page queue: copies only the messages that have to wait", () => {
  const frame = Uint8Array.of(1);
  const handled: (readonly [byte: number, isView: boolean])[] = [];
  const queue = new PageQueue<{ readonly id: number; readonly bytes: Uint8Array }>({
    job: { readyAt: 0 },
    handle: (_now, _from, { bytes }) => {
      handled.push([bytes[0]!, bytes === frame]);
      return PAGE_ROWS;
    },
    copy: ({ id, bytes }) => ({ id, bytes: bytes.slice() }),
  });
  queue.enqueue(100, A, { id: 1, bytes: frame });
  queue.enqueue(100, A, { id: 2, bytes: frame.fill(2) });
  frame.fill(3);
  queue.advance(100);
  assert.deepEqual(handled, [
    [1, true],
    [2, false],
  ]);
});
