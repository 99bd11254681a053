/** The status names a continuous backup that has stopped, and a consumer that is behind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HEALTHY } from "#src/core/node/condition.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import {
  ALL_BUCKETS,
  BACKUP_CONSUMER,
  FROM_NOW,
  REGISTER_CONSUMER,
} from "#src/core/journal/reads.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

const MINUTE_MS = 60_000;
const WEEK_US = 7 * 24 * 60 * MINUTE_MS * 1_000;

function statusOf(sim: Simulation): string {
  const conditions = sim.members.map((id) => ({ ...HEALTHY, ...sim.node(id).condition! }));
  const { verdict, problems } = assessCluster(sim.layout, conditions);
  return [verdict.level, ...problems.map(({ id }) => id)].join(", ");
}

/** Sends the report of a reader to the members. `timeOf` gets the time of the member. */
function report(
  sim: Simulation,
  [journal, consumer]: readonly [string, string],
  timeOf: (time: number) => number = (time) => time,
  members: readonly string[] = sim.members,
): void {
  const query = { journal, author: "", after: FROM_NOW, bytesMax: 0, prefix: "" } as const;
  for (const id of members) {
    const read = (fields: { consumer: string; consumerTime: number }) =>
      sim.node(id).readJournal({ ...query, leaseMs: MINUTE_MS, ...fields })!;
    read({ consumer, consumerTime: timeOf(read({ consumer: "", consumerTime: 0 }).time) });
  }
  sim.runFor(1_000);
}

for (const nodes of [3, 5]) {
  test(`status: a stopped backup outlasts its lease and restarts, on ${nodes} nodes`, () => {
    const { sim } = new Scenario({ nodes });
    const backup = [ALL_BUCKETS, BACKUP_CONSUMER] as const;
    sim.runFor(2_000);
    report(sim, backup);
    assert.equal(statusOf(sim), "healthy");
    sim.runFor(MINUTE_MS);
    assert.equal(statusOf(sim), "degraded, backup-stopped");
    // A running backup need not reach every member.
    report(sim, backup, undefined, ["n2"]);
    assert.equal(statusOf(sim), "healthy");

    report(sim, backup, (time) => time - 2 * WEEK_US);
    sim.runFor(3 * MINUTE_MS);
    for (const id of sim.members) sim.node(id).crash();
    for (const id of sim.members) sim.node(id).restart();
    sim.runFor(MINUTE_MS);
    assert.equal(statusOf(sim), "degraded, backup-stopped");
    report(sim, backup, () => 0);
    assert.equal(statusOf(sim), "healthy");
  });
}

test("status: a lagging consumer is a notice, and the backup of one bucket is named", () => {
  const { sim } = new Scenario({ nodes: 3 });
  sim.runFor(2_000);
  report(sim, ["default", "indexer"]);
  sim.runFor(4 * MINUTE_MS);
  assert.equal(statusOf(sim), "healthy");
  sim.runFor(MINUTE_MS);
  assert.equal(statusOf(sim), "healthy, consumer-lagging default/indexer");
  report(sim, ["default", "indexer"]);
  report(sim, ["*orders", BACKUP_CONSUMER]);
  sim.runFor(MINUTE_MS);
  assert.equal(statusOf(sim), "degraded, backup-stopped orders");
});

test("status: a backup that never gets a base is a problem, however often it starts", () => {
  const { sim } = new Scenario({ nodes: 3 });
  sim.runFor(2_000);
  const statuses = [1, 2, 3].map(() => {
    report(sim, [ALL_BUCKETS, BACKUP_CONSUMER], () => REGISTER_CONSUMER);
    const status = statusOf(sim);
    sim.runFor(40_000);
    return status;
  });
  assert.deepEqual(statuses, ["healthy", "healthy", "degraded, backup-stopped"]);
});
