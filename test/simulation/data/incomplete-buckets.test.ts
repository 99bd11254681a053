/** A backup of all buckets goes on without a zone, and knows the incomplete Dynamo buckets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  countMissingNodes,
  incompleteBuckets,
  type MissingEntries,
  weakQuorumsOf,
} from "#src/core/feed/incomplete-buckets.ts";
import { JournalMerge, type PlannedRead } from "#src/core/feed/journal-merge.ts";
import { ALL_BUCKETS, FROM_NOW } from "#src/core/journal/reads.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";

const LEASE_MS = 20_000;

/** Returns two members that share no partition, as those of a zone do. */
function zoneOf({ members, layout }: Simulation): readonly string[] {
  const pairs = members.flatMap((one, at) => members.slice(at + 1).map((other) => [one, other]));
  return pairs.find((pair) => {
    return layout.epochs.every((_, each) => !pair.every((id) => layout.isOwner(id, each)));
  })!;
}

/** A cluster, and the reader of a backup, which fails at a gap. */
class Backup {
  readonly sim = new Simulation({
    seed: 1,
    nodes: 11,
    partitions: 16,
    declaresClientBuckets: false,
    buckets: {
      strict: { kind: "dynamo", quorums: "strict" },
      fast: { kind: "dynamo", quorums: "strict", w: "one" },
    },
  });
  readonly keys: Set<Key> = new Set();
  readonly #merge: JournalMerge;
  readonly #holes: MissingEntries[] = [];
  #unread: readonly MissingEntries[] = [];

  constructor() {
    this.sim.runFor(3_000);
    const now = { author: "", after: FROM_NOW, bytesMax: 0 } as const;
    const results = new Map(this.sim.members.map((node) => [node, this.#read({ node, ...now })]));
    this.#merge = new JournalMerge(JournalMerge.positionNow(ALL_BUCKETS, results, false)!);
  }

  /** Returns the newest moment. */
  runFor(ms: number): number {
    const { sim } = this;
    for (const until = sim.now + ms; sim.now < until;) {
      sim.runFor(500);
      for (const read of this.#merge.plan(sim.members, sim.layout.removed)) {
        this.#merge.onResult(read, this.#read(read), true);
      }
      const { entries, hasGap, holes, unread } = this.#merge.take(true);
      assert.ok(!hasGap);
      for (const { key } of entries.flatMap(({ rows }) => rows)) this.keys.add(key);
      this.#holes.push(...holes);
      this.#unread = unread;
    }
    return this.#merge.time;
  }

  incompleteAt(time: number): readonly string[] {
    const count = countMissingNodes([...this.#holes, ...this.#unread], time);
    return incompleteBuckets(weakQuorumsOf(this.sim.layout, this.sim.config.w), count);
  }

  #read({ node, ...read }: PlannedRead) {
    const query = { prefix: "", leaseMs: LEASE_MS, consumer: "", consumerTime: 0 };
    return this.sim.node(node).readJournal({ journal: ALL_BUCKETS, ...query, ...read });
  }
}

for (const [end, isHealed] of [
  ["returns in time", true],
  ["returns after the retention", false],
  ["returns with new disks", false],
] as const) {
  test(`backup: gets all writes without a zone, which ${end}`, () => {
    const backup = new Backup();
    const { sim } = backup;
    const zone = zoneOf(sim);
    const before = backup.runFor(2_000);
    sim.node(zone[0]!).crash();
    assert.deepEqual(backup.incompleteAt(backup.runFor(3_000)), ["fast"]);
    sim.node(zone[1]!).crash();
    sim.runFor(1_000);
    for (const bucket of ["linearizable", "default"] as const) {
      const client = sim.client(bucket, { bucket, node: sim.members.find((id) => sim.isUp(id))! });
      for (let at = 0; at < 50; at++) done(sim, client.put(`k${at}`, "v"));
    }
    const during = backup.runFor(3_000);
    const buckets = [...backup.keys].map((key) => bucketOf(key));
    assert.equal(buckets.filter((name) => /^(linearizable|default)$/.test(name)).length, 100);
    assert.deepEqual(backup.incompleteAt(during), ["default", "fast"]);

    if (end === "returns after the retention") backup.runFor(2 * LEASE_MS);
    const boot = end === "returns with new disks" ? "new-identity" : "default";
    for (const id of zone) sim.node(id).restart(boot);
    const after = backup.runFor(5_000);
    assert.ok(after > during);
    assert.deepEqual(backup.incompleteAt(before), []);
    for (const time of [during, after]) {
      assert.deepEqual(backup.incompleteAt(time), isHealed ? [] : ["default", "fast"]);
    }
  });
}
