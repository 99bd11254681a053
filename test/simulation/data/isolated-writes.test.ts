/** A backup gets the writes of a node that was cut off, and never dates them too early. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JournalMerge } from "#src/core/feed/journal-merge.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { JournalEntry } from "#src/core/journal/entry.ts";
import { ALL_BUCKETS, FROM_NOW } from "#src/core/journal/reads.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { EPOCH_WALL_MS } from "#src/sim/cluster/wall-clock.ts";
import { done } from "../../support/scenarios/answered.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

const LEASE_MS = 120_000;
const DAY_MS = 86_400_000;
const KEY = keyIn("strict", "k");

/** A cluster with a backup, in which one replica of the key is cut off from the other nodes. */
class Isolation {
  readonly sim: Simulation;
  readonly node: NodeId;
  /** Whether the backup reaches that replica. */
  isReachable = false;
  readonly #merge: JournalMerge;
  readonly #entries: JournalEntry[] = [];

  constructor(nodes: number) {
    const sim = (this.sim = new Scenario({ nodes }).sim);
    sim.runFor(2_000);
    const now = { author: "", after: FROM_NOW, bytesMax: 0 } as const;
    const results = new Map(sim.members.map((node) => [node, this.#read(node, now)]));
    this.#merge = new JournalMerge(JournalMerge.positionNow(ALL_BUCKETS, results, false)!);
    this.node = sim.replicas(KEY)[0]!;
    sim.network.partition([this.node]);
  }

  /** Returns when the write was made. */
  write(): number {
    const { sim, node } = this;
    done(sim, sim.client("c").put("k", "v", { bucket: "strict", node, r: "one", w: "one" }));
    return sim.now;
  }

  restart(clockJumpMs: number, downMs = 60_000): void {
    const node = this.sim.node(this.node);
    node.crash();
    this.backUpFor(downMs);
    node.jumpClock(clockJumpMs);
    node.restart();
    this.backUpFor(15_000);
  }

  backUpFor(ms: number): void {
    const { sim } = this;
    for (const until = sim.now + ms; sim.now < until; sim.runFor(1_000)) {
      for (const { node, ...read } of this.#merge.plan(sim.members, [])) {
        const result = node !== this.node || this.isReachable ? this.#read(node, read) : undefined;
        this.#merge.onResult({ node, ...read }, result, true);
      }
      const { entries, hasGap } = this.#merge.take(true);
      assert.ok(!hasGap);
      this.#entries.push(...entries);
    }
  }

  reconnect(): void {
    this.sim.network.heal();
    this.sim.runFor(5_000);
    this.isReachable = true;
    this.backUpFor(60_000);
  }

  /** The first moment that has the write, in the time of the simulation. */
  get archivedAt(): number {
    const copies = this.#entries.filter(({ rows }) => rows.some(({ key }) => key === KEY));
    const times = copies.map(({ time, correctedTime = time }) => correctedTime);
    return Math.min(...times) / 1_000 - EPOCH_WALL_MS;
  }

  #read(node: NodeId, read: { author: NodeId | ""; after: number; bytesMax: number }) {
    const query = { prefix: "", leaseMs: LEASE_MS, consumer: "", consumerTime: 0 };
    return this.sim.node(node).readJournal({ journal: ALL_BUCKETS, ...query, ...read });
  }
}

function assertNear(archivedAt: number, writtenAt: number): void {
  const errorMs = archivedAt - writtenAt;
  assert.ok(Math.abs(errorMs) < 1_000, `the write is dated wrongly by ${errorMs} ms`);
}

for (const nodes of [3, 5]) {
  test(`backup: a write on one node keeps its moment if the node returns in time, on ${nodes} nodes`, () => {
    const it = new Isolation(nodes);
    const writtenAt = it.write();
    it.backUpFor(30_000);
    assert.equal(it.archivedAt, Infinity);
    it.reconnect();
    assertNear(it.archivedAt, writtenAt);
  });

  test(`backup: a write on one node arrives even after its journal is gone, on ${nodes} nodes`, () => {
    const it = new Isolation(nodes);
    it.write();
    it.backUpFor(2 * LEASE_MS);
    const returnedAt = it.sim.now;
    it.reconnect();
    assert.ok(it.archivedAt >= returnedAt && it.archivedAt < Infinity);
  });

  test(`backup: a write is not dated by a slow clock at a start, on ${nodes} nodes`, () => {
    const it = new Isolation(nodes);
    it.restart(-40_000);
    const writtenAt = it.write();
    // The clock is corrected before the node learns the agreed time.
    it.sim.node(it.node).jumpClock(40_000);
    it.reconnect();
    assertNear(it.archivedAt, writtenAt);
  });
}

test("backup: the time of a write is corrected while its node is still cut off", () => {
  for (const jumpMs of [0, -40_000]) {
    const it = new Isolation(3);
    it.restart(jumpMs);
    const writtenAt = it.write();
    it.restart(0, 10_000);
    it.isReachable = true;
    it.backUpFor(3_000);
    assertNear(it.archivedAt, writtenAt);
  }
});

test("backup: the time of a write is corrected after a further restart", () => {
  const it = new Isolation(3);
  it.restart(-40_000);
  const writtenAt = it.write();
  it.restart(0, 1_000);
  it.reconnect();
  assertNear(it.archivedAt, writtenAt);
});

test("backup: a write is not dated back if the node's clock shows a downtime of weeks", () => {
  const it = new Isolation(3);
  it.restart(30 * DAY_MS);
  const writtenAt = it.write();
  it.reconnect();
  assertNear(it.archivedAt, writtenAt);
});
