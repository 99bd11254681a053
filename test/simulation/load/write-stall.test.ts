/**
 * The write stall with a real backlog. Background work is capped so that tombstone GC collects only
 * about 150 expired keys per second.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Simulation } from "#src/sim/index.ts";
import { IS_FULL_SWEEP } from "#src/core/base/sweep-size.fixture.ts";

interface Period {
  readonly stored: number;
  readonly rejected: number;
  /** The most rows on one node, and the strongest stall, during the period. */
  readonly rowsMax: number;
  readonly stallMax: number;
}

class Churn {
  readonly sim = new Simulation({
    seed: 1,
    nodes: 3,
    config: { backgroundPercentMax: 1 },
    tombstoneGc: { trackedMax: 2_048 },
  });
  #keys = 0;

  get rows(): number {
    return this.sim.contents(this.sim.nodes[0]!).length;
  }

  /** Writes new keys with a TTL at a fixed rate, and reads one key per second. */
  run(seconds: number, perSecond: number): Period {
    const { sim } = this;
    const client = sim.client("c", { bypassThrottle: true });
    const puts: ClientOperation[] = [];
    const gets: ClientOperation[] = [];
    let [rowsMax, stallMax] = [0, 0];
    for (let second = 1; second <= seconds; second++) {
      gets.push(client.get("absent"));
      for (let count = 0; count < perSecond; count++) {
        puts.push(client.put(`k${this.#keys++}`, "v", { ttlMs: 1_000 }));
        sim.runFor(1_000 / perSecond);
      }
      stallMax = Math.max(stallMax, ...sim.nodes.map((id) => sim.node(id).writeStall));
      if (second % 10 === 0) rowsMax = Math.max(rowsMax, this.rows);
    }
    for (const { entry } of gets) {
      assert.equal(entry.status, "ok");
      assert.ok(entry.completedAt! - entry.invokedAt < 20, "reads are not stalled");
    }
    const failed = puts.filter(({ entry }) => entry.code !== undefined);
    for (const { entry } of failed) assert.equal(entry.code, "OVERLOADED");
    const stored = puts.filter(({ entry }) => entry.status === "ok").length;
    return { stored, rejected: failed.length, rowsMax, stallMax };
  }
}

test("write stall: bounds a growing backlog, and ends while the backlog is still large", (t) => {
  if (!IS_FULL_SWEEP) return t.skip("its 100,000 writes run only with --seeds 200 or more");
  const churn = new Churn();
  churn.sim.runFor(200);
  const early = churn.run(50, 400);
  assert.deepEqual([early.stallMax, early.rejected], [0, 0]);

  churn.run(70, 400);
  const [middle, last] = [churn.run(60, 400), churn.run(60, 400)];
  t.diagnostic(JSON.stringify({ middle, last }));
  assert.ok(middle.stallMax > 0.5 && middle.rejected > 0, "the stall engages");
  assert.ok(last.rowsMax < 1.05 * middle.rowsMax, "the rows level off");
  assert.ok(last.stored > 60 * 100, "writes continue at about the rate of GC");

  churn.run(70, 20);
  const light = churn.run(10, 20);
  assert.ok(light.rowsMax > 5_000 && light.stallMax < 0.1, "a shrinking backlog releases writes");
  assert.equal(churn.run(5, 400).rejected, 0);

  for (let count = 0; count < 60 && churn.rows > 0; count++) churn.sim.runFor(10_000);
  assert.equal(churn.rows, 0);
  assert.equal(churn.run(1, 400).stallMax, 0);
});
