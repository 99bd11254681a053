/** Buckets with a size limit reject writes or evict their least recently used keys. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { Evictor } from "#src/core/replica/size-limit/evictor.ts";
import { RecencyIndex } from "#src/core/replica/size-limit/recency-index.ts";
import { SizeLimits } from "#src/core/replica/size-limit/size-limits.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { mergedRecord } from "../../support/simulator/checks/storage/stored-records.ts";
import type { OperationOptions } from "#src/sim/cluster/clients.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { answered, done } from "../../support/scenarios/answered.ts";
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

type Eviction = Parameters<Evictor["evict"]>;

const LIMIT = 100;
const CACHE: BucketSettings = { maxKeys: LIMIT, policy: "lru" };

function cluster(settings?: BucketSettings, options: Partial<SimulationOptions> = {}): Simulation {
  const buckets = settings === undefined ? {} : { default: settings };
  const sim = new Simulation({ seed: 1, nodes: 5, buckets, ...options });
  sim.runFor(1_000);
  return sim;
}

function names(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}${index}`);
}

function isLive(sim: Simulation, key: string): boolean {
  return !mergedRecord(sim, keyIn("default", key)).isTombstone;
}

function liveCount(sim: Simulation): number {
  return sim.keys.filter((key) => !mergedRecord(sim, key).isTombstone).length;
}

/** Writes the keys, 20 at a time, and returns the most live keys after any group. */
function write(sim: Simulation, keys: readonly string[], options: OperationOptions = {}): number {
  let most = 0;
  for (let at = 0; at < keys.length; at += 20) {
    const puts = keys.slice(at, at + 20).map((key) => sim.client("c").put(key, "v", options));
    for (const put of puts) done(sim, put);
    most = Math.max(most, liveCount(sim));
  }
  return most;
}

function assertAtLimit(sim: Simulation): void {
  sim.runFor(1_000);
  const count = liveCount(sim);
  assert.ok(count >= 0.9 * LIMIT && count <= LIMIT, `${count} keys`);
}

/** Returns a cache that is far above its limit, and whose eviction makes no progress. */
function stalledCluster(t: TestContext): Simulation {
  t.mock.method(Evictor.prototype, "run", () => true);
  const sim = cluster();
  write(sim, names("k", 300));
  sim.changeBucket("default", { maxKeys: 10, policy: "lru" }, sim.nodes[0]!);
  sim.runFor(2_000);
  return sim;
}

function failureOf(sim: Simulation, operation: ClientOperation): string | undefined {
  return answered(sim, operation).entry.code;
}

test("size limit: a cache that gets ten times its limit stays near it, without tombstones", () => {
  const sim = cluster(CACHE);
  const most = write(sim, names("k", 10 * LIMIT));
  assert.ok(most <= 1.2 * LIMIT, `${most} keys`);
  assertAtLimit(sim);
  assert.ok(names("k", 8 * LIMIT).every((key) => !isLive(sim, key)));
  sim.runFor(20_000);
  assert.deepEqual(sim.tombstones, []);
});

test("size limit: a read with R=1 through any node protects a key", () => {
  const sim = cluster(CACHE);
  const hot = names("hot", 20);
  write(sim, hot);
  for (let round = 0; round < 15; round++) {
    write(sim, names(`cold${round}-`, 20));
    for (const [index, key] of hot.entries()) {
      sim.client("c").get(key, { r: "one", node: sim.nodes[index % sim.nodes.length]! });
    }
    sim.runFor(50);
  }
  assert.ok(hot.every((key) => isLive(sim, key)));
  assertAtLimit(sim);
});

test("size limit: keys with the same coordinator can use the whole limit", () => {
  const sim = cluster(CACHE);
  const spread = names("k", LIMIT);
  write(sim, spread);
  sim.runFor(1_000);
  const skewed = names("s", 15 * LIMIT).filter((key) => {
    return sim.replicas(keyIn("default", key))[0] === sim.nodes[0];
  });
  write(sim, skewed);
  assertAtLimit(sim);
  assert.ok(spread.every((key) => !isLive(sim, key)));
});

test("size limit: the limit holds while a node is down, and after all nodes restart", () => {
  const sim = cluster(CACHE);
  const [down, node] = sim.nodes;
  write(sim, names("a", LIMIT));
  sim.node(down!).crash();
  sim.runFor(1_000);
  write(sim, names("b", 2 * LIMIT), { node: node! });
  assertAtLimit(sim);
  sim.node(down!).restart();
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: 30_000 }));
  for (const each of sim.nodes) sim.node(each).crash();
  for (const each of sim.nodes) sim.node(each).restart();
  sim.runFor(5_000);
  write(sim, names("c", LIMIT / 2));
  assertAtLimit(sim);
  assert.ok(names("a", LIMIT).every((key) => !isLive(sim, key)));
});

test("size limit: a connected node that is not a member does not delay eviction", () => {
  const sim = cluster();
  sim.changeMembers(sim.nodes.slice(0, 4), "n1", () => {});
  assert.ok(sim.runUntil(() => sim.isRebalanced && sim.members.length === 4, { within: 60_000 }));
  sim.changeBucket("default", CACHE, "n1");
  sim.runFor(1_000);
  write(sim, names("k", 2 * LIMIT), { node: "n1" });
  assertAtLimit(sim);
});

test("size limit: a new limit applies to the keys that the bucket already has", () => {
  const sim = cluster();
  write(sim, names("k", 4 * LIMIT));
  sim.changeBucket("default", CACHE, sim.nodes[0]!);
  sim.runFor(2_000);
  assertAtLimit(sim);
});

test("size limit: a full bucket rejects new keys, but allows overwrites and deletes", () => {
  const sim = cluster({ maxKeys: 20 });
  const client = sim.client("c");
  write(sim, names("k", 20));
  sim.runFor(200);
  for (const node of sim.nodes) {
    const outcome = answered(sim, client.put("new", "v", { node })).outcome;
    assert.equal(outcome?.kind === "failed" && outcome.code, "BUCKET_FULL");
  }
  done(sim, client.put("k0", "other"));
  done(sim, client.delete("k1"));
  sim.runFor(200);
  done(sim, client.put("new", "v"));
  assert.equal(liveCount(sim), 20);
});

test("size limit: a value above the limit fails instead of emptying the cache", () => {
  const sim = cluster({ maxBytes: 1_000, policy: "lru" });
  write(sim, names("k", 5));
  const { outcome } = answered(sim, sim.client("c").put("large", "x".repeat(1_000)));
  assert.equal(outcome?.kind === "failed" && outcome.code, "BUCKET_FULL");
  assert.equal(liveCount(sim), 5);
});

test("size limit: a mutation that a stall rejects does not get a second coordinator", (t) => {
  const sim = stalledCluster(t);
  const replicas = sim.replicas(keyIn("default", "counter"));
  const node = sim.nodes.find((each) => !replicas.includes(each))!;
  const before = sim.eventCount("request-forwarded");
  assert.equal(failureOf(sim, sim.client("c").add("counter", 1, { node })), "OVERLOADED");
  assert.equal(sim.eventCount("request-forwarded") - before, 1);
});

test("size limit: a delete waits in a stall only behind a write of its key", (t) => {
  const sim = stalledCluster(t);
  const client = sim.client("c");
  done(sim, client.delete("k0"));
  const node = sim.replicas(keyIn("default", "k1"))[0]!;
  const writes = [client.put("k1", "v", { node }), client.delete("k1", { node })];
  sim.runFor(100);
  assert.ok(writes.every(({ isDone }) => !isDone));
  t.mock.restoreAll();
  for (const each of writes) done(sim, each);
  assert.ok(!isLive(sim, "k1"));
});

test("size limit: a replica that takes over a forwarded mutation applies the limit", () => {
  const sim = cluster({ maxKeys: 20 });
  write(sim, names("k", 20));
  sim.runFor(2_000);
  const [preferred, node] = sim.replicas(keyIn("default", "counter"));
  sim.node(preferred!).crash();
  assert.equal(failureOf(sim, sim.client("c").add("counter", 1, { node: node! })), "BUCKET_FULL");
});

test("size limit: a batch counts with the keys that it adds and removes", () => {
  const sim = cluster({ maxKeys: 2 });
  const batch = (...values: (string | undefined)[]): ClientOperation => {
    sim.runFor(200);
    return sim.client("c").atomicBatch(values.map((value, at) => ({ key: `["p",${at}]`, value })));
  };
  assert.equal(failureOf(sim, batch("a", "b", "c")), "BUCKET_FULL");
  done(sim, batch("a", "b"));
  done(sim, batch("c", "d"));
  done(sim, batch(undefined, "e", "f"));
  assert.equal(liveCount(sim), 2);
});

test("size limit: a write that waits in a stall still waits after a layout change", (t) => {
  const sim = stalledCluster(t);
  const puts = names("new", 20).map((key) => sim.client("c").put(key, "v", { timeoutMs: 8_000 }));
  sim.runFor(50);
  sim.changeMembers(sim.nodes.slice(0, 4), sim.nodes[0]!, () => {});
  for (const put of puts) sim.runUntil(() => put.isDone, { within: 10_000 });
  assert.equal(sim.members.length, 4);
  assert.ok(names("new", 20).every((key) => !isLive(sim, key)));
});

test("size limit: a tiny cache rejects the part of a burst that it cannot evict in time", () => {
  const sim = cluster({ maxKeys: 20, policy: "lru" }, { nodes: 3, network: { delayMs: 20 } });
  write(sim, names("old", 20));
  sim.runFor(1_000);
  const puts = names("k", 400).map((key) => sim.client("c").put(key, "v", { node: "n1" }));
  assert.ok(sim.runUntil(() => puts.every(({ isDone }) => isDone), { within: 10_000 }));
  const results = puts.map(({ outcome }) => (outcome?.kind === "failed" ? outcome.code : "ok"));
  assert.deepEqual(new Set(results), new Set(["ok", "OVERLOADED"]));
  sim.runFor(1_000);
  assert.ok(liveCount(sim) <= 20);
});

for (const [nodes, hintedHandoff] of [
  [3, true],
  [5, true],
  [3, false],
  [5, false],
] as const) {
  const hints = hintedHandoff ? "with hints" : "without hints";
  test(`size limit: the stale rows of one of ${nodes} nodes evict no live key, ${hints}`, () => {
    const sim = cluster(undefined, { nodes, config: { hintedHandoff } });
    write(sim, names("old", 3 * LIMIT));
    sim.node("n1").crash();
    sim.runFor(1_000);
    sim.changeBucket("default", { maxKeys: 30, policy: "lru" }, "n2");
    sim.runFor(3_000);
    const evicted = sim.eventCount("key-evicted");
    sim.node("n1").restart();
    assert.ok(sim.runUntil(() => sim.hints.length === 0 && sim.converged, { within: 60_000 }));
    sim.runFor(3_000);
    assert.equal(sim.eventCount("key-evicted"), evicted);
  });
}

test("size limit: a stale node evicts no key before the reports of its peers arrive", (t) => {
  const sim = cluster(undefined, { nodes: 3 });
  write(sim, names("old", 3 * LIMIT));
  sim.node("n1").crash();
  sim.runFor(1_000);
  sim.changeBucket("default", { maxKeys: 30, policy: "lru" }, "n2");
  sim.runFor(3_000);
  const evicted = sim.eventCount("key-evicted");
  t.mock.method(SizeLimits.prototype, "receive", () => {});
  sim.node("n1").restart();
  sim.runFor(1_000);
  t.mock.restoreAll();
  sim.runFor(5_000);
  assert.equal(sim.eventCount("key-evicted"), evicted);
});

test("size limit: peers that never report delay eviction only for a while", (t) => {
  const sim = cluster(CACHE, { nodes: 3 });
  t.mock.method(SizeLimits.prototype, "receive", () => {});
  for (const node of sim.nodes) sim.node(node).crash();
  for (const node of sim.nodes) sim.node(node).restart();
  sim.runFor(1_000);
  write(sim, names("k", 2 * LIMIT));
  assert.equal(sim.eventCount("key-evicted"), 0);
  assert.ok(sim.runUntil(() => sim.eventCount("key-evicted") > 0, { within: 15_000 }));
});

for (const policy of ["lru", "reject"] as const) {
  test(`size limit: expired keys make room under ${policy} while a member is down`, () => {
    const sim = cluster({ maxKeys: 40, policy });
    write(sim, names("old", 20));
    write(sim, names("expiring", 20), { ttlMs: 1_000 });
    sim.node("n5").crash();
    sim.runFor(5_000);
    write(sim, names("new", 15), { node: "n1" });
    sim.runFor(1_000);
    assert.ok([...names("old", 20), ...names("new", 15)].every((key) => isLive(sim, key)));
  });
}

test("size limit: a local write to a full cache does not wait for another region", () => {
  const [regions, regionDelayMs] = [["eu", "us", "eu", "us", "eu", "us"], 100];
  const sim = cluster(CACHE, { nodes: 6, regions, regionDelayMs });
  const local = { r: "local-quorum", w: "local-quorum", node: "n1" } as const;
  for (const key of names("k", 4 * LIMIT)) {
    const startedAt = sim.now;
    done(sim, sim.client("c").put(key, "v", local));
    assert.ok(sim.now - startedAt < regionDelayMs, `${key} took ${sim.now - startedAt} ms`);
    sim.runFor(10);
    assert.ok(liveCount(sim) <= 1.2 * LIMIT, `${liveCount(sim)} keys`);
  }
  assertAtLimit(sim);
});

test("size limit: a local write does not wait for an eviction that needs a lost region", (t) => {
  const regions = ["eu", "us", "eu", "us", "eu", "us"];
  const sim = cluster({ ...CACHE, maxKeys: 12 }, { nodes: 6, regions, regionDelayMs: 5 });
  const local = { r: "local-quorum", w: "local-quorum", node: "n1" } as const;
  const isOwn = (key: string): boolean => sim.replicas(keyIn("default", key))[0] === "n1";
  const keys = names("k", 300).filter(isOwn);
  write(sim, keys.slice(0, 12));
  sim.runFor(3_000);
  // The eviction of a large collection reads a quorum of all regions.
  t.mock.method(RecencyIndex.prototype, "hasChunks", () => true);
  for (const node of ["n2", "n4", "n6"]) sim.node(node).pause();
  for (const key of keys.slice(12, 18)) {
    const startedAt = sim.now;
    done(sim, sim.client("c").put(key, "v", local));
    assert.ok(sim.now - startedAt < 150, `${key} took ${sim.now - startedAt} ms`);
  }
});

test("size limit: a write waits only briefly for peers that do not evict", (t) => {
  const sim = cluster(CACHE, { nodes: 3 });
  const isOwn = (key: string): boolean => sim.layout.ownersOf(keyIn("default", key))[0] === "n1";
  const old = names("old", 2 * LIMIT).filter((key) => !isOwn(key));
  write(sim, old.slice(0, LIMIT));
  sim.runFor(5_000);
  // The peers have the oldest keys, and act as if they counted a size within the limit.
  const evict = Reflect.get(Evictor.prototype, "evict");
  t.mock.method(Evictor.prototype, "evict", function (this: Evictor, ...args: Eviction) {
    if (sim.layout.ownersOf(args[2])[0] === "n1") evict.apply(this, args);
  });
  const waits = names("new", LIMIT)
    .filter(isOwn)
    .map((key) => {
      const startedAt = sim.now;
      done(sim, sim.client("c").put(key, "v", { node: "n1" }));
      return sim.now - startedAt;
    });
  const longest = Math.max(...waits);
  assert.ok(longest > 50 && longest < sim.config.fallbackDelayMs, `${longest} ms`);
});

test("size limit: two regions do not both evict the same excess", () => {
  const regions = ["eu", "us", "eu", "us", "eu", "us"];
  const sim = cluster(undefined, { nodes: 6, regions, regionDelayMs: 100 });
  write(sim, names("k", 2 * LIMIT), { w: "one" });
  sim.runFor(3_000);
  sim.changeBucket("default", CACHE, sim.nodes[0]!);
  sim.runFor(3_000);
  const count = liveCount(sim);
  assert.ok(count >= 0.8 * LIMIT && count <= LIMIT, `${count} keys`);
});

test("size limit: values count again when they return after a clock is set back", (t) => {
  trustOwnClocks(t);
  const sim = cluster({ maxKeys: 20, policy: "reject" }, { nodes: 3 });
  write(sim, names("k", 20), { ttlMs: 3_600_000 });
  for (const jumpMs of [24 * 3_600_000, -24 * 3_600_000]) {
    sim.node("n1").jumpClock(jumpMs);
    sim.runFor(5_000);
  }
  assert.equal(liveCount(sim), 20);
  for (const key of names("new", 10)) {
    assert.equal(failureOf(sim, sim.client("c").put(key, "v", { node: "n1" })), "BUCKET_FULL");
  }
});

test("size limits: reports that arrive out of order do not cause ever more reports", () => {
  const network = { delayMsMean: 100, inOrder: false };
  const sim = cluster(CACHE, { nodes: 7, network, config: { requestTimeoutMs: 10_000 } });
  sim.runFor(1_000);
  write(sim, names("k", 40));
  let reports = 0;
  sim.observe({
    onSend: (_from, _to, { kind }) => {
      if (kind === "size-limit") reports++;
    },
  });
  for (const node of [...sim.nodes, ...sim.nodes]) {
    sim.node(node).crash();
    sim.node(node).restart();
    sim.runFor(500);
  }
  // Each of seven nodes reports to six peers for 7 s, at most ten times per second.
  assert.ok(reports <= 7 * 6 * 7 * 10, `${reports} reports`);
});
