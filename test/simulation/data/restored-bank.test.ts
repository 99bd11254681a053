/** Every moment of a backup has a bank's exact sum, although leaders crash and lose their disks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedBackup } from "../../support/scenarios/simulated-backup.ts";
import { BUCKET, mutate, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";

const ROUNDS = 3;
const TRANSFERS = 5;

for (const [nodes, bucket] of [
  [3, undefined],
  [5, BUCKET],
] as const) {
  test(`backup: each moment of ${bucket ?? "all buckets"} on ${nodes} nodes has the sum`, async () => {
    const cluster = transactionCluster({ nodes, partitions: 16 });
    const { sim, low, middle, high, commit, read, settle } = cluster;
    const backup = new SimulatedBackup(sim, bucket);
    const scopes = [low, middle, high];
    const accounts = [...scopes.map(({ key }) => key), ...scopes.map(({ keyOf }) => keyOf("b"))];
    let count = 0;
    /** The three accounts of a transfer are in two or in three slots. */
    const transfer = (forMs: number): void => {
      const amount = ++count;
      const [from, to, fee] = [0, 1, 2 + (count % 3)].map((at) => accounts[(count + at) % 6]!);
      const items = [mutate(from!, `decrby ${amount + 1}`), mutate(to!, `incrby ${amount}`)];
      commit([...items, mutate(fee!)], { forMs });
    };
    for (let round = 0; round < ROUNDS; round++) {
      for (let left = TRANSFERS; left > 0; left--) transfer(left > 1 ? 15 : 4 + 4 * round);
      // The backup has not read this leader since the transfers began.
      const leader = sim.node(scopes[round % 3]!.leader);
      leader.crash({ crashScope: "machine" });
      for (let left = 2; left > 0; left--) transfer(700);
      leader.restart(round % 2 === 0 ? "new-identity" : "default");
      sim.runFor(4_000);
      backup.catchUp();
    }
    const balances = accounts.map((key) => read(key));
    settle();
    backup.catchUp();
    const moments = await backup.moments();
    const sums = moments.map((values) =>
      [...values.values()].reduce((sum, each) => sum + +each, 0),
    );
    assert.deepEqual(new Set(sums), new Set([0]));
    assert.deepEqual(
      accounts.map((key) => moments.at(-1)!.get(key)),
      balances,
    );
    const states = new Set(moments.map((values) => accounts.map((key) => values.get(key)).join()));
    assert.ok(states.size > count / 2, `only ${states.size} of ${count} transfers have committed`);
  });
}
