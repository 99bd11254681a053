/** Counts the round trips of the public calls, and compares them with the table in the docs. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
// The virtual time would pass while a queue loads this module on first use.
import "#src/client/api/queues/queue-client.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import { json } from "#src/index.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { simulatedStores } from "../../support/scenarios/simulated-store.ts";

const PAGE = "docs/reference/round-trips.md";
/** The delay of each link. The disks take no time. */
const DELAY_MS = 2;
const KEYS = Array.from({ length: 1_520 }, (_, at) => `k${at}`);

test("round trips: each call takes as many as the docs say", async () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 3,
    network: { delayMs: DELAY_MS, delayMsMean: 0 },
    partitions: 256,
    disk: { syncMs: 0, syncMsMean: 0 },
    buckets: { jobs: { indexes: QUEUE_INDEXES }, carts: { kind: "dynamo" } },
  });
  const { time, connect, finish } = simulatedStores(sim);
  await time.run(1_000);
  const { db } = connect();
  const [small, large] = [db.bucket<number>("small"), db.bucket<number>("large")];
  const [carts, jobs] = [
    db.bucket("carts", json<number>(), { conflicts: "newest" }),
    db.queue<number>("jobs"),
  ];
  await finish(Promise.all(KEYS.map((key) => large.put(key, 1))));
  const [together, apart] = [
    ["{t}a", "{t}b", "{t}c"],
    ["a", "b"],
  ];
  await finish(Promise.all([...together, ...apart, ["t", 1]].map((key) => small.put(key, 1))));
  const readAndWrite = (keys: readonly string[]) => () =>
    small.transaction(async (tx) => {
      for (const key of keys) tx.put(key, (await tx.get(key))! + 1);
    });
  let onJobEnded = (): void => {};
  void connect()
    .db.queue<number>("jobs")
    .work((job) => job.complete(() => {}).then(() => onJobEnded()));

  const calls: Record<string, () => Promise<unknown>> = {
    "`get`": () => small.get("a"),
    "`put`": () => small.put("a", 1),
    "`delete`": () => small.delete("absent"),
    "A change of a counter or collection": () => small.counter("count").add(),
    "A page of `range`": () => small.range({ prefix: ["t"] }).toArray(),
    "`atomicBatch` in one scope": () =>
      small.atomicBatch(together.map((key) => ({ type: "put", key, value: 1 }))),
    "`atomicBatch` in two scopes": () =>
      small.atomicBatch(apart.map((key) => ({ type: "put", key, value: 1 }))),
    "`update`": () => small.update("a", (value) => value! + 1),
    "`update` that writes nothing": () => small.update("absent", () => undefined),
    "`transaction` with one get and a write": readAndWrite(["a"]),
    "`transaction` with three gets in sequence, in one scope": readAndWrite(together),
    "`transaction` with two gets in sequence, in two scopes": readAndWrite(apart),
    "`transaction` that only calls `getMany`, in two scopes": () =>
      small.transaction((tx) => tx.getMany(apart)),
    "`keys` of 1,520 keys": () => large.keys().toArray(),
    "`scan` of 1,520 keys": async () =>
      assert.equal((await large.scan().toArray()).length, KEYS.length),
    "`getMany` of 1,520 keys": () => large.getMany(KEYS),
    "`enqueue`": () => jobs.enqueue("job", 1),
    "A job, from its `enqueue` to its end on an idle worker": () =>
      Promise.all([new Promise<void>((resolve) => (onJobEnded = resolve)), jobs.enqueue("job", 1)]),
    "`get` in a Dynamo bucket": () => carts.get("a"),
    "`put` in a Dynamo bucket": () => carts.put("a", 1),
    "`delete` in a Dynamo bucket": () => carts.delete("a"),
  };
  const counted: [string, number][] = [];
  for (const [name, call] of Object.entries(calls)) {
    let startedAt = 0;
    // The first call may have to elect a leader.
    for (let count = 0; count < 2; count++) {
      await time.run(1_000);
      startedAt = sim.now;
      await finish(call());
    }
    counted.push([name, Math.round((sim.now - startedAt) / (2 * DELAY_MS))]);
  }
  const rows = readFileSync(PAGE, "utf8").matchAll(/^\| (.+) \| ([\d.]+) \|$/gm);
  assert.deepEqual(
    counted,
    [...rows].map(([, name, count]) => [name, Number(count)]),
  );
});
