/** The rules that give the future owners of a moving bucket every write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import { decodeBlock } from "#src/core/stream/block.ts";
import { MoveCluster } from "../../support/scenarios/move-cluster.ts";

test("rule M1: a write that follows the copy of its row is sent too", () => {
  const cluster = new MoveCluster("linearizable", "overlapping");
  cluster.put("first");
  const release = cluster.holdAt("copying");
  cluster.start();
  cluster.until(() => cluster.copies.every((value) => value === "first"));
  cluster.put("second");
  release();
  assert.equal(cluster.end(), "switched");
  assert.deepEqual(cluster.copies, ["second", "second", "second"]);
});

test("rule M2: a copy is acknowledged only once it is durable", () => {
  const cluster = new MoveCluster("linearizable", "disjoint");
  const [recipient] = cluster.future;
  cluster.put("v");
  cluster.sim.node(recipient!).slowDisk(200);
  const atCredit: unknown[] = [];
  cluster.drop((_kind, _to, from, message) => {
    const payload = "payload" in message ? message.payload : undefined;
    if (from === recipient && payload?.kind === "stream-credit" && payload.storedCount > 0) {
      atCredit.push(cluster.copies[0]);
    }
    return false;
  });
  cluster.start();
  assert.equal(cluster.end(), "switched");
  assert.equal(atCredit[0], "v");
});

test("rule M2: a future owner without space for a copy cancels the move", () => {
  // The copy of the second shape has a dot of its recipient, and is therefore stored on its own.
  for (const shape of ["disjoint", "same"] as const) {
    const cluster = new MoveCluster("strict", shape);
    cluster.put("v");
    cluster.sim.node(cluster.future[0]!).fillDisk();
    cluster.start();
    assert.equal(cluster.end(), "full");
  }
});

test("rule M3: a write that one owner of a Dynamo key has reaches all future owners", () => {
  const cluster = new MoveCluster("strict", "disjoint");
  cluster.put("v", cluster.old.slice(1), { w: "one" });
  cluster.start();
  assert.equal(cluster.end(), "switched");
  assert.deepEqual(cluster.copies, ["v", "v", "v"]);
});

test("rule M3: a bucket that becomes a Dynamo bucket has each write on all owners", () => {
  const cluster = new MoveCluster("linearizable", "same");
  cluster.put("v", [cluster.old[2]!]);
  cluster.start({ kind: "dynamo" });
  assert.equal(cluster.end(), "switched");
  cluster.sim.runFor(100);
  assert.deepEqual(cluster.get(cluster.old[2]!, { r: "one" }), ["v"]);
});

for (const shape of ["same", "overlapping", "disjoint"] as const) {
  test(`rule M4: with ${shape} owners, each sends a row to a different future owner`, () => {
    const cluster = new MoveCluster("linearizable", shape);
    const { old, future } = cluster;
    const behind = old.indexOf(cluster.followers[0]!);
    const others = [0, 1, 2].filter((at) => at !== behind);
    cluster.put("v", [old[behind]!]);
    const sent: string[] = [];
    cluster.drop((_kind, to, from, message) => {
      const payload = "payload" in message ? message.payload : undefined;
      const rows = payload?.kind === "stream-block" ? decodeBlock(payload.block)!.rows : [];
      sent.push(...rows.map(() => `${from} ${to}`));
      return false;
    });
    cluster.start();
    assert.equal(cluster.end(), "switched");
    assert.deepEqual(cluster.copies, ["v", "v", "v"].with(behind, undefined!));
    const pairs = others.flatMap((at) =>
      old[at] === future[at] ? [] : `${old[at]} ${future[at]}`,
    );
    assert.deepEqual(sent.toSorted(), pairs);
    cluster.sim.runFor(100);
    cluster.sim.node(future[others[0]!]!).crash();
    cluster.sim.runFor(500);
    assert.deepEqual(cluster.get(future[behind]!), ["v"]);
  });
}

test("rule M5: an owner whose damaged row has missed an entry is not ready", () => {
  const cluster = new MoveCluster("linearizable", "disjoint");
  const { sim } = cluster;
  cluster.put("first");
  const release = cluster.holdAt("copying");
  cluster.start();
  cluster.until(() => cluster.copies.every((value) => value === "first"));
  // The leader knows its row by now, so no read repairs the damaged one.
  const [damaged, behind] = cluster.followers;
  sim.node(damaged!).damage(cluster.key);
  cluster.put("second", [behind!], { node: sim.replicas(cluster.key)[0]! });
  release();
  sim.runFor(2_000);
  assert.equal(cluster.placement.move?.stage, "copying");
  cluster.allowRepair();
  assert.equal(cluster.end(), "switched");
});

test("rule M5: a damaged row that is not repaired cancels the move", () => {
  const cluster = new MoveCluster("linearizable", "same");
  cluster.put("v");
  cluster.sim.runFor(1_500);
  cluster.sim.node(cluster.old[0]!).damage(cluster.key);
  cluster.start();
  assert.equal(cluster.end(), "damaged");
});

for (const [what, held] of [
  ["refill", "refill-response"],
  ["recovery of its logs", "commit-log"],
] as const) {
  test(`rule M6: an old owner with a new disk is not ready before the ${what}`, () => {
    const cluster = new MoveCluster("linearizable", "disjoint");
    const [lost, , behind] = cluster.old as [NodeId, NodeId, NodeId];
    cluster.put("v", [behind]);
    const release = cluster.drop((kind, to) => kind === held && to === lost);
    cluster.loseDisk(lost);
    cluster.start();
    cluster.sim.runFor(2_000);
    assert.equal(cluster.placement.move?.stage, "copying");
    release();
    assert.equal(cluster.end(), "switched");
    assert.equal(cluster.copies[0], "v");
  });
}

test("rule M7: a moved row outlasts a refill that skips the only other owner that has it", () => {
  const cluster = new MoveCluster("linearizable", "disjoint");
  const { sim } = cluster;
  const [lost, other, behind] = cluster.future as [NodeId, NodeId, NodeId];
  cluster.put("v", [cluster.old[2]!]);
  cluster.start();
  cluster.until(() => cluster.placement.move === undefined);
  sim.runFor(100);
  sim.node(other).crash();
  cluster.loseDisk(lost);
  sim.runFor(12_000);
  sim.node(other).restart();
  cluster.awaitRecovery(lost);
  sim.node(other).crash();
  sim.runFor(500);
  assert.deepEqual(cluster.get(behind), ["v"]);
  cluster.check();
});

test("rule M12: a future owner that has lost its disk gets its copies again", () => {
  const cluster = new MoveCluster("linearizable", "disjoint");
  cluster.put("v", [cluster.old[2]!]);
  const release = cluster.holdAt("copying");
  cluster.start();
  cluster.until(() => cluster.copies[0] === "v");
  cluster.sim.runFor(100);
  cluster.loseDisk(cluster.future[0]!);
  cluster.awaitRecovery(cluster.future[0]!);
  release();
  assert.equal(cluster.end(), "switched");
  assert.deepEqual(cluster.copies, ["v", "v", undefined]);
});

test("bucket move: only a new boot of its recipient makes a member send its rows again", () => {
  const cluster = new MoveCluster("linearizable", "disjoint");
  const { sim, old, future } = cluster;
  cluster.put("v");
  const release = cluster.holdAt("copying");
  cluster.start();
  sim.runFor(500);
  const senders = new Set<string>();
  cluster.drop((_kind, _to, from, message) => {
    if ("payload" in message && message.payload.kind === "stream-block") senders.add(from);
    return false;
  });
  const cut = sim.network.partition([old[1]!], [future[1]!]);
  sim.node(future[0]!).crash();
  sim.node(future[0]!).restart();
  sim.runFor(8_000);
  cut.heal();
  sim.runFor(2_000);
  release();
  assert.equal(cluster.end(), "switched");
  assert.deepEqual([...senders], [old[0]]);
});

test("rule M13: the report of a sender that has not noticed a lost disk does not count", () => {
  const cluster = new MoveCluster("strict", "disjoint");
  const { sim, old, future } = cluster;
  // The leader must stay connected to both.
  const at = [0, 1, 2].find((each) => old[each] !== "n1" && future[each] !== "n1")!;
  cluster.put("v", old.toSpliced(at, 1), { w: "one" });
  const release = cluster.holdAt("copying");
  cluster.start();
  cluster.until(() => cluster.copies[at] === "v");
  sim.runFor(100);
  sim.network.partition([old[at]!], [future[at]!]);
  cluster.loseDisk(future[at]!);
  sim.runFor(1_000);
  release();
  cluster.until(() => cluster.placement.move?.stage === "fenced");
  assert.equal(cluster.end(), "slow");
});

for (const bucket of ["strict", "linearizable"] as const) {
  test(`rule M14: a disk that is lost after its last report is refilled later, ${bucket}`, () => {
    const cluster = new MoveCluster(bucket, "disjoint");
    const at = cluster.future.findIndex((id) => id !== "n1");
    cluster.put("v", [cluster.old[2]!]);
    const release = cluster.holdStepAfter("fenced");
    // The senders have no time to replace the copies.
    const heal = cluster.drop((kind, _to, from) => {
      return kind === "stream" && cluster.old.includes(from as NodeId);
    });
    cluster.loseDisk(cluster.future[at]!);
    cluster.sim.runFor(1_500);
    release();
    assert.equal(cluster.end(), "switched");
    heal();
    cluster.awaitRecovery(cluster.future[at]!);
    assert.equal(cluster.copies[at], "v");
    cluster.check();
  });

  test(`bucket move: full old owners need no space for it, ${bucket}`, () => {
    const cluster = new MoveCluster(bucket, "disjoint");
    const { sim, old } = cluster;
    cluster.put("first");
    // The disks fill one after the other, so the first one misses a write.
    sim.node(old[2]!).fillDisk();
    cluster.put("second");
    for (const node of old) sim.node(node).fillDisk();
    const refused = sim.client("c").put(cluster.name, "third", { bucket, node: old[0]! });
    cluster.until(() => refused.isDone);
    assert.notEqual(refused.entry.status, "ok");
    cluster.start();
    assert.equal(cluster.end(), "switched");
    cluster.until(() => old.every((node) => sim.contents(node).length === 0));
    assert.deepEqual(cluster.get(cluster.future[0]!), ["second"]);
    cluster.put("fourth");
  });
}

test("bucket move: a full owner that lacks a write cancels a change of kind", () => {
  const cluster = new MoveCluster("linearizable", "same");
  cluster.put("v", [cluster.old[2]!]);
  cluster.sim.node(cluster.old[2]!).fillDisk();
  cluster.start({ kind: "dynamo" });
  assert.equal(cluster.end(), "full");
});

test("rule M15: a copy with a dot of its owner reserves a later actor epoch", () => {
  const cluster = new MoveCluster("strict", "same");
  const { sim, target, key } = cluster;
  const minted = new Map<NodeId, number>();
  sim.observe({
    onEvent: (node, event) => {
      if (event.kind === "dot-minted") minted.set(node, event.epoch);
    },
  });
  cluster.put("v");
  cluster.start();
  assert.equal(cluster.end(), "switched");
  assert.equal(minted.size, 1);
  for (const [node, epoch] of minted) {
    assert.ok(decodeRow(sim.storedRow(node, target, key) as Uint8Array)!.reservedEpoch > epoch);
  }
});

test("rule M20: a tombstone is not collected while a copy lacks it", () => {
  const cluster = new MoveCluster("strict", "disjoint");
  const { sim, name, bucket } = cluster;
  cluster.put("v");
  const release = cluster.holdAt("copying");
  cluster.start();
  cluster.until(() => cluster.copies.every((value) => value === "v"));
  const heal = cluster.drop((kind) => kind === "stream");
  const deleted = sim.client("c").delete(name, { bucket, node: cluster.old[0]! });
  cluster.until(() => deleted.isDone);
  sim.runFor(30_000);
  heal();
  release();
  assert.equal(cluster.end(), "switched");
  sim.runFor(100);
  assert.deepEqual(cluster.get(cluster.future[0]!), []);
  cluster.until(() => sim.members.every((node) => sim.contents(node).length === 0));
});
