/** The rules by which anti-entropy repairs every difference, and a random test against a model. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import { EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { decodeRecord, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import {
  Cluster,
  type ClusterOptions,
  LOSSY,
  RELIABLE,
  taggedKey,
  type TestReplica,
} from "#src/core/repair/anti-entropy/cluster.fixture.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "#src/core/repair/anti-entropy/config.ts";
import { LeafListing } from "#src/core/repair/anti-entropy/leaf-listing.ts";
import { SHARES_PER_LEAF } from "#src/core/repair/anti-entropy/messages.ts";
import { RecentWrites } from "#src/core/repair/anti-entropy/recent-writes.ts";
import { RepairSchedule } from "#src/core/repair/anti-entropy/schedule.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { keyHash, leafOf } from "#src/core/storage/merkle-tree.ts";

const KEY = taggedKey(0);
/** No write counts as recent after this time. */
const QUIET_MS = 2 * DEFAULT_ANTI_ENTROPY_CONFIG.recentMs;

/** Returns the first keys that have the same value of `classOf`. */
function collidingKeys(count: number, classOf: (key: Key) => number): readonly Key[] {
  const classes = new Map<number, Key[]>();
  for (let n = 0; ; n++) {
    const key = taggedKey(n);
    const name = classOf(key);
    classes.set(name, [...(classes.get(name) ?? []), key]);
    if (classes.get(name)!.length === count) return classes.get(name)!;
  }
}

const OF_ONE_LEAF = collidingKeys(6, (key) => leafOf(keyHash(key)));

/** Returns two replicas that have verified each other. */
function twoReplicas(options: ClusterOptions = {}): [Cluster, TestReplica, TestReplica] {
  const cluster = new Cluster("convergence", { owners: 2, ...options });
  cluster.start();
  cluster.run(100);
  for (const { events } of cluster.owners) events.length = 0;
  return [cluster, cluster.owners[0]!, cluster.owners[1]!];
}

/** Lets the first replica start one round, and returns its result and its counts of keys. */
function oneRound(cluster: Cluster): unknown[] {
  const node = cluster.owners[0]!;
  node.events.length = 0;
  let requests = 0;
  cluster.holds = ({ kind }) => kind === "root-request" && ++requests > 1;
  node.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(100);
  cluster.holds = () => false;
  const { result, keysMoved, keysUnchanged, keysRecent, keysStuck } = node.finished()[0]!;
  const counts = Object.entries({ keysMoved, keysUnchanged, keysRecent, keysStuck });
  return [result, Object.fromEntries(counts.filter(([, count]) => count > 0))];
}

function putEverywhere(cluster: Cluster, key: Key): void {
  const [first, ...others] = cluster.owners;
  const delta = first!.put(key, `at ${cluster.now}`);
  for (const other of others) other.merge(cluster.partition, key, delta);
}

test("rule A8: one round leaves both sides with the merge of each record that differs", () => {
  const [cluster, left, right] = twoReplicas({ config: { messageBytesMax: 100, sliceRows: 2 } });
  const changes: readonly ((here: TestReplica, there: TestReplica, key: Key) => unknown)[] = [
    (here, _there, key) => here.put(key, "newer"),
    (here, _there, key) => here.delete(key),
    (here, there, key) => [here.put(key, "one"), there.put(key, "other")],
    (here, there, key) => [here.delete(key), there.put(key, "survives")],
    (here, _there, key) => here.put(`${key} new` as Key, "only here"),
  ];
  for (const [index, change] of [...changes, ...changes].entries()) {
    putEverywhere(cluster, taggedKey(index));
    if (index < changes.length) change(left, right, taggedKey(index));
    else change(right, left, taggedKey(index));
  }
  // These keys are equal, except for one, so their leaf is listed.
  for (const key of OF_ONE_LEAF) putEverywhere(cluster, key);
  right.put(OF_ONE_LEAF[0]!, "newer");
  const keys = [...left.rows.keys(), ...right.rows.keys()];
  const merged = keys.map(
    (key) => [key, encodeRecord(left.get(key).join(right.get(key)))] as const,
  );
  cluster.run(QUIET_MS);
  const verifiedAt = left.repair.verifiedAt(cluster.partition, right.id);
  assert.deepEqual(oneRound(cluster), ["repaired", { keysMoved: 11 }]);
  for (const { rows } of cluster.owners) assert.deepEqual(rows, new Map(merged));
  assert.equal(left.repair.verifiedAt(cluster.partition, right.id), verifiedAt);
  cluster.run(1_000);
  left.repair.execute(cluster.now, 1, { kind: "status", partition: undefined, from: 0 });
  assert.deepEqual(left.repair.progress(cluster.now), { done: 1, total: 1, waiting: 0, etaMs: 0 });
  assert.deepEqual(left.repairedAsOf.filter((asOf) => asOf > QUIET_MS).length, 1);
  assert.deepEqual(left.compared.at(-1), []);
  assert.deepEqual([left.repair.openRounds, right.repair.openRounds], [0, 0]);
  assert.deepEqual([left.deadlines.count, right.deadlines.count], [1, 1], "no push stays open");
});

test("anti-entropy: one round repairs more keys than fit into a slice of the comparison", () => {
  const [cluster, left, right] = twoReplicas();
  for (let n = 0; n < 300; n++) right.put(taggedKey(n), "v");
  cluster.run(QUIET_MS);
  assert.deepEqual(oneRound(cluster), ["repaired", { keysMoved: 300 }]);
  assert.equal(left.rows.size, 300);
});

test("anti-entropy: a round waits for the rows that it compares, and for the scheduler", () => {
  const [cluster, left, right] = twoReplicas();
  right.put(KEY, "v");
  cluster.run(QUIET_MS);
  left.isLoading = true;
  left.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(50);
  [left.isLoading, left.isBusy] = [false, true];
  cluster.run(500);
  assert.equal(left.rows.size, 0);
  left.isBusy = false;
  cluster.run(200);
  assert.ok(cluster.areEqual);
});

test("anti-entropy: a round repairs its keys although loading them outlasts the peer's idle timeout", () => {
  const [cluster, left, right] = twoReplicas();
  right.put(KEY, "v");
  cluster.run(QUIET_MS);
  left.isLoading = true;
  left.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(12_000);
  left.isLoading = false;
  cluster.run(100);
  assert.equal(left.finished()[0]?.result, "repaired");
});

test("rule A9: a damaged row on either side gets the other side's record", () => {
  const [cluster, left, right] = twoReplicas();
  for (const [n, replica] of [left, right].entries()) {
    putEverywhere(cluster, taggedKey(n));
    replica.damage(taggedKey(n));
  }
  cluster.run(QUIET_MS);
  assert.deepEqual(oneRound(cluster), ["repaired", { keysMoved: 2 }]);
  assert.ok(cluster.areEqual);
});

test("rule A4: a row without a readable copy keeps both sides from verifying the pair", () => {
  const [cluster, left, right] = twoReplicas();
  left.setRow(KEY, DAMAGED);
  right.setRow(KEY, DAMAGED);
  left.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(6_000);
  assert.ok(left.repair.verifiedAt(cluster.partition, right.id)! < 100);
  assert.ok(right.repair.verifiedAt(cluster.partition, left.id)! < 100);
  assert.equal(left.repair.progress(cluster.now).done, 0);
  for (const replica of [left, right]) replica.rows.clear();
  cluster.run(40_000);
  assert.equal(left.repair.progress(cluster.now).done, 1);
});

test("anti-entropy: a round that can repair nothing is stuck, and not repeated at once", () => {
  const [cluster, left, right] = twoReplicas();
  const [absentThere, absentHere, rejected] = OF_ONE_LEAF;
  left.setRow(absentThere!, DAMAGED);
  right.setRow(absentHere!, DAMAGED);
  right.rejected.add(rejected!);
  left.put(rejected!, "no room");
  cluster.run(QUIET_MS);
  const startedAt = cluster.now;
  assert.deepEqual(oneRound(cluster), ["stuck", { keysMoved: 1, keysUnchanged: 1, keysStuck: 2 }]);
  assert.deepEqual([cluster.held, left.repairedAsOf.at(-1)], [[], startedAt - QUIET_MS]);
  assert.deepEqual([left.rows.get(absentThere!), right.rows.has(absentThere!)], [DAMAGED, false]);
});

test("anti-entropy: both sides report the keys that they have listed", () => {
  const [cluster, left, right] = twoReplicas();
  for (const key of OF_ONE_LEAF) left.put(key, "missed");
  right.put(OF_ONE_LEAF[0]!, "concurrent");
  cluster.run(QUIET_MS);
  oneRound(cluster);
  const status = { kind: "status", partition: undefined, from: 0 } as const;
  assert.deepEqual(
    [left, right].map(({ repair }) => repair.execute(cluster.now, 1, status).keysListed),
    [OF_ONE_LEAF.length, 1],
  );
});

test("anti-entropy: a recent key is skipped, and its leaf too unless the partition is urgent", () => {
  const [cluster, left, right] = twoReplicas();
  const [old, recentHere, recentThere] = OF_ONE_LEAF;
  right.put(old!, "missed");
  cluster.run(QUIET_MS);
  left.put(recentHere!, "in flight");
  right.put(recentThere!, "in flight");
  const startedAt = cluster.now;
  assert.deepEqual(oneRound(cluster), ["unstable", {}]);
  assert.deepEqual(left.compared.at(-1), [leafOf(keyHash(old!))]);
  assert.equal(left.repairedAsOf.at(-1), startedAt - QUIET_MS);
  left.isUrgent = true;
  assert.deepEqual(oneRound(cluster), ["repaired", { keysMoved: 1, keysRecent: 2 }]);
});

test("rule A10: every pair is compared although its peer keeps missing writes", () => {
  const peer = nodeId("far");
  const schedule = new RepairSchedule(DEFAULT_ANTI_ENTROPY_CONFIG, new Random(1), () => true);
  const pairs = Array.from({ length: 32 }, (_, partition) => ({ partition, peer }));
  schedule.setPairs(0, pairs);
  // A round takes 100 ms. From the fifth second on, the peer misses a write every second.
  for (let now = 0; now < 60_000; now += 100) {
    if (now >= 5_000 && now % 1_000 === 0) schedule.onWriteMissed(now - 1, peer);
    const pair = schedule.take(now);
    if (pair !== undefined) schedule.onInSync(now + 99, pair, now);
  }
  const oldest = Math.min(...pairs.map(({ partition }) => schedule.verifiedAt(partition, peer)!));
  assert.ok(oldest > 50_000, `a pair was last compared at ${oldest} ms`);
});

test("anti-entropy: repairs with one replica do not postpone the comparison with another", () => {
  const schedule = new RepairSchedule(DEFAULT_ANTI_ENTROPY_CONFIG, new Random(1), () => true);
  const [lagging, other] = ["a", "b"].map((name) => ({ partition: 0, peer: nodeId(name) }));
  schedule.setPairs(0, [lagging!, other!]);
  schedule.onRefilled(0, 1);
  for (let now = 0; now < 20_000; now += 1_000) {
    const pair = schedule.take(now)!;
    if (pair.peer === other!.peer) schedule.onInSync(now, pair, now);
    else schedule.onResult(now, pair, "repaired");
  }
  assert.ok(schedule.verifiedAt(0, other!.peer)! > 10_000);
});

test("rule A3: a write that is missed at the instant of a verification needs another one", () => {
  const schedule = new RepairSchedule(DEFAULT_ANTI_ENTROPY_CONFIG, new Random(1), () => true);
  schedule.setPairs(0, [{ partition: 0, peer: nodeId("a") }]);
  const pair = schedule.take(0)!;
  schedule.onWriteMissed(0, pair.peer);
  schedule.onInSync(1, pair, 0);
  assert.equal(schedule.nextDue, 1 + DEFAULT_ANTI_ENTROPY_CONFIG.retryMs);
});

test("rule A11: an old difference is repaired although its leaf changes during every round", () => {
  const [cluster, left] = twoReplicas({ config: { intervalMs: 8_000 } });
  const [cold, hot] = OF_ONE_LEAF;
  left.put(cold!, "missed");
  cluster.holds = ({ kind }) => {
    if (kind === "branches-response" || kind === "leaves-request") putEverywhere(cluster, hot!);
    return false;
  };
  cluster.run(25_000);
  assert.ok(cluster.areEqual);
});

test("rule A12: leaves that cannot be repaired do not keep the others from being listed", () => {
  const [cluster, left, right] = twoReplicas({ config: { listingKeysMax: 1, intervalMs: 4_000 } });
  const keys = [0, 1, 2, 3].map(taggedKey);
  keys.sort((one, other) => leafOf(keyHash(one)) - leafOf(keyHash(other)));
  for (const key of keys) left.put(key, "v");
  for (const key of keys.toSpliced(2, 1)) right.rejected.add(key);
  cluster.run(30_000);
  assert.deepEqual([...right.rows.keys()], [keys[2]]);
});

test("anti-entropy: a leaf that exceeds a listing is repaired in several rounds, each key once", () => {
  const [cluster, left, right] = twoReplicas({ config: { listingKeysMax: 1, intervalMs: 4_000 } });
  for (const [n, key] of OF_ONE_LEAF.entries()) (n % 3 === 0 ? left : right).put(key, "v");
  cluster.run(120_000);
  assert.ok(cluster.areEqual);
  const rounds = [...left.finished(), ...right.finished()];
  assert.equal(
    rounds.reduce((sum, { keysMoved }) => sum + keysMoved, 0),
    OF_ONE_LEAF.length,
  );
});

test("anti-entropy: a listing has exactly the keys of the shares that it claims to cover", () => {
  const [cluster, replica] = twoReplicas();
  const keys = [...OF_ONE_LEAF, taggedKey(0), taggedKey(1)];
  for (const key of keys) replica.put(key, "v");
  const leaves = [...new Set(keys.map((key) => leafOf(keyHash(key))))];
  const covered = [8, 7, 6, 5, 1].map((keysMax) => {
    const listing = new LeafListing(cluster.partition, leaves, 1, replica, keysMax);
    while (!listing.isComplete) listing.work(3);
    const expected = keys.filter((key) => listing.covers(key, listing.covered));
    assert.deepEqual([...listing.states.keys()], expected);
    assert.ok(expected.length <= keysMax);
    return Math.floor(listing.covered / SHARES_PER_LEAF);
  });
  assert.deepEqual(covered, [3, 2, 1, 0, 0]);
  // The last share is listed even if it has too many keys.
  const listingOf = (round: number): LeafListing =>
    new LeafListing(cluster.partition, [leafOf(keyHash(KEY))], round, replica, 0);
  let round = 0;
  while (!listingOf(round).covers(KEY, 1)) round++;
  const listing = listingOf(round);
  listing.work(keys.length);
  assert.deepEqual([listing.covered, [...listing.states.keys()]], [1, [KEY]]);
});

test("rule A13: a key is repaired although it shares its recent-write bit with a hot key", () => {
  const [cluster, left] = twoReplicas();
  const [cold, hot] = collidingKeys(2, (key) => keyHash(key).second & 0xfffff);
  left.put(cold!, "missed");
  left.repair.requestRepair(cluster.now, cluster.partition);
  for (let second = 0; second < 15; second++) {
    putEverywhere(cluster, hot!);
    cluster.run(1_000);
  }
  assert.ok(cluster.areEqual);
});

test("anti-entropy: a write is recent in its own window and the next one", () => {
  const recent = new RecentWrites(100);
  const ids = [1, 0x12345678, -5];
  const recentAt = (now: number): number[] => ids.filter((id) => recent.has(now, id));
  recent.onWrite(1_000, ids[0]!);
  recent.onWrite(1_150, ids[1]!);
  assert.deepEqual([1_150, 1_199].map(recentAt), [ids.slice(0, 2), ids.slice(0, 2)]);
  assert.deepEqual([1_200, 1_299, 1_300].map(recentAt), [[ids[1]], [ids[1]], []]);
  recent.onWrite(1_300, ids[2]!);
  assert.deepEqual([1_300, 1_500, 1_600].map(recentAt), [[ids[2]], [], []]);
});

test("anti-entropy: each event that may leave a difference starts a comparison", () => {
  const cluster = new Cluster("triggers", { owners: 2 });
  const [left, right] = [cluster.owners[0]!, cluster.owners[1]!];
  const assertCompares = (trigger: () => void, ms = 100): void => {
    cluster.run(2_000);
    const { now } = cluster;
    trigger();
    cluster.run(ms);
    assert.ok(left.repair.verifiedAt(cluster.partition, right.id)! >= now);
  };
  assertCompares(() => cluster.start());
  assertCompares(() => left.repair.onPeerUp(cluster.now, right.id));
  assertCompares(() => {
    left.repair.execute(cluster.now, 1, { kind: "compare", partition: undefined, from: 0 });
  });
  assertCompares(() => left.repair.onWriteMissed(cluster.now, right.id), 5_100);
  cluster.setLayout(2, 1);
  assertCompares(() => cluster.setLayout(3, 2));
  left.isRefilling = true;
  left.repair.onPeerRefilling(cluster.now, right.id);
  assertCompares(() => {
    left.isRefilling = false;
    left.repair.onRefilled(cluster.now, cluster.partition);
  });
  assertCompares(() => {
    Object.assign(cluster.config, { intervalMs: 50 });
    left.repair.onIntervalShortened(cluster.now);
  });
});

test("anti-entropy: after random faults, the schedule alone gives each replica every write", () => {
  for (let seed = 0; seed < scaled(30); seed++) {
    const config = { intervalMs: 30_000, intervalsMax: 1, listingKeysMax: 8, messageBytesMax: 60 };
    const cluster = new Cluster(seed, { network: LOSSY, config });
    const { random, owners } = cluster;
    const model = new Map<Key, CausalRecord>();
    cluster.start();
    for (let step = 0; step < 40; step++) {
      const [owner, key] = [random.pick(owners), taggedKey(random.integer(12))];
      const context = random.chance(0.3) ? EMPTY_CONTEXT : undefined;
      const isDelete = owner.rows.has(key) && random.chance(0.3);
      const delta = isDelete ? owner.delete(key) : owner.put(key, `${step}`, context);
      model.set(key, (model.get(key) ?? EMPTY_RECORD).join(decodeRecord(delta)!));
      if (random.chance(0.5)) cluster.replicate(owner, key, delta);
      if (random.chance(0.05)) cluster.setLayout(cluster.layout.epoch + 1);
      cluster.run(random.integer(500));
    }
    cluster.network = RELIABLE;
    for (let wait = 0; wait < 20 && !cluster.areEqual; wait++) cluster.run(10_000);
    const expected = new Map([...model].map(([key, record]) => [key, encodeRecord(record)]));
    for (const { rows } of owners) assert.deepEqual(rows, expected, `seed ${seed}`);
  }
});
