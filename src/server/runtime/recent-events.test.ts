import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../core/model/ring/key.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { EVENTS_MAX } from "../../net/admin-methods.ts";
import { RecentEvents } from "./recent-events.ts";

test("recent events: a burst becomes one entry, and the log is bounded", () => {
  let now = 0;
  const log = new RecentEvents("n0", () => now);
  for (now of [0, 1, 2, 60_000]) {
    log.onEvent({ kind: "hint-stored", key: "a/b" as Key, target: nodeId("n1") });
  }
  assert.deepEqual(
    log.list(10).events.map(({ message }) => message),
    ["n0 stored 1 hint for n1.", "n0 stored 3 hints for n1."],
  );
  for (let i = 0; i < 2 * EVENTS_MAX; i++) log.onEvent({ kind: "peer-lost", peer: nodeId("n1") });
  assert.equal(log.list(Infinity).events.length, EVENTS_MAX);
});
