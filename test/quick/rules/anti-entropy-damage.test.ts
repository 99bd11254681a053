/** Anti-entropy meets a damaged row on a, after b has missed a write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KEY, SmallCluster } from "../../support/scenarios/small-cluster.ts";

function withDamagedRow(): SmallCluster {
  const cluster = new SmallCluster().start();
  cluster.put("a", "old");
  cluster.runFor(30_000);
  cluster.disconnect("a", "b");
  cluster.put("a", "new");
  cluster.at("a").damage(KEY);
  return cluster;
}

/** Lets only a and b compare their rows. Returns the first values that a has again. */
function repaired(cluster: SmallCluster): string[] {
  cluster.connect("a", "b");
  for (let step = 0; cluster.at("a").isDamaged(KEY); step++) {
    assert.ok(step < 10_000, "the row stays damaged");
    cluster.transit = cluster.transit.filter(({ from, to, message }) => {
      return message.kind !== "anti-entropy" || (from !== "c" && to !== "c");
    });
    for (const { node } of cluster.members.values()) node.endTick(cluster.now);
    if (cluster.deliver() === 0 && !cluster.complete()) cluster.advance(50);
  }
  return cluster.at("a").values();
}

test("rule A20: a damaged row is not repaired from the one replica that has missed a write", () => {
  assert.deepEqual(repaired(withDamagedRow()), ["new"]);
});

test("anti-entropy: a damaged row gets the only copy while the other replica is down", () => {
  const cluster = withDamagedRow();
  for (const name of "ab") cluster.disconnect(name, "c");
  assert.deepEqual(repaired(cluster), ["old"]);
});
