/** The keys and values that a scan takes from the replicas. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { toFullKey } from "#src/client/request/user-key.ts";
import { MERGE_WAIT_MS_MAX } from "#src/core/commit-log/commit-logs.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { logCluster } from "../../support/scenarios/log-cluster.ts";
import { simulatedStores } from "../../support/scenarios/simulated-store.ts";
import { PARTITION, SteppedLogs } from "../../support/scenarios/stepped-logs.ts";

const PREFIX = { prefix: ["t"] };

/** All replicas have the keys `["t", 1]` and `["t", 2]`, whose values are "old". */
async function start() {
  const cluster = logCluster({ config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 } });
  const { time, connect, finish } = simulatedStores(cluster.sim);
  const { db, backend } = connect();
  const bucket = db.bucket<string>("linearizable");
  const keyOf = (number: number) => toFullKey(bucket.name, ["t", number]);
  const [first, second, third] = cluster.sim.replicas(keyOf(1)) as [NodeId, NodeId, NodeId];
  await finish(Promise.all([1, 2].map((number) => bucket.put(["t", number], "old"))));
  await time.run(1_000);
  const [submit, gets] = [backend.submit.bind(backend), new Set<string>()];
  backend.submit = (request, settle) => {
    if (request.operation === "get") gets.add(request.key);
    return submit(request, settle);
  };
  const values = async (): Promise<string[]> =>
    (await finish(bucket.scan(PREFIX).toArray())).map(({ value }) => value);
  /** Leaves an acknowledged entry only in the log of `second`, which cannot complete it. */
  const strand = async (write: () => Promise<unknown>) => {
    const cut = cluster.isolate(third);
    await finish(write());
    cluster.sim.node(first).crash();
    return cut;
  };
  return {
    ...cluster,
    time,
    finish,
    db,
    bucket,
    keyOf,
    first,
    second,
    third,
    gets,
    values,
    strand,
  };
}

test("rule L49: a replica lists no page that lacks its last entry, however old that is", async () => {
  const { time, finish, db, bucket, strand } = await start();
  const cut = await strand(() => bucket.put(["t", 3], "new"));
  await time.run(2 * MERGE_WAIT_MS_MAX);
  await assert.rejects(finish(bucket.keys(PREFIX).toArray()), /unmerged-entry/);
  assert.deepEqual(
    await finish(db.bucket("other").keys().toArray()),
    [],
    "another bucket is listed",
  );
  cut.stop();
  assert.equal((await finish(bucket.keys(PREFIX).toArray())).length, 3);
});

test("rule L49: a page that continues a partition waits for the last entry too", async () => {
  const { sim, finish, bucket, strand } = await start();
  const page = bucket.keys({ ...PREFIX, limit: 1 });
  await finish(page.toArray());
  const cut = await strand(() =>
    bucket.atomicBatch([
      { type: "delete", key: ["t", 2] },
      { type: "put", key: ["t", 3], value: "new" },
    ]),
  );
  sim.after(200, () => cut.stop());
  assert.deepEqual(await finish(bucket.keys({ ...PREFIX, cursor: page.cursor }).toArray()), [
    ["t", 3],
  ]);
});

test("a page waits only for an entry that writes one of its keys", async () => {
  const { sim, finish, bucket } = await start();
  await finish(bucket.put(["t", 3], "new"));
  const startedAt = sim.now;
  await finish(bucket.keys({ ...PREFIX, limit: 1 }).toArray());
  assert.ok(sim.now - startedAt < 20);
});

test("a scan takes the values on which all replicas agree, also right after a write", async () => {
  const { finish, bucket, gets, values } = await start();
  await finish(bucket.put(["t", 2], "new"));
  assert.deepEqual([await values(), gets.size], [["old", "new"], 0]);
});

test("rule L50: a scan gets a value of which one replica has another version, or none", async () => {
  const { sim, finish, bucket, keyOf, first, third, gets, values, isolate } = await start();
  isolate(third);
  await finish(Promise.all([2, 3].map((number) => bucket.put(["t", number], "new"))));
  assert.deepEqual(
    [await values(), [...gets]],
    [
      ["old", "new", "new"],
      [keyOf(2), keyOf(3)],
    ],
  );
  sim.node(first).crash();
  await assert.rejects(values(), { code: "QUORUM_NOT_MET" }, "two replicas do not suffice");
});

test("rule L50: a scan gets a value whose row is damaged on one replica", async () => {
  const { sim, keyOf, second, gets, values } = await start();
  assert.ok(sim.node(second).damage(keyOf(2)));
  assert.deepEqual([await values(), [...gets]], [["old", "old"], [keyOf(2)]]);
});

test("a scan lists a value with a TTL until it expires", async () => {
  const { time, finish, bucket, gets, values } = await start();
  await finish(bucket.put(["t", 2], "brief", { ttlMs: 500 }));
  assert.deepEqual(await values(), ["old", "brief"]);
  await time.run(500);
  assert.deepEqual([await values(), gets.size], [["old"], 0]);
});

test("rule L50: a replica lists no value without its vote, or while its partition moves", () => {
  const cluster = new SteppedLogs();
  const [a, b] = cluster.nodes;
  a.write("x");
  b.loseDisk();
  assert.deepEqual(
    [a, b].map(({ logs }) => logs.hasVotedRows(PARTITION)),
    [true, false],
  );
  cluster.changeLayout({ from: "abc", to: "abd", stage: TRANSFERRING });
  assert.equal(a.logs.hasVotedRows(PARTITION), false);
});
