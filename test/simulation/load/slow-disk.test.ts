/** A node with a much slower disk than its peers stops coordinating until the disk recovers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { diskHealthMessage } from "#src/core/protocol/messages.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

/** Returns a cluster in which `slow` has detected its degraded disk and notified its peers. */
function withSlow(
  slow: string,
  options: ConstructorParameters<typeof SmallCluster>[0],
): SmallCluster {
  const cluster = new SmallCluster(options);
  const { node } = cluster.at(slow);
  cluster.at(slow).isDiskHeld = true;
  for (let second = 0; second < 20; second++) {
    cluster.submit(slow, { operation: "put", value: bytesOf("v"), w: 1 });
    cluster.advance(1_000);
    cluster.run();
  }
  cluster.at(slow).isDiskHeld = false;
  cluster.run();
  assert.equal(node.subsystems.load.report(cluster.now).disk.isDegraded, true);
  return cluster;
}

test("slow disk: a degraded replica forwards coordination to another replica", () => {
  const cluster = withSlow("a", {});
  const stored = cluster.put("a", "w");
  assert.ok(stored.kind === "stored" && stored.receipt.coordinator !== "a", kindOrCode(stored));
  assert.deepEqual(valuesOf(cluster.get("a")), ["w"]);
  assert.deepEqual(cluster.at("a").values(), ["w"], "the node is still a replica");
  const events = cluster.at("a").eventsOf("disk-degraded");
  assert.equal(events.length, 1);
  assert.ok(events[0]!.latencyMs > 50 && events[0]!.medianMs === 0);
});

test("slow disk: a degraded replica coordinates if no other replica is connected", () => {
  const cluster = withSlow("a", { config: { w: "one", r: "one" } });
  for (const other of "bc") cluster.disconnect("a", other);
  const stored = cluster.put("a", "w");
  assert.ok(stored.kind === "stored" && stored.receipt.coordinator === "a", kindOrCode(stored));
});

test("slow disk: a degraded replica coordinates if the others are connected but unresponsive", () => {
  for (const operation of ["get", "put", "delete"] as const) {
    const cluster = withSlow("a", { config: { w: "one", r: "one" } });
    cluster.advance(1_000);
    const id = cluster.submit("a", { operation, timeoutMs: 1_000 });
    // A delete waits longer, because it must not replace a coordinator that is only slow.
    for (let ms = 0; ms < (operation === "delete" ? 900 : 500); ms += 10) {
      cluster.drop();
      cluster.complete();
      cluster.advance(10);
    }
    assert.notEqual(cluster.reply(id).kind, "failed", operation);
    cluster.runFor(2_000);
    assert.equal(cluster.at("a").node.openRequests, 0);
  }
});

test("slow disk: a node that loses the partition while forwarding a put does not run it locally", () => {
  const cluster = withSlow("a", { config: { w: "one", r: "one" } });
  cluster.advance(1_000);
  const minted = cluster.at("a").eventsOf("dot-minted").length;
  const id = cluster.submit("a", { operation: "put", value: bytesOf("w"), timeoutMs: 1_000 });
  const layout = cluster.layout(2, ["b", "c", "a"], 2);
  cluster.receive("b", "a", { kind: "layout-response", isProvisional: false, layout });
  cluster.complete();
  cluster.drop();
  cluster.advance(1_000);
  assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
  assert.equal(cluster.at("a").eventsOf("dot-minted").length, minted);
});

test("slow disk: a degraded replica coordinates requests that the others reject", () => {
  const cluster = withSlow("a", { config: { w: "one", r: "one" } });
  for (const name of "bc") cluster.at(name).damage(KEY);
  const stored = cluster.put("a", "w");
  assert.ok(stored.kind === "stored" && stored.receipt.coordinator === "a", kindOrCode(stored));
});

test("slow disk: peers forward to healthy replicas until the disk recovers", () => {
  const cluster = withSlow("a", { others: 1 });
  for (const name of ["b", "c", "x"]) {
    assert.deepEqual(
      cluster.at(name).node.subsystems.load.report(cluster.now).disk.degraded,
      ["a"],
      name,
    );
  }
  const stored = cluster.put("x", "w");
  assert.ok(stored.kind === "stored" && stored.receipt.coordinator !== "a", kindOrCode(stored));
  cluster.advance(60_000);
  cluster.run();
  assert.equal(cluster.at("a").eventsOf("disk-recovered").length, 1);
  assert.deepEqual(cluster.at("b").node.subsystems.load.report(cluster.now).disk.degraded, []);
  const again = cluster.put("a", "w");
  assert.ok(again.kind === "stored" && again.receipt.coordinator === "a");
});

test("slow disk: a degraded node is used as a fallback only if there is no other", () => {
  for (const degraded of [["x"], ["y"], ["x", "y"]]) {
    const cluster = new SmallCluster({
      others: 2,
      config: { hintBytesMax: 2 ** 20, hintBytesPerTargetMax: 2 ** 20 },
    });
    for (const name of degraded) {
      cluster.at("a").node.receive(cluster.now, nodeId(name), diskHealthMessage(400, true));
    }
    cluster.disconnect("a", "c");
    const id = cluster.submit("a", { operation: "put", value: bytesOf("v") });
    cluster.acceptWrites("b");
    const [hint] = cluster.waiting({ kind: "hint" });
    assert.ok(hint !== undefined);
    if (degraded.length === 1) assert.ok(!degraded.includes(hint.to), `${hint.to}`);
    cluster.run();
    assert.equal(kindOrCode(cluster.reply(id)), "stored");
  }
});
