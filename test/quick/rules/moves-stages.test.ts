/** The rules by which a bucket move goes from one stage to the next. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { withMoveStarted } from "#src/core/model/ring/changes/bucket-move.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { Message } from "#src/core/node/messages.ts";
import { answered } from "../../support/scenarios/answered.ts";
import { MoveCluster } from "../../support/scenarios/move-cluster.ts";

/** Returns a set that collects the epoch of each fence. */
function watchFences(cluster: MoveCluster): ReadonlySet<number> {
  const fences = new Set<number>();
  cluster.sim.observe({
    onEvent: () => {
      const { move } = cluster.placement;
      if (move?.stage === "fenced") fences.add(move.stageAt);
    },
  });
  return fences;
}

for (const stage of ["copying", "closed", "fenced"]) {
  test(`rule M8: the step after ${stage} waits for the report of every member`, () => {
    const cluster = new MoveCluster("strict", "same");
    cluster.put("v");
    const release = cluster.drop((kind, _to, from) => {
      return kind === "move-report" && from === "n3" && cluster.placement.move?.stage === stage;
    });
    cluster.start();
    cluster.sim.runFor(2_000);
    assert.equal(cluster.placement.move?.stage, stage);
    release();
    assert.equal(cluster.end(), "switched");
  });
}

test("rule M8: a member whose rows are not sent is not ready", () => {
  const cluster = new MoveCluster("linearizable", "overlapping");
  cluster.put("v");
  cluster.drop((kind) => kind === "stream");
  cluster.start();
  assert.equal(cluster.end(), "slow");
});

test("rule M9: the fence is repeated if an entry has reached a member after its report", () => {
  const cluster = new MoveCluster("linearizable", "same");
  const { sim } = cluster;
  const [leader, behind] = [sim.replicas(cluster.key)[0]!, cluster.followers[0]!];
  const fences = watchFences(cluster);
  const late: Message[] = [];
  cluster.put("first");
  sim.runFor(1_500);
  const partition = sim.layout.partitioner.of(cluster.key);
  const heal = cluster.drop((_kind, to, _from, message) => {
    if (message.kind !== "commit-log" || to !== behind || message === late[0]) return false;
    if (rowsIn(message) > 0) late.push(message);
    return message.messages.some((each) => each.partition === partition);
  });
  cluster.put("second");
  const release = cluster.holdStepAfter("closed");
  sim.network.send(sim.nodes.indexOf(leader), sim.nodes.indexOf(behind), late[0]!);
  sim.runFor(10);
  release();
  cluster.until(() => fences.size > 0);
  sim.runFor(50);
  heal();
  assert.equal(cluster.end(), "switched");
  assert.equal(fences.size, 2);
});

test("rule M9: the fence is repeated if a member has restarted since", () => {
  const cluster = new MoveCluster("strict", "same");
  const fences = watchFences(cluster);
  cluster.put("v");
  const release = cluster.holdAt("fenced");
  cluster.start();
  cluster.until(() => cluster.sim.node("n3").layout.catalogue.isFenced(cluster.bucket));
  cluster.sim.node("n3").crash({ silent: true });
  cluster.sim.node("n3").restart("unclean");
  cluster.sim.runFor(500);
  release();
  assert.equal(cluster.end(), "switched");
  assert.equal(fences.size, 2);
});

test("rule M10: a write that was sent before the fence is refused after it", () => {
  const cluster = new MoveCluster("strict", "same");
  const { sim } = cluster;
  const late: Message[] = [];
  cluster.drop((kind, to, _from, message) => {
    if (kind === "write" && to === "n3") late.push(message);
    return false;
  });
  cluster.put("v");
  cluster.holdStepAfter("fenced");
  let writes = 0;
  sim.observe({
    onPersist: () => {
      writes++;
    },
  });
  sim.network.send(0, 2, late[0]!);
  sim.runFor(100);
  assert.equal(writes, 0);
});

test("rule M11: a member that has missed the switch serves no read from its old rows", () => {
  const cluster = new MoveCluster("strict", "same");
  const behind = cluster.old[2]!;
  cluster.put("first");
  const release = cluster.holdStepAfter("fenced");
  cluster.drop((_kind, to) => to === behind);
  release();
  assert.equal(cluster.end(), "switched");
  cluster.sim.runFor(100);
  cluster.put("second");
  assert.equal(cluster.get(behind, { r: "one", retries: 0 }), undefined);
});

test("bucket move: a closed bucket opens again while most voters are down", () => {
  const cluster = new MoveCluster("strict", "same");
  const { sim, name, bucket } = cluster;
  cluster.holdStepAfter("closed");
  for (const node of ["n1", "n2"]) sim.node(node).crash();
  const put = (): string | undefined => {
    const options = { bucket, node: "n3" as NodeId, w: "one", retries: 0 } as const;
    return answered(sim, sim.client("c").put(name, "v", options)).entry.code;
  };
  sim.runFor(7_000);
  assert.equal(put(), "OVERLOADED");
  sim.runFor(1_100);
  assert.equal(put(), undefined);
  assert.equal(cluster.placement.move?.stage, "closed");
});

test("rule M16: a Dynamo bucket needs the member that may have its only write", () => {
  const cluster = new MoveCluster("strict", "same");
  const [, , only] = cluster.old as [NodeId, NodeId, NodeId];
  cluster.put("v", cluster.old.slice(0, 2), { w: "one" });
  cluster.sim.node(only).crash();
  cluster.start();
  assert.equal(cluster.end(), "down");
});

test("rule M16: a linearizable bucket needs every member once it has a row", () => {
  const cluster = new MoveCluster("linearizable", "same");
  cluster.put("v", [cluster.followers[0]!]);
  cluster.sim.node(cluster.followers[1]!).crash();
  cluster.start();
  assert.equal(cluster.end(), "down");
});

test("rule M17: a log entry that only an absent member has is never chosen", () => {
  const cluster = new MoveCluster("linearizable", "same");
  const { sim, name, bucket } = cluster;
  const node = sim.replicas(cluster.key)[0]!;
  assert.deepEqual(cluster.get(node), []);
  const heal = cluster.drop((_kind, _to, from) => from === node);
  const put = sim.client("c").put(name, "v", { bucket, node, retries: 0 });
  sim.runFor(50);
  sim.node(node).crash();
  answered(sim, put);
  heal();
  cluster.start();
  assert.equal(cluster.end(), "switched");
  let writes = 0;
  sim.observe({ onSend: (_from, _to, message) => void (writes += rowsIn(message)) });
  sim.node(node).restart();
  sim.runFor(5_000);
  assert.equal(writes, 0);
});

/** Returns the number of deltas that a message proposes. */
function rowsIn(message: Message): number {
  if (message.kind !== "commit-log") return 0;
  return message.messages.flatMap((each) => (each.kind === "log-accept" ? each.entry.rows : []))
    .length;
}

test("rule M18: a declaration does not move a bucket that has a key", () => {
  const cluster = new MoveCluster("strict", "same");
  cluster.put("v", cluster.old.slice(0, 2), { w: "one" });
  const { sim, bucket } = cluster;
  sim.propose(
    (layout) => withMoveStarted(layout, bucket, wantedFor(cluster), true) as Layout,
    "n1",
    () => {},
  );
  cluster.until(() => cluster.placement.move !== undefined);
  assert.equal(cluster.end(), "has-keys");
});

function wantedFor({ sim, bucket }: MoveCluster): Catalogue {
  return sim.layout.catalogue.with(bucket, { group: bucket }) as Catalogue;
}

test("rule M19: the switch records a time after every fencing token of the old logs", () => {
  const cluster = new MoveCluster("linearizable", "disjoint");
  const tokens: number[] = [];
  cluster.put("first");
  const release = cluster.holdAt("copying");
  cluster.start();
  cluster.sim.runFor(3_000);
  cluster.drop((_kind, _to, _from, message) => {
    for (const each of message.kind === "commit-log" ? message.messages : []) {
      if (each.kind === "log-accept") tokens.push(each.entry.token);
    }
    return false;
  });
  cluster.put("second");
  const highest = Math.max(...tokens);
  release();
  assert.equal(cluster.end(), "switched");
  assert.ok(highest > 0 && 1_000 * cluster.placement.logFenceMs > highest);
});
