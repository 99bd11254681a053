import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { JobStore } from "../../client/api/queues/job-store.ts";
import type { StoreScope } from "../../client/api/store-scope.ts";
import { Catalogue } from "../../core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "../../core/model/buckets/index-definition.ts";
import { QueueMonitor } from "./queue-monitor.ts";

function start(t: TestContext) {
  const catalogue = new Catalogue([["mails", { indexes: QUEUE_INDEXES }]]);
  const cluster = { catalogue, nodes: ["n1", "n2", "n3"], now: 0, fails: false };
  const rows = { layout: () => cluster };
  const monitor = new QueueMonitor({ backend: {}, journals: { rows } } as unknown as StoreScope);
  t.mock.method(performance, "now", () => cluster.now);
  const list = t.mock.method(JobStore.prototype, "list", async () => {
    await nextTurn();
    if (cluster.fails) throw new Error("no quorum");
    return { listed: [], hasMore: false };
  });
  /** Returns whether a scrape at this time has started a reading, which then takes `takesMs`. */
  const readsAt = async (now: number, takesMs = 0): Promise<boolean> => {
    const before = list.mock.callCount();
    cluster.now = now;
    const recent = monitor.recent();
    cluster.now += takesMs;
    await recent;
    return list.mock.callCount() > before;
  };
  return { cluster, monitor, list, readsAt };
}

test("a scrape never waits, and a queue that cannot be read has no statistics", async (t) => {
  const { cluster, monitor, list } = start(t);
  assert.deepEqual([monitor.latest().size, monitor.latest().size], [0, 0]);
  assert.equal((await monitor.recent()).size, 1);
  assert.equal(list.mock.callCount(), 7);
  Object.assign(cluster, { now: 800, fails: true });
  assert.equal(monitor.latest().size, 1);
  assert.equal((await monitor.recent()).size, 0);
});

test("only the second slow reading in a row causes a long pause", async (t) => {
  const { readsAt } = start(t);
  assert.deepEqual([await readsAt(0, 2_000), await readsAt(2_799)], [true, false]);
  assert.deepEqual([await readsAt(2_800, 1_000), await readsAt(33_799)], [true, false]);
  assert.deepEqual([await readsAt(33_800), await readsAt(34_600)], [true, true]);
});

test("a dropped queue loses its statistics even during a pause", async (t) => {
  const { cluster, monitor } = start(t);
  assert.equal((await monitor.recent()).size, 1);
  cluster.catalogue = new Catalogue([]);
  assert.equal(monitor.latest().size, 0);
});
