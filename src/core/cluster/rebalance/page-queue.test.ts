import assert from "node:assert/strict";
import { test } from "node:test";
import type { RowsAsk } from "./messages.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { PageQueue } from "./page-queue.ts";

const A = nodeId("a");
const B = nodeId("b");

function ask(id: number, page = 0): RowsAsk {
  return { kind: "rows-ask", id, partition: 3, epoch: 1, page };
}

test("page queue: a page at a time, and longer rests when there is less time", () => {
  let share = 1;
  const given: string[] = [];
  const give = (to: string, { id, page }: RowsAsk): number => {
    given.push(`${to}${id}/${page}`);
    return 1;
  };
  const queue = new PageQueue({ pauseMs: 2, share: () => share, give });
  queue.ask(100, A, ask(1));
  queue.ask(100, A, ask(2));
  queue.ask(100, B, ask(1));
  assert.deepEqual(given, ["a1/0"]);
  assert.equal(queue.nextDeadline, 102);
  share = 1 / 8;
  queue.advance(102);
  assert.deepEqual(given, ["a1/0", "a2/0"]);
  assert.equal(queue.nextDeadline, 118);
  // It has lost patience, and asks again.
  queue.ask(110, B, ask(1));
  queue.advance(118);
  assert.deepEqual(given, ["a1/0", "a2/0", "b1/0"]);
  assert.equal(queue.nextDeadline, Number.POSITIVE_INFINITY);
});
