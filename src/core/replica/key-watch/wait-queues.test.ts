import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../model/keys/key.ts";
import { type Waiter, WaitQueues } from "./wait-queues.ts";

test("wait queues: a consumer that fails passes its turn, and waits for the recheck", () => {
  const key = "list" as Key;
  const log: string[] = [];
  const queues = new WaitQueues((_, action) => log.push(action));
  const change = (isRecheck: boolean): void => {
    queues.onChanged({ kind: "watched-key-changed", key, isRecheck });
  };
  const [first, second] = ["first", "second"].map((name) => {
    const waiter: Waiter = { keys: [key], consumes: true, attempt: () => log.push(name) };
    queues.add(waiter);
    queues.onMiss(waiter, "empty");
    return waiter;
  });
  log.length = 0;
  change(false);
  // The failing attempt writes the key itself.
  change(false);
  queues.onMiss(first!, "failed");
  assert.deepEqual(log.splice(0), ["first", "recheck", "second"]);
  queues.onMiss(second!, "empty");
  change(false);
  queues.onMiss(second!, "empty");
  change(true);
  assert.deepEqual(log, ["second", "first"]);
});

test("wait queues: attempts that outlast the recheck delay do not follow each other forever", () => {
  const key = "list" as Key;
  const log: string[] = [];
  const queues = new WaitQueues((_, action) => log.push(action));
  const waiter: Waiter = { keys: [key], consumes: true, attempt: () => log.push("attempt") };
  queues.add(waiter);
  queues.onChanged({ kind: "watched-key-changed", key, isRecheck: false });
  queues.onMiss(waiter, "later");
  assert.deepEqual(log.splice(0), ["attempt", "watch", "attempt"]);
  queues.onMiss(waiter, "later");
  assert.deepEqual(log, ["recheck"]);
});
