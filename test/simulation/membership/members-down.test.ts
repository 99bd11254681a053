/** Feeds, backups and expiry need the quorum of each partition, and not every member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { JournalMerge } from "#src/core/feed/journal-merge.ts";
import { type BucketSettings, Catalogue } from "#src/core/model/buckets/catalogue.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import { HEALTHY } from "#src/core/node/condition.ts";
import { ALL_BUCKETS, FROM_NOW } from "#src/core/journal/reads.ts";
import { isDeadRow } from "#src/core/storage/row.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { FeedConsumer, SIMULATED_RETENTION_MS } from "#src/sim/cluster/journal-clients.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/index.ts";
import { answered, done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { KEY as MAP, start as startWithMap } from "../../support/scenarios/large-collection.ts";

const journal = { retentionMs: SIMULATED_RETENTION_MS };
const KEY = keyIn("default", "k");
/** Any member can have a write of a sloppy bucket, so some tests need a cluster without one. */
const ALL_STRICT = {
  declaresClientBuckets: false,
  buckets: { default: { quorums: "strict" } },
} as const;

function start(options: Partial<SimulationOptions>): Simulation {
  const rebalance = { downTimeoutMs: 2_000 };
  const sim = new Simulation({
    seed: 1,
    nodes: 11,
    partitions: 16,
    wire: true,
    rebalance,
    ...options,
  });
  sim.runFor(3_000);
  return sim;
}

function queryOf(name: string) {
  return { journal: name, prefix: "", leaseMs: 600_000, consumer: "", consumerTime: 0 };
}

function readNow(sim: Simulation, name: string) {
  const now = { ...queryOf(name), author: "", after: FROM_NOW, bytesMax: 0, knownStep: 0 } as const;
  return new Map(sim.members.map((id) => [id, sim.node(id).readJournal(now)]));
}

/** Opens a reader as soon as a feed can start. The returned function reads for five seconds. */
function follow(sim: Simulation, name: string, withinMs = 0) {
  for (const end = sim.now + withinMs; !JournalMerge.hasQuorum(readNow(sim, name));) {
    assert.ok(sim.now < end, "the feed cannot start");
    sim.runFor(250);
  }
  const [query, results] = [queryOf(name), readNow(sim, name)];
  const merge = new JournalMerge(JournalMerge.positionNow(name, results, name === "linearizable")!);
  return () => {
    const state = { hasGap: false, waitsFor: [] as readonly NodeId[], isCurrent: false };
    for (let round = 0; round < 20; round++) {
      sim.runFor(250);
      for (const read of merge.plan(sim.members, sim.layout.removed)) {
        merge.onResult(read, sim.node(read.node).readJournal({ ...query, ...read }), true);
      }
      const { hasGap, waitsFor } = merge.take(true);
      Object.assign(state, { hasGap: state.hasGap || hasGap, waitsFor: waitsFor.toSorted() });
    }
    return { ...state, isCurrent: merge.time / 1_000 > sim.wallMs(upOf(sim)[0]!) - 1_000 };
  };
}

const CURRENT = { hasGap: false, waitsFor: [], isCurrent: true };

function upOf(sim: Simulation): readonly NodeId[] {
  return sim.members.filter((id) => sim.isUp(id));
}

/** Returns two members that share no partition. */
function unrelated({ members, layout }: Simulation): readonly NodeId[] {
  const pairs = members.flatMap((one, at) => members.slice(at + 1).map((other) => [one, other]));
  return pairs.find((pair) => {
    return layout.epochs.every((_, each) => !pair.every((id) => layout.isOwner(id, each)));
  })!;
}

function removeDead(sim: Simulation): void {
  const up = upOf(sim);
  sim.changeMembers(up, up[0]!, () => {});
  assert.ok(sim.runUntil(() => sim.members.length === up.length, { within: 120_000 }));
}

function waitProblems(sim: Simulation): readonly string[] {
  const conditions = upOf(sim).map((id) => ({ ...HEALTHY, ...sim.node(id).condition! }));
  const codes = assessCluster(sim.layout, conditions).problems.map(({ code }) => code);
  return codes.filter((code) => /^(feeds|backups)/.test(code));
}

test("members down: readers go on and start without two nodes that share no partition", () => {
  const sim = start(ALL_STRICT);
  const names = ["default", "linearizable", ALL_BUCKETS];
  const readers = names.map((name) => follow(sim, name));
  const behind = follow(sim, "default");
  for (const id of unrelated(sim)) sim.node(id).crash();
  for (const read of [...readers, ...names.map((name) => follow(sim, name))]) {
    assert.deepEqual(read(), CURRENT);
  }
  assert.deepEqual(waitProblems(sim), []);
  removeDead(sim);
  for (const id of sim.members) {
    sim.node(id).crash();
    sim.node(id).restart();
  }
  for (const read of [behind, ...readers]) assert.deepEqual(read(), CURRENT);
});

test("members down: the feed of a sloppy bucket waits, and the backup of all buckets goes on", () => {
  const sim = start({ buckets: { siblings: { journal } } });
  const [sloppy, ...others] = ["siblings", "strict", ALL_BUCKETS].map((each) => follow(sim, each));
  const waitsFor = unrelated(sim);
  for (const id of waitsFor) sim.node(id).crash();
  for (const read of others) assert.deepEqual(read(), CURRENT);
  assert.deepEqual(sloppy!(), { ...CURRENT, isCurrent: false, waitsFor });
  assert.deepEqual(waitProblems(sim), ["feeds-waiting"]);
});

test("members down: a backup goes on without one of three regions, whatever W is", () => {
  const cases: Partial<SimulationOptions>[] = [
    {},
    { config: { w: "one" } },
    { config: { w: "local-quorum" } },
    { buckets: { strict: { w: "local-quorum" } } },
  ];
  for (const options of cases) {
    const sim = start({ nodes: 3, replicas: 1, regions: ["ap", "eu", "us"], ...options });
    const read = follow(sim, ALL_BUCKETS);
    sim.node("n3").crash();
    assert.deepEqual(read(), CURRENT);
    assert.deepEqual(waitProblems(sim), []);
  }
});

test("members down: a backup waits for a majority of a partition, and status says so", () => {
  const sim = start({});
  const read = follow(sim, ALL_BUCKETS);
  const waitsFor = sim.replicas(KEY).slice(1).sort();
  for (const id of waitsFor) sim.node(id).crash();
  assert.deepEqual(read(), { ...CURRENT, isCurrent: false, waitsFor });
  assert.deepEqual(waitProblems(sim), ["backups-waiting"]);
});

test("members down: status reports that half of the replicas are too few for a backup", () => {
  const sim = start({ nodes: 2, replicas: 1, regions: ["eu", "us"] });
  follow(sim, ALL_BUCKETS);
  sim.node("n2").crash();
  sim.runFor(1_000);
  assert.deepEqual(waitProblems(sim), ["backups-waiting"]);
});

test("members down: a reader that is behind waits for the owners of an earlier layout", () => {
  const sim = start({ buckets: { default: { journal, quorums: "strict" } } });
  const behind = follow(sim, "default");
  const before = sim.layout;
  sim.runFor(1_000);
  sim.moveBucket("default", false, "n1");
  assert.ok(sim.runUntil(() => !sim.layout.catalogue.isSharded("default"), { within: 30_000 }));
  sim.runFor(1_000);
  const later = follow(sim, "default");
  const waitsFor = Array.from(before.epochs, (_, each) => before.owners(each).slice(1).sort()).find(
    (pair) => !pair.some((id) => sim.replicas(KEY).includes(id)),
  )!;
  for (const id of waitsFor) sim.node(id).crash();
  assert.deepEqual(later(), CURRENT);
  assert.deepEqual(behind(), { ...CURRENT, isCurrent: false, waitsFor });
});

test("members down: dead members that are removed in turn cause a gap only before them", () => {
  const sim = start({ nodes: 6, buckets: { siblings: { kind: "dynamo", conflicts: "siblings" } } });
  const readers = ["default", "siblings"].map((name) => follow(sim, name));
  const behind = follow(sim, "default");
  for (let count = 0; count < 3; count++) {
    sim.node(sim.replicas(KEY)[0]!).crash();
    assert.deepEqual(readers[0]!(), CURRENT);
    removeDead(sim);
    sim.runFor(1_000);
    for (const read of readers) assert.deepEqual(read(), CURRENT);
  }
  assert.equal(behind().hasGap, true);
});

test("members down: a reader can be behind the removal of one node and the death of another", () => {
  const sim = start(ALL_STRICT);
  const read = follow(sim, "default");
  const [first, second] = unrelated(sim);
  sim.node(first!).crash();
  removeDead(sim);
  sim.runFor(1_000);
  sim.node(second!).crash();
  assert.deepEqual(read(), CURRENT);
  removeDead(sim);
  assert.deepEqual(read(), CURRENT);
});

for (const cause of ["a lease", "the setting"]) {
  test(`members down: no gap follows if ${cause} turns a journal on without W replicas`, () => {
    const sim = start({ nodes: 5 });
    const down = ["n4", "n5"];
    for (const id of down) sim.node(id).crash();
    if (cause === "the setting") sim.changeBucket("default", { journal }, "n1");
    sim.runFor(1_000);
    sim.after(1_000, () => down.forEach((id) => sim.node(id).restart()));
    assert.deepEqual(follow(sim, "default", 3_000)(), CURRENT);
  });
}

function isFreed(sim: Simulation, key: Key): boolean {
  return sim.replicas(key).every((id) => {
    return !sim.isUp(id) || isDeadRow(sim.row(id, key) as Uint8Array, 0);
  });
}

for (const [bucket, settings] of [
  ["default", { journal }],
  ["siblings", { kind: "dynamo", conflicts: "siblings", journal }],
  ["linearizable", { journal }],
  ["linearizable", {}],
] satisfies ["default" | "siblings" | "linearizable", BucketSettings][]) {
  const name = `${bucket} (${Object.keys(settings).join()})`;
  test(`members down: values of ${name} expire on time and once, and tombstones wait`, (t) => {
    t.mock.method(Catalogue.prototype, "notifies", () => true);
    const sim = start({ nodes: 5, buckets: { [bucket]: settings } });
    const feed = "journal" in settings ? new FeedConsumer(sim, new Random(1), bucket) : undefined;
    sim.runFor(10_000);
    const keys = Array.from({ length: 20 }, (_, at) => keyIn(bucket, `k${at}`));
    const down = sim.replicas(keys[0]!)[0]!;
    const client = sim.client("c", { bucket, node: sim.members.find((id) => id !== down)! });
    for (const at of keys.keys()) {
      // The later keys have hints.
      if (at === 10) sim.node(down).crash();
      sim.runFor(50);
      done(sim, client.put(`k${at}`, "v", { ttlMs: 5_000 }));
    }
    assert.ok(sim.runUntil(() => keys.every((key) => isFreed(sim, key)), { within: 10_000 }));
    sim.runFor(60_000);
    const expired = feed?.record.writes.flatMap(({ changes }) =>
      changes.flatMap((each) => (each.kind === "removal" && each.isExpiry ? each.key : [])),
    );
    assert.deepEqual(new Set(expired ?? keys), new Set(keys));
    assert.deepEqual(
      [sim.eventCount("key-dropped"), sim.eventCount("tombstone-collected")],
      [20, 0],
    );
    sim.node(down).restart();
    sim.runFor(90_000);
    assert.deepEqual(
      sim.nodes.flatMap((id) => sim.contents(id)),
      [],
    );
    assert.equal(sim.eventCount("key-dropped"), 20);
  });
}

test("members down: an expired large collection is cleared without its coordinator", () => {
  const sim = startWithMap(500);
  const [first, second] = sim.replicas(MAP);
  done(sim, sim.client("c").expire("map", 2_000));
  sim.node(first!).crash();
  sim.runFor(12_000);
  assert.ok(sim.contents(second!).length > 1);
  assert.ok(sim.contents(second!).every(({ key }) => isFreed(sim, key)));
});

for (const w of ["quorum", "one"] as const) {
  test(`members down: a longer TTL that the stand-in has missed is kept, with w ${w}`, () => {
    const sim = startWithMap(3, { buckets: { default: { w } } });
    const [node, ...others] = sim.replicas(MAP);
    const client = sim.client("c", { node: node! });
    done(sim, client.expire("map", 3_000, { w: "all" }));
    const missed: readonly string[] = w === "one" ? others : others.slice(0, 1);
    dropMessages(sim, ({ kind }, to) => kind.startsWith("write") && missed.includes(to));
    done(sim, client.expire("map", 600_000));
    sim.node(node!).crash();
    sim.runFor(20_000);
    for (const id of others) assert.ok(!isDeadRow(sim.row(id, MAP) as Uint8Array, 0));
  });
}

for (const [w, options] of [
  ["one", {}],
  ["local-quorum", { nodes: 9, regions: ["eu", "us", "ap"].flatMap((each) => [each, each, each]) }],
] as const) {
  test(`members down: a TTL with w ${w} is acknowledged only where expiry will see it`, () => {
    const sim = startWithMap(3, { ...ALL_STRICT, partitions: 16, ...options });
    const node = sim.replicas(MAP)[0]!;
    const others: readonly string[] = sim.members.filter((id) => {
      return w === "one" ? id !== node : sim.regionOf(id) !== sim.regionOf(node);
    });
    const client = sim.client("c", { node, r: w, w });
    const extend = () => answered(sim, client.expire("map", 600_000, { retries: 0 })).entry.code;
    done(sim, client.expire("map", 60_000));
    dropMessages(sim, ({ kind }, to) => kind.startsWith("write") && others.includes(to));
    assert.equal(extend(), "OUTCOME_UNKNOWN");
    const resent = client.expire("map", 600_000, { retries: 2, timeoutMs: 500 });
    assert.equal(answered(sim, resent).entry.code, "OUTCOME_UNKNOWN");
    for (const id of others) sim.node(id).crash();
    sim.runFor(100);
    assert.equal(extend(), "QUORUM_NOT_MET");
    done(sim, client.put("map", "v", { ttlMs: 600_000 }));
  });
}

test("members down: two owners that cannot reach each other report an expiry once", (t) => {
  t.mock.method(Catalogue.prototype, "notifies", () => true);
  const sim = start({ nodes: 3, connections: { timeoutMs: 5_000 } });
  const [first, second] = sim.replicas(KEY);
  done(sim, sim.client("c").put("k", "v", { ttlMs: 20_000, w: "all" }));
  sim.network.partition([first!], [second!]);
  sim.runFor(60_000);
  assert.equal(sim.eventCount("key-dropped"), 1);
});

test("members down: a round that a stand-in has abandoned hides no key from its successor", () => {
  const sim = start({ nodes: 5, replicas: 5 });
  const [first, second, third] = sim.replicas(KEY);
  done(sim, sim.client("c").put("k", "v", { ttlMs: 2_000, w: "all" }));
  sim.node(first!).crash();
  let isAbandoned = false;
  dropMessages(sim, (message, _to, from) => {
    const isCollect = message.kind === "tombstone-gc" && message.payload.kind === "gc-collect";
    isAbandoned ||= isCollect;
    return isCollect && from === second;
  });
  assert.ok(sim.runUntil(() => isAbandoned, { within: 10_000 }));
  sim.node(second!).crash();
  sim.runFor(8_000);
  assert.ok(isDeadRow(sim.row(third!, KEY) as Uint8Array, 0));
});

test("members down: a leader that has started without the time still removes its values", () => {
  const sim = start({ nodes: 3 });
  const [first, ...others] = sim.replicas(KEY);
  done(sim, sim.client("c").put("k", "v", { ttlMs: 2_000, w: "all" }));
  for (const id of sim.nodes) sim.node(id).crash();
  sim.node(first!).restart();
  sim.runFor(10_000);
  for (const id of others) sim.node(id).restart();
  sim.runFor(5_000);
  assert.ok(isFreed(sim, KEY));
});
