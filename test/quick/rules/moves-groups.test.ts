/** The buckets of a group are sharded together, on five simulated nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MOVE_STAGES } from "#src/core/model/buckets/catalogue.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

const BUCKETS = ["linearizable", "second", "third"] as const;
const KEYS = Array.from({ length: 12 }, (_, at) => `k${at}`);

function start() {
  const buckets = Object.fromEntries(BUCKETS.map((name) => [name, { group: "main" }]));
  const sim = new Simulation({ seed: 1, nodes: 5, partitions: 16, buckets, wire: true });
  sim.runFor(3_000);
  const client = new CommandClient(sim, "linearizable", true);
  for (const key of KEYS) {
    assert.equal(client.run({ kind: "put", key, value: key }, "n5")!.status, "ok");
  }
  const sharded = (names: readonly string[] = BUCKETS): readonly boolean[] =>
    names.map((name) => sim.layout.catalogue.isSharded(name));
  /** Also checks at every step that the group is sharded as a whole, or not at all. */
  const until = (condition: () => boolean): void => {
    const isReached = (): boolean => {
      assert.equal(new Set(sharded()).size, 1);
      return condition();
    };
    assert.ok(sim.runUntil(isReached, { within: 60_000 }));
  };
  const shardUntil = (stage: string): void => {
    sim.changeBucket("second", { sharded: true }, "n5");
    until(() => BUCKETS.every((name) => sim.layout.catalogue.moves.get(name)?.stage === stage));
  };
  const finish = (): void => {
    until(() => sim.layout.catalogue.moves.size === 0);
    sim.runFor(2_000);
    for (const key of KEYS) {
      assert.deepEqual(client.run({ kind: "get", key }, "n5")!.reply!.values, [key]);
    }
  };
  return { sim, sharded, until, shardUntil, finish };
}

test("sharding a group: all buckets switch in one layout, and keep the name of the group", () => {
  const { sim, sharded, shardUntil, finish } = start();
  shardUntil("fenced");
  finish();
  const { catalogue } = sim.layout;
  assert.deepEqual(sharded(), [true, true, true]);
  assert.equal(new Set(BUCKETS.map((name) => catalogue.movedAt(name))).size, 1);
  assert.deepEqual(catalogue.get("third"), { group: "main", sharded: true });
  sim.declareBucket("new", { group: "main" }, "n2");
  sim.runFor(3_000);
  assert.deepEqual(sim.layout.catalogue.get("new"), { group: "main", sharded: true });
});

for (const stage of MOVE_STAGES) {
  test(`sharding a group: a member that dies in stage ${stage} cancels all of its moves`, () => {
    const { sim, sharded, shardUntil, finish } = start();
    shardUntil(stage);
    // A member that has adopted the fence may have sent its last report already.
    const isBehind = (id: NodeId): boolean => sim.layoutOf(id).epoch < sim.layout.epoch;
    sim.node(stage === "fenced" ? sim.nodes.find(isBehind)! : "n4").crash();
    finish();
    assert.deepEqual(sharded(), [false, false, false]);
  });
}

test("sharding a group: the cancellation of one move ends the others", () => {
  const { sim, sharded, shardUntil, finish } = start();
  sim.node("n4").crash();
  shardUntil("copying");
  sim.changeBucket("third", { sharded: null }, "n1");
  sim.runFor(1_000);
  assert.equal(sim.layout.catalogue.moves.size, 0);
  finish();
  assert.deepEqual(sharded(), [false, false, false]);
});

test("sharding a group: a bucket that joins meanwhile is sharded with it", () => {
  const { sim, sharded, until, shardUntil, finish } = start();
  sim.node("n4").crash();
  shardUntil("copying");
  sim.declareBucket("late", { group: "main" }, "n1");
  until(() => sim.layout.catalogue.moves.has("late"));
  sim.node("n4").restart();
  finish();
  assert.deepEqual(sharded([...BUCKETS, "late"]), [true, true, true, true]);
  assert.equal(sim.layout.catalogue.movedAt("late"), sim.layout.catalogue.movedAt("third"));
});

test("rule M18: a declaration takes no bucket with keys into a sharded group", () => {
  const { sim, until, shardUntil, finish } = start();
  shardUntil("fenced");
  finish();
  sim.changeBucket("linearizable", { group: null }, "n2");
  sim.runFor(1_000);
  sim.declareBucket("linearizable", { group: "main" }, "n2");
  until(() => sim.layout.catalogue.placementOf("linearizable").failure?.reason === "has-keys");
  assert.equal(sim.layout.catalogue.get("linearizable"), undefined);
});
