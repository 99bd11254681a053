import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyQueue } from "./key-queue.ts";

test("key queue: the first caller acquires immediately, and the others follow in order", async () => {
  const queue = new KeyQueue();
  const order: number[] = [];
  assert.equal(queue.acquire("a", undefined, Infinity), undefined);
  const second = queue.acquire("a", undefined, Infinity)!.then(() => order.push(2));
  const third = queue.acquire("a", undefined, Infinity)!.then(() => order.push(3));
  queue.release("a");
  await second;
  assert.deepEqual(order, [2]);
  queue.release("a");
  await third;
  queue.release("a");
  assert.deepEqual(order, [2, 3]);
  assert.equal(queue.size, 0);
});

test("key queue: different keys do not block each other", () => {
  const queue = new KeyQueue();
  assert.equal(queue.acquire("a", undefined, Infinity), undefined);
  assert.equal(queue.acquire("b", undefined, Infinity), undefined);
});

test("key queue: skips waiters that were aborted or timed out", async () => {
  const queue = new KeyQueue();
  const controller = new AbortController();
  assert.equal(queue.acquire("a", undefined, Infinity), undefined);
  const aborted = queue.acquire("a", controller.signal, Infinity)!;
  const late = queue.acquire("a", undefined, performance.now() + 1)!;
  const patient = queue.acquire("a", undefined, performance.now() + 60_000)!;
  controller.abort();
  await assert.rejects(aborted, { code: "ABORTED" });
  await assert.rejects(late, { code: "TIMED_OUT" });
  queue.release("a");
  await patient;
  queue.release("a");
  assert.equal(queue.size, 0);
});
