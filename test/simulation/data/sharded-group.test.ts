/** The client library runs transactions over the buckets of a group, while those are sharded. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedBackend } from "#src/app-sim/simulated-backend.ts";
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import { type Confirm, confirmInCatalogue } from "#src/client/api/buckets/declaration.ts";
import { Store } from "#src/client/api/store.ts";
import { sleep } from "#src/client/request/clock.ts";
import { json } from "#src/client/request/json-codec.ts";
import { Random } from "#src/core/base/random.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

const BUCKETS = ["accounts", "savings", "receipts"] as const;
const ACCOUNTS = 6;
const COMMITS_PER_PHASE = 15;

for (const [seed, nodes] of [
  [1, 3],
  [2, 5],
] as const) {
  test(`sharding a group: no transaction fails or acts twice on ${nodes} nodes`, async () => {
    const buckets = Object.fromEntries(BUCKETS.map((name) => [name, { group: "bank" }]));
    const sim = new Simulation({ seed, nodes, partitions: 16, buckets });
    const random = new Random(seed);
    const time = new VirtualTime(sim, random.fork("time"));
    sim.runFor(1_000);
    const open = (node: string) => {
      const backend = new SimulatedBackend(sim, time, `client of ${node}`);
      backend.begin(node);
      const confirm: Confirm = (...stated) => confirmInCatalogue(backend, backend, ...stated);
      const db = new Store({ backend, rows: undefined, confirm, status: () => assert.fail() });
      return { db, all: BUCKETS.map((name) => db.bucket(name, json<number>())) };
    };
    const expected = new Map<string, number>();
    /** By the number of buckets that were sharded. */
    const commits = [0, 0, 0, 0];
    let isMoving = true;
    const work = async (node: string): Promise<void> => {
      const { db, all } = open(node);
      while (isMoving) {
        const keys = all.map(() => `k${random.integer(ACCOUNTS)}`);
        await db.transaction(async (tx) => {
          for (const [at, bucket] of all.entries()) {
            tx.in(bucket).put(keys[at]!, ((await tx.in(bucket).get(keys[at]!)) ?? 0) + 1);
          }
        });
        for (const [at, key] of keys.entries()) {
          expected.set(`${at} ${key}`, (expected.get(`${at} ${key}`) ?? 0) + 1);
        }
        commits[BUCKETS.filter((name) => sim.layout.catalogue.isSharded(name)).length]!++;
        await sleep(10, time);
      }
    };
    const shard = async (): Promise<void> => {
      for (let phase = 0; phase <= BUCKETS.length; phase++) {
        while (commits[phase]! < COMMITS_PER_PHASE) await sleep(20, time);
        if (phase < BUCKETS.length) sim.moveBucket(BUCKETS[phase]!, true, "n1");
      }
      isMoving = false;
    };
    const run = async (): Promise<void> => {
      await Promise.all([shard(), ...sim.nodes.slice(0, 3).map(work)]);
      const { all } = open("n1");
      for (const [name, count] of expected) {
        const [at, key] = name.split(" ");
        assert.equal(await all[Number(at)]!.get(key!), count, name);
      }
    };
    let isDone = false;
    const result = run().finally(() => (isDone = true));
    await Promise.all([time.run(60_000, () => isDone).then(() => assert.ok(isDone)), result]);
  });
}
