import assert from "node:assert/strict";
import { test } from "node:test";
import type { GossipUpdate } from "./messages.ts";
import { updateBytes } from "./messages.ts";
import { nodeId } from "../../model/node-id.ts";
import { BroadcastQueue } from "./broadcast-queue.ts";

function update(id: string, incarnation = 0): GossipUpdate {
  const state = "alive" as const;
  const address = "10.0.0.1:7400";
  return { id: nodeId(id), state, generation: 1, boot: 7, incarnation, address, accuser: "" };
}

function ids(updates: readonly GossipUpdate[]): string[] {
  return updates.map(({ id }) => id);
}

test("the least sent update goes first, then the longest waiting", () => {
  const updates = new BroadcastQueue();
  updates.add(update("a"));
  updates.add(update("b"));
  assert.deepEqual(ids(updates.take(1_000, 3)), ["a", "b"]);
  updates.add(update("c"));
  assert.deepEqual(ids(updates.take(1_000, 3)), ["c", "a", "b"]);
});

test("an update is dropped when it reaches the transmit limit", () => {
  const updates = new BroadcastQueue();
  updates.add(update("a"));
  for (let sent = 0; sent < 4; sent++) assert.equal(updates.take(1_000, 4).length, 1);
  assert.equal(updates.size, 0);
  assert.deepEqual(updates.take(1_000, 4), []);
});

test("a newer update replaces the older one and resets the transmit count", () => {
  const updates = new BroadcastQueue();
  updates.add(update("a"));
  updates.take(1_000, 2);
  updates.add(update("a", 1));
  assert.equal(updates.size, 1);
  assert.equal(updates.take(1_000, 2)[0]?.incarnation, 1);
  assert.equal(updates.size, 1);
});

test("a packet takes the updates that fit, and the rest go in later packets", () => {
  const updates = new BroadcastQueue();
  const bytes = updateBytes(update("a"));
  for (const id of "abcdefgh") updates.add(update(id));
  const packets = [1, 2, 3, 4].map(() => ids(updates.take(3 * bytes + bytes - 1, 2)).join(""));
  assert.deepEqual(packets, ["abc", "def", "gha", "bcd"]);
  assert.deepEqual(updates.take(bytes - 1, 2), []);
});
