/** Selection of fallbacks for writes to an unavailable replica, and for reads of their hints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf, type Key } from "#src/core/model/keys/key.ts";
import { bytesOf, KEY, SmallCluster, kindOrCode } from "../../support/scenarios/small-cluster.ts";

const WITH_HINTS = { hintBytesMax: 1e6, hintBytesPerTargetMax: 1e6 } as const;

/** Returns a cluster in which replica b is disconnected from all other nodes. */
function withoutB(others: number): SmallCluster {
  const cluster = new SmallCluster({ owners: 3, others, config: WITH_HINTS });
  for (const name of cluster.members.keys()) if (name !== "b") cluster.disconnect(name, "b");
  return cluster;
}

/** Returns another key with the same replicas and fallbacks as `KEY`. */
function beside(cluster: SmallCluster): Key {
  const { partitioner } = cluster.at("a").node.layout;
  for (let n = 0; ; n++) {
    const key = keyOf("default", `beside ${n}`);
    if (partitioner.of(key) === partitioner.of(KEY)) return key;
  }
}

function firstFallback(cluster: SmallCluster): string {
  cluster.submit("a", { operation: "put", key: beside(cluster), value: bytesOf("v"), w: 3 });
  cluster.acceptWrites("c");
  const [hint] = cluster.drop({ kind: "hint" });
  return hint!.to;
}

test("fallbacks: a fallback that had no time to respond is not marked unresponsive", () => {
  const cluster = new SmallCluster({
    owners: 3,
    others: 3,
    config: { ...WITH_HINTS, inFlightMax: 1 },
  });
  cluster.disconnect("a", "c");
  const requested: string[] = [];
  for (let count = 0; count < 4; count++) {
    // Each new request evicts the completed one, whose fallback was contacted only just now.
    cluster.submit("a", { operation: "put", value: bytesOf("v"), w: 1, timeoutMs: 1_000 });
    cluster.at("a").complete();
    requested.push(...cluster.drop({ kind: "hint" }).map(({ to }) => to));
  }
  assert.equal(requested.length, 4);
  assert.equal(new Set(requested).size, 1, requested.join(" "));
});

test("fallbacks: a read finds a hint on a fallback that was once unresponsive", () => {
  // More fallbacks than a read queries.
  const cluster = withoutB(5);
  const hintHolder = firstFallback(cluster);
  cluster.runFor(2_000);
  // No messages are lost from here on.
  assert.equal(kindOrCode(cluster.put("c", "v", { w: 3 })), "stored");
  assert.equal(cluster.at(hintHolder).eventsOf("hint-stored").length, 1);
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.get("a", { r: 2 })), "found");
});

test("fallbacks: a hint that a full disk has rejected is not reported as stored", () => {
  const cluster = withoutB(5);
  const hintHolder = firstFallback(cluster);
  cluster.runFor(2_000);
  const before = cluster.at(hintHolder).eventsOf("hint-stored").length;
  cluster.at(hintHolder).disk = "full";
  cluster.put("c", "v", { w: 3 });
  assert.equal(cluster.at(hintHolder).eventsOf("hint-stored").length, before);
});

test("fallbacks: a read tries the next fallback when the first does not respond", () => {
  const cluster = withoutB(3);
  const mute = firstFallback(cluster);
  cluster.runFor(2_000, mute);
  const put = cluster.submit("c", {
    operation: "put",
    value: bytesOf("v"),
    w: 3,
    timeoutMs: 1_000,
  });
  cluster.runFor(1_000, mute);
  assert.equal(kindOrCode(cluster.reply(put)), "stored");
  cluster.disconnect("a", "c");
  const get = cluster.submit("a", { operation: "get", r: 2, timeoutMs: 1_000 });
  cluster.runFor(900, mute);
  assert.equal(kindOrCode(cluster.reply(get)), "found");
});

test("fallbacks: a late acknowledgment from a replaced fallback counts", () => {
  const cluster = withoutB(2);
  const id = cluster.submit("a", { operation: "put", value: bytesOf("v"), w: 3, timeoutMs: 2_000 });
  cluster.acceptWrites("c");
  const [first] = cluster.waiting({ kind: "hint" });
  const late = cluster.transit.filter(({ to }) => to === first!.to);
  cluster.drop({ to: first!.to });
  const second = nextFallback(cluster, first!.to);
  // The second fallback receives nothing, and the first was only slow.
  cluster.drop({ to: second });
  cluster.transit.push(...late);
  cluster.runFor(100, second);
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
});

test("fallbacks: without one, the coordinator stores a single hint for an unresponsive replica", () => {
  const cluster = new SmallCluster({ config: WITH_HINTS });
  const id = cluster.submit("a", { operation: "put", value: bytesOf("v"), w: 3, timeoutMs: 2_000 });
  cluster.runFor(2_010, "b");
  assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
  assert.equal(cluster.at("a").eventsOf("hint-stored").length, 1);
});

test("fallbacks: a replica removed by a new layout does not count as a fallback", () => {
  const cluster = new SmallCluster({ others: 1, config: WITH_HINTS });
  for (const name of "bx") cluster.disconnect("c", name);
  // c also stores a hint for b.
  cluster.put("c", "old", { w: 2 });
  cluster.at("c").scramble(KEY);
  cluster.disconnect("a", "b");
  assert.equal(kindOrCode(cluster.put("b", "new", { w: 2 })), "stored");
  cluster.disconnect("a", "x");
  const get = cluster.submit("a", { operation: "get", r: 2 });
  const layout = cluster.layout(2, ["a", "b", "x", "c"], 3);
  cluster.receive("x", "a", { kind: "layout-response", isProvisional: false, layout });
  cluster.run();
  // Only a counts: c cannot read its row, and its hint for b does not replace that row.
  assert.equal(kindOrCode(cluster.reply(get)), "QUORUM_NOT_MET");
});

function nextFallback(cluster: SmallCluster, first: string): string {
  for (let step = 0; step < 100; step++) {
    cluster.advance(10);
    const [hint] = cluster.waiting({ kind: "hint" }).filter(({ to }) => to !== first);
    if (hint !== undefined) return hint.to;
    cluster.drop({ to: first });
    if (cluster.transit.length > 0) cluster.deliver();
    cluster.complete();
  }
  throw new Error("no other fallback was contacted");
}
