/** Wrong clocks on a minority of the nodes destroy nothing, and a majority is followed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { decodeEntries, type JournalEntry } from "#src/core/journal/entry.ts";
import type { OperationOptions } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { EPOCH_WALL_MS } from "#src/sim/cluster/wall-clock.ts";
import { answered, done } from "../../support/scenarios/answered.ts";
import { cluster } from "../../support/scenarios/gc-cluster.ts";

const HOUR_MS = 3_600_000;
const DAYS_MS = 48 * HOUR_MS;
const KEYS = Array.from({ length: 12 }, (_, index) => `k${index}`);
const BUCKETS = ["strict", "linearizable"] as const;

function started(nodes: number): Simulation {
  const buckets = { strict: { journal: { retentionMs: HOUR_MS } } };
  const sim = cluster({ nodes, replicas: Math.min(3, nodes), buckets });
  sim.runFor(2_000);
  return sim;
}

function write(sim: Simulation, node: NodeId): void {
  for (const bucket of BUCKETS) {
    const options = { bucket, node, ttlMs: HOUR_MS };
    for (const key of KEYS) done(sim, sim.client("c").put(key, "v", options));
  }
}

function expectKeys(sim: Simulation, node: NodeId): void {
  for (const bucket of BUCKETS) {
    for (const key of KEYS) assert.deepEqual(read(sim, key, { bucket, node }), ["v"], key);
  }
}

function read(sim: Simulation, key: string, options: OperationOptions): readonly string[] {
  return done(sim, sim.client("c").get(key, options)).entry.returned!;
}

function journalLengths(sim: Simulation): readonly number[] {
  return journals(sim).map(({ length }) => length);
}

function journals(sim: Simulation): readonly (readonly JournalEntry[])[] {
  const query = { journal: "strict", author: "", after: 1, bytesMax: 1e6, prefix: "" } as const;
  const entriesAt = (node: NodeId): readonly JournalEntry[] => {
    const result = sim
      .node(node)
      .readJournal({ ...query, leaseMs: 0, consumer: "", consumerTime: 0 });
    return decodeEntries(result!.entries)!;
  };
  // The first read reserves the time up to which the second one reads.
  for (const node of sim.nodes) entriesAt(node);
  sim.runFor(100);
  return sim.nodes.map(entriesAt);
}

function reported(sim: Simulation): readonly NodeId[] {
  return sim.nodes.filter((node) => (sim.node(node).condition?.clockProblem ?? "") !== "");
}

function expectTime(sim: Simulation, offsetMs: number): void {
  for (const node of sim.nodes.filter((each) => sim.isUp(each))) {
    const errorMs = sim.node(node).clockMs - (EPOCH_WALL_MS + sim.now + offsetMs);
    assert.ok(Math.abs(errorMs) < 50, `the time of ${node} is wrong by ${errorMs} ms`);
  }
}

for (const [side, jumpMs] of [
  ["ahead", DAYS_MS],
  ["behind", -DAYS_MS],
] as const) {
  for (const [nodes, restarts] of [
    [3, false],
    [3, true],
    [5, false],
    [5, true],
  ] as const) {
    const fault = `${restarts ? "starts" : "jumps"} ${side}`;
    test(`clocks: a minority of ${nodes} nodes that ${fault} loses no key and no journal`, () => {
      const sim = started(nodes);
      const wrong = sim.nodes.slice(0, nodes >> 1);
      write(sim, wrong[0]!);
      const before = journalLengths(sim);
      assert.ok(before.every((length) => length > 0));
      for (const node of wrong) sim.node(node).jumpClock(jumpMs);
      if (restarts) {
        for (const node of wrong) sim.node(node).crash();
        sim.network.partition(wrong);
        for (const node of wrong) sim.node(node).restart();
        sim.runFor(3_000);
        sim.network.heal();
        sim.runFor(3_000);
      }
      expectKeys(sim, wrong[0]!);
      sim.runFor(4_000);
      assert.deepEqual(journalLengths(sim), before);
      write(sim, wrong[0]!);
      assert.deepEqual(reported(sim), wrong);
      expectTime(sim, 0);
      for (const node of wrong) sim.node(node).jumpClock(-jumpMs);
      sim.runFor(4_000);
      assert.deepEqual(reported(sim), []);
      expectKeys(sim, sim.nodes.at(-1)!);
    });
  }

  test(`clocks: a majority or a single node that jumps ${side} is followed`, () => {
    for (const nodes of [1, 2, 3, 5]) {
      const sim = started(nodes);
      const majority = (nodes >> 1) + 1;
      for (const node of sim.nodes.slice(0, majority)) sim.node(node).jumpClock(jumpMs);
      sim.runFor(10_000);
      expectTime(sim, jumpMs);
      assert.deepEqual(reported(sim), sim.nodes.slice(majority));
    }
  });

  test(`clocks: a node that starts ${side} takes the agreed time from its only peer`, () => {
    const sim = started(3);
    for (const node of ["n1", "n2"]) sim.node(node).crash();
    sim.node("n1").jumpClock(jumpMs);
    sim.node("n1").restart();
    sim.runFor(100);
    expectTime(sim, 0);
  });
}

test("clocks: nodes that are wrong one after the other are no majority", () => {
  const sim = started(3);
  for (const node of [...sim.nodes, ...sim.nodes]) {
    sim.node(node).jumpClock(DAYS_MS);
    sim.runFor(4_000);
    sim.node(node).jumpClock(-DAYS_MS);
  }
  for (const node of sim.nodes) assert.ok(sim.latestWallMs(node) < EPOCH_WALL_MS + HOUR_MS);
});

test("clocks: two starting nodes that disagree serve nothing, until the third one decides", () => {
  for (const jumpMs of [DAYS_MS, -DAYS_MS]) {
    const sim = started(3);
    const [node, second, third] = sim.nodes as [NodeId, NodeId, NodeId];
    write(sim, node);
    for (const each of sim.nodes) sim.node(each).crash();
    sim.node(node).jumpClock(jumpMs);
    for (const each of [node, second]) sim.node(each).restart();
    sim.runFor(5_000);
    assert.deepEqual(reported(sim), [node, second]);
    const codes = KEYS.flatMap((key) => [
      sim.client(`r${key}`).get(key, { node, retries: 0 }),
      sim.client(`w${key}`).put(key, "v", { node, retries: 0, ttlMs: HOUR_MS }),
    ]).map((operation) => answered(sim, operation).entry.code);
    sim.node(third).restart();
    sim.runFor(5_000);
    assert.deepEqual(reported(sim), [node]);
    expectKeys(sim, node);
    assert.deepEqual(new Set(codes), new Set(["QUORUM_NOT_MET"]));
  }
});

test("clocks: a node that starts alone removes no key that has expired by its clock", () => {
  const sim = started(3);
  const [node, client] = [sim.nodes[0]!, new CommandClient(sim)];
  client.run({ kind: "put", key: "k", value: "1", ttlMs: HOUR_MS }, node, { w: "all" });
  sim.node(node).crash();
  sim.network.partition([node]);
  sim.node(node).jumpClock(DAYS_MS);
  sim.node(node).restart();
  sim.runFor(3_000);
  const result = client.run(
    {
      kind: "mutate",
      key: "k",
      type: "text",
      steps: [{ kind: "add", name: "", amount: 1, arithmetic: "integer" }],
    },
    node,
    { r: "one", w: "one" },
  );
  assert.equal(result?.status, "fail");
});

/** Restarts n1 cut off from its peers, and returns the journal's time for a write on it. */
function writeAlone(sim: Simulation, whileDown: () => void): number {
  sim.node("n1").crash();
  sim.network.partition(["n1"]);
  whileDown();
  sim.node("n1").restart();
  sim.runFor(15_000);
  done(
    sim,
    sim.client("c").put("alone", "v", { bucket: "strict", node: "n1", r: "one", w: "one" }),
  );
  return journals(sim)[0]!.at(-1)!.time / 1_000 - EPOCH_WALL_MS;
}

test("clocks: a node that starts alone does not date its writes back by its downtime", () => {
  const sim = started(3);
  write(sim, sim.nodes[0]!);
  const errorMs = writeAlone(sim, () => sim.runFor(60_000)) - sim.now;
  assert.ok(Math.abs(errorMs) < 1_000, `the time of the entry is wrong by ${errorMs} ms`);
});

test("clocks: a node that writes alone with a wrong clock ends no journal and no lease", () => {
  for (const jumpMs of [DAYS_MS, 100_000 * DAYS_MS]) {
    const sim = started(3);
    const query = { journal: "*", author: "", after: 1, bytesMax: 0, prefix: "" } as const;
    const isLeased = (leaseMs: number): boolean => {
      const result = sim
        .node("n2")
        .readJournal({ ...query, leaseMs, consumer: "", consumerTime: 0 });
      return result!.isKept;
    };
    assert.ok(isLeased(60_000));
    write(sim, sim.nodes[0]!);
    const before = journalLengths(sim);
    writeAlone(sim, () => sim.node("n1").jumpClock(jumpMs));
    sim.network.heal();
    sim.runFor(10_000);
    assert.ok(journalLengths(sim).every((length, at) => length >= before[at]!));
    assert.ok(isLeased(0));
    sim.runFor(70_000);
    assert.ok(!isLeased(0));
  }
});
