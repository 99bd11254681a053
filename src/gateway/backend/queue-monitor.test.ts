import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { JobStore } from "../../client/api/queues/job-store.ts";
import type { StoreScope } from "../../client/api/store-scope.ts";
import { Catalogue } from "../../core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "../../core/model/buckets/index-definition.ts";
import { QueueMonitor } from "./queue-monitor.ts";

test("a scrape never waits, and a slow reading causes a long pause", async (t) => {
  const catalogue = new Catalogue([["mails", { indexes: QUEUE_INDEXES }]]);
  const rows = { layout: () => ({ catalogue, nodes: ["n1", "n2", "n3"] }) };
  const monitor = new QueueMonitor({ backend: {}, journals: { rows } } as unknown as StoreScope);
  let [now, fails] = [0, false];
  t.mock.method(performance, "now", () => now);
  const list = t.mock.method(JobStore.prototype, "list", async () => {
    await nextTurn();
    if (fails) throw new Error("no quorum");
    return { listed: [], hasMore: false };
  });
  assert.deepEqual([monitor.latest().size, monitor.latest().size], [0, 0]);
  now = 1_000;
  assert.equal((await monitor.recent()).size, 1);
  now = 30_999;
  assert.equal((await monitor.recent()).size, 1);
  assert.equal(list.mock.callCount(), 7);
  [now, fails] = [31_000, true];
  assert.equal(monitor.latest().size, 1);
  assert.equal((await monitor.recent()).size, 0);
});
