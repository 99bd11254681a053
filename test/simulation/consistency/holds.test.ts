/** Every hold ends once its fault has ended, although no client sends a further request. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { decisionKeyOf, intentKeyOf } from "#src/core/protocol/transaction-rows.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { SimulatedEngine } from "#src/sim/storage/simulated-engine.ts";
import {
  put,
  remove,
  type TestScope,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

interface HeldCluster extends TransactionCluster {
  /** Lets later finishes and questions pass. Those that were sent so far are lost. */
  readonly reconnect: () => void;
}

/** Commits a transaction whose participant `low` learns nothing from its home `high`. */
function held(options: Partial<SimulationOptions> = {}): HeldCluster {
  const cluster = transactionCluster(options);
  const { low, high, commit, holdSteps, holdsOf } = cluster;
  const lost = [holdSteps("apply"), holdSteps("ask")];
  assert.equal(commit([put(low.key, "1"), put(high.key, "1")]).result, "result");
  assert.equal(holdsOf(low).length, 1);
  return { ...cluster, reconnect: () => lost.forEach((each) => each.stop()) };
}

/** Waits until no replica has a hold or an intent, and returns the value of a majority. */
function released(cluster: TransactionCluster, scope: TestScope): string | undefined {
  const { sim, holdsOf, intentOf, stored } = cluster;
  const replicas = (): NodeId[] => sim.replicas(scope.key).filter((node) => sim.isUp(node));
  const isDone = (node: NodeId): boolean =>
    holdsOf(scope, node).length === 0 && intentOf(scope, node) === undefined;
  for (const end = sim.now + 60_000; !replicas().every(isDone); sim.runFor(250)) {
    assert.ok(sim.now < end, "a hold or an intent stays");
  }
  assert.deepEqual(sim.exceptions, []);
  const values = replicas().map((node) => stored(scope.key, node));
  const at = values.findIndex(
    (value) => 2 * values.filter((each) => each === value).length > values.length,
  );
  assert.ok(at >= 0, "no majority has one value");
  return values[at];
}

function useUpReserves(t: TestContext): void {
  t.mock.method(SimulatedEngine.prototype, "hasSpaceFor", function (this: SimulatedEngine) {
    return !this.isFull;
  });
}

for (const role of ["low", "high"] as const) {
  const name = role === "low" ? "participant" : "home";

  test(`holds: a committed part is applied after the death of the ${name}'s leader`, () => {
    const cluster = held();
    cluster.sim.node(cluster[role].leader).crash();
    cluster.reconnect();
    assert.equal(released(cluster, cluster.low), "1");
    cluster.check();
  });

  for (const count of [1, 2, 3]) {
    test(`holds: a finish uses the reserve while ${count} of the ${name}'s disks are full`, () => {
      const cluster = held();
      const { sim, low } = cluster;
      for (const node of sim.replicas(cluster[role].key).slice(0, count)) sim.node(node).fillDisk();
      cluster.reconnect();
      sim.runFor(2_000);
      assert.deepEqual([cluster.holdsOf(low), cluster.stored(low.key)], [[], "1"]);
      cluster.check();
    });
  }
}

for (const count of [1, 2, 3]) {
  test(`holds: a finish is not lost while ${count} of 3 disks have used up their reserves`, (t) => {
    useUpReserves(t);
    const cluster = held();
    const { sim, low } = cluster;
    const full = sim.replicas(low.key).slice(0, count);
    for (const node of full) sim.node(node).fillDisk();
    cluster.reconnect();
    sim.runFor(4_000);
    const expected = count === 1 ? "1" : undefined;
    assert.equal(cluster.stored(low.key, sim.replicas(low.key)[2]), expected);
    for (const node of full) sim.node(node).freeDisk();
    assert.equal(released(cluster, low), "1");
    cluster.check();
  });
}

test("holds: on full disks, a transaction may read and delete, and adds nothing", () => {
  const { sim, low, high, commit, checkOf, read, settle } = transactionCluster();
  commit([put(low.key, "1"), put(high.key, "1")]);
  const checks = [checkOf(low.key), checkOf(high.key)];
  for (const node of sim.members) sim.node(node).fillDisk();
  assert.equal(commit([], { checks }).result, "result");
  assert.equal(commit([remove(low.key), remove(high.key)]).result, "result");
  const adding = commit([put(low.key, "2"), remove(high.key)], { forMs: 1_000 });
  assert.equal(adding.outcome?.kind, "failed");
  settle();
  sim.runFor(1_000);
  assert.deepEqual([read(low.key), read(high.key)], ["not-found", "not-found"]);
});

test("holds: a finish passes a limit on the size of writes that was lowered since", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps } = cluster;
  const finishes = holdSteps("apply");
  const value = "v".repeat(2_000);
  assert.equal(commit([put(low.key, value), put(high.key, "1")]).result, "result");
  for (const node of sim.members) sim.node(node).reconfigure({ recordBytesMax: 3_000 });
  finishes.release();
  assert.equal(released(cluster, low), value);
});

test("holds: a prepared part is dropped after the death of its home's leader", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdResponses, holdsOf } = cluster;
  holdResponses("prepare");
  commit([put(low.key, "1"), put(high.key, "1")]);
  assert.equal(holdsOf(low).length, 1);
  sim.node(high.leader).crash();
  assert.equal(released(cluster, low), undefined);
  cluster.check();
});

test("holds: a committed part is applied after a power failure of all nodes", () => {
  const cluster = held();
  const { sim } = cluster;
  for (const node of sim.members) sim.node(node).crash({ crashScope: "machine" });
  cluster.reconnect();
  for (const node of sim.members) sim.node(node).restart();
  assert.equal(released(cluster, cluster.low), "1");
  cluster.check();
});

test("holds: an only node ends its hold after a crash at any write of a transaction", () => {
  const cluster = transactionCluster({ nodes: 1, replicas: 1 });
  const { sim, low, high, commit, holdsOf, stored } = cluster;
  const node = sim.node(low.leader);
  const results = new Set<string>();
  for (let ms = 5; ms < 40; ms += 10) {
    commit([put(low.key, "before"), put(high.key, "before")]);
    node.slowDisk(10);
    commit([put(low.key, "after"), put(high.key, "after")], { forMs: ms });
    node.crash({ crashScope: "machine" });
    node.resetDiskSpeed();
    const isHeld = holdsOf(low).length > 0;
    node.restart();
    assert.equal(released(cluster, low), cluster.read(high.key));
    if (isHeld) results.add(stored(low.key)!);
  }
  assert.deepEqual([...results], ["before", "after"]);
});

test("holds: a hold and its decision move to the new owners of their partitions", () => {
  const cluster = held({ nodes: 5 });
  const { sim, low, high } = cluster;
  const members = sim.members.filter((node) => node !== low.leader && node !== high.leader);
  sim.changeMembers(members, members[0]!, () => {});
  assert.ok(sim.runUntil(() => sim.members.length === 3 && sim.isRebalanced, { within: 60_000 }));
  cluster.reconnect();
  assert.equal(released(cluster, low), "1");
  cluster.check();
});

for (const row of ["intent", "decision"] as const) {
  const rowOf = ({ sim, low, high }: TransactionCluster) => {
    const { partitioner } = sim.layout;
    return row === "intent"
      ? { key: intentKeyOf(partitioner, low.scope), leader: low.leader }
      : { key: decisionKeyOf(partitioner, high.partition, 0), leader: high.leader };
  };

  test(`holds: a damaged ${row} is repaired, and the part is applied`, () => {
    const cluster = held();
    const { key, leader } = rowOf(cluster);
    cluster.sim.runFor(1_000);
    assert.ok(cluster.sim.node(leader).damage(key));
    cluster.reconnect();
    assert.equal(released(cluster, cluster.low), "1");
    assert.equal(typeof cluster.sim.row(leader, key), "object");
    cluster.check();
  });

  test(`holds: a hold waits for an unreadable ${row}, and ends once that is discarded`, () => {
    const cluster = held();
    const { sim, low } = cluster;
    const { key } = rowOf(cluster);
    sim.runFor(1_000);
    for (const node of sim.members) assert.ok(sim.node(node).damage(key));
    cluster.reconnect();
    sim.runFor(3_000);
    assert.equal(cluster.holdsOf(low).length, 1);
    for (const node of sim.members) sim.node(node).discardDamaged(key);
    assert.equal(released(cluster, low), undefined);
  });
}

test("holds: a hold ends after most replicas of both logs have lost their disks", () => {
  const cluster = held();
  const { sim, low, high } = cluster;
  const lost = [low.leader, high.leader];
  for (const node of lost) sim.node(node).crash();
  cluster.reconnect();
  for (const node of lost) sim.node(node).restart("lost");
  sim.runFor(3_000);
  assert.equal(
    cluster.holdsOf(
      low,
      sim.members.find((node) => !lost.includes(node)),
    ).length,
    1,
  );
  for (const node of lost) sim.node(node).logRecovery("force");
  assert.equal(released(cluster, low), "1");
});

test("holds: a part is dropped once the only replica of its home is declared lost", () => {
  const cluster = held({ replicas: 1 });
  const { sim, low, high } = cluster;
  sim.node(high.leader).crash();
  cluster.reconnect();
  sim.runFor(2_000);
  assert.equal(cluster.holdsOf(low).length, 1);
  const members = sim.members.filter((node) => node !== high.leader);
  sim.abandonMembers(members, low.leader, () => {});
  assert.equal(released(cluster, low), undefined);
});

for (const restarts of [false, true]) {
  test(`holds: an intent without a hold is removed${restarts ? " after a restart" : ""}`, () => {
    const cluster = held();
    const { sim, low, high, hold, sendTo, holdsOf, intentOf } = cluster;
    const lost = [low.leader, high.leader];
    const survivor = sim.members.find((node) => !lost.includes(node))!;
    // The survivor has the intent, misses its finish, and then accepts later entries.
    sim.runFor(200);
    const missed = hold({ to: survivor, kind: "log-accept" });
    cluster.reconnect();
    sim.runFor(1_200);
    for (const value of "12") sendTo(low.keyOf("b"), `set ${value}`);
    missed.stop();
    sendTo(low.keyOf("b"), "set 3");
    for (const node of lost) sim.node(node).crash();
    assert.deepEqual([holdsOf(low, survivor), intentOf(low, survivor)?.rows.length], [[], 1]);
    if (restarts) {
      sim.node(survivor).stop();
      sim.node(survivor).restart();
    }
    // The search of the survivor finds no leader at first.
    sim.runFor(3_000);
    for (const node of lost) sim.node(node).restart("lost");
    sim.runFor(3_000);
    for (const node of lost) sim.node(node).logRecovery("force");
    assert.equal(released(cluster, low), undefined);
  });
}

test("holds: the removal of an intent without a hold spares one that has a hold", () => {
  const cluster = held();
  const { sim, low, sendStep, intentOf } = cluster;
  const decisionKey = intentKeyOf(sim.layout.partitioner, low.scope);
  const step = { kind: "drop", attempt: 0, decisionKey, scope: low.scope } as const;
  assert.equal(sendStep(step).result, "result");
  assert.equal(intentOf(low)?.rows.length, 1);
  sim.runFor(3_000);
  assert.equal(cluster.steps.filter((each) => each.step.attempt === 0).length, 1);
  cluster.reconnect();
  assert.equal(released(cluster, low), "1");
});
