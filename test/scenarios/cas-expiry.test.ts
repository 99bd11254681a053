/** Values in `cas` buckets expire through consensus, and their fencing tokens only increase. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ABSENT, encodeVersion } from "#src/core/protocol/cas-options.ts";
import { TTL_MS_MAX } from "#src/core/protocol/requests.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { type ClientOperation, Simulation } from "#src/sim/index.ts";

const CAS = { mode: "cas" } as const;
const ACQUIRE = { ...CAS, context: encodeVersion(ABSENT), ttlMs: 5_000 };

test("cas expiry: a lease lasts for its TTL, and its version conflicts afterwards", () => {
  const sim = started();
  const client = sim.client("c1");
  const first = client.put("lease", "a", ACQUIRE);
  const { version } = ended(sim, first);
  sim.runFor(4_500);
  assert.equal(ended(sim, client.put("lease", "b", ACQUIRE)).code, "CONFLICT");
  assert.deepEqual(ended(sim, client.get("lease", CAS)).version, version);
  sim.runFor(600);
  const renewal = client.put("lease", "c", { ...ACQUIRE, context: first.context });
  assert.equal(ended(sim, renewal).code, "CONFLICT");
  assert.ok(ended(sim, client.put("lease", "d", ACQUIRE)).version!.counter > version!.counter);
});

test("cas expiry: an invalid TTL is rejected", () => {
  const sim = started();
  const client = sim.client("c1");
  const tooLong = client.put("lease", "a", { ...CAS, ttlMs: TTL_MS_MAX + 1 });
  assert.equal(ended(sim, tooLong).code, "INVALID_REQUEST");
  assert.equal(ended(sim, client.delete("lease", { ...CAS, ttlMs: 5 })).code, "INVALID_REQUEST");
});

test("cas expiry: a node with a slower clock does not return a value that was seen as expired", () => {
  const sim = started();
  const client = sim.client("c1");
  ended(sim, client.put("lease", "a", { ...ACQUIRE, ttlMs: 60_000 }));
  const [fast, slow] = sim.replicas(sim.keys[0]!);
  sim.node(fast!).jumpClock(61_000);
  assert.deepEqual(ended(sim, client.get("lease", { ...CAS, node: fast! })).returned, []);
  sim.node(fast!).crash();
  sim.runFor(2_000);
  assert.deepEqual(ended(sim, client.get("lease", { ...CAS, node: slow! })).returned, []);
});

test("cas expiry: leases work again once a clock that ran ahead is corrected", () => {
  const sim = started();
  const client = sim.client("c1");
  for (const ms of [3_600_000, -3_600_000]) {
    for (const node of sim.members) sim.node(node).jumpClock(ms);
    sim.runFor(1_000);
  }
  ended(sim, client.put("lease", "a", ACQUIRE));
  assert.deepEqual(ended(sim, client.get("lease", CAS)).returned, ["a"]);
});

test("cas expiry: unread values are collected, and tokens increase afterwards", () => {
  const sim = started({ graceMs: 1_000 });
  const client = sim.client("c1");
  const { version } = ended(sim, client.put("lease", "a", ACQUIRE));
  ended(sim, client.put("later", "b", { ...CAS, ttlMs: 20_000 }));
  sim.runFor(8_000);
  assert.equal(rowCount(sim), 3);
  assert.deepEqual(ended(sim, client.get("later", CAS)).returned, ["b"]);
  sim.runFor(15_000);
  assert.equal(rowCount(sim), 0);
  // A restart resets the ballot counters.
  for (const node of sim.members) sim.node(node).crash();
  for (const node of sim.members) sim.node(node).restart();
  sim.runFor(2_000);
  assert.ok(ended(sim, client.put("lease", "c", ACQUIRE)).version!.counter > version!.counter);
});

test("cas expiry: values that expire during an outage are collected soon after it", () => {
  const sim = started({ graceMs: 1_000 });
  ended(sim, sim.client("c1").put("lease", "a", ACQUIRE));
  const third = sim.node(sim.replicas(sim.keys[0]!)[2]!);
  third.pause();
  sim.runFor(30_000);
  assert.equal(rowCount(sim), 3);
  third.resume();
  assert.ok(sim.runUntil(() => rowCount(sim) === 0, { within: 10_000 }));
});

test("register GC: keeps up with more deletions per grace period than it can track", () => {
  const sim = started({ candidatesMax: 16 });
  const client = sim.client("c1");
  for (let index = 0; index < 300; index++) {
    ended(sim, client.put(`key-${index}`, `${index}`, CAS));
    ended(sim, client.delete(`key-${index}`, CAS));
  }
  sim.runFor(1_000);
  assert.ok(rowCount(sim) <= 3 * 3 * 8, `${rowCount(sim)} rows`);
});

function started(registerGc = {}): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 3, registerGc, wire: true });
  sim.runFor(2_000);
  return sim;
}

function rowCount(sim: Simulation): number {
  return sim.members.flatMap((node) => sim.node(node).acceptorRows).length;
}

function ended(sim: Simulation, operation: ClientOperation): HistoryEntry {
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  return operation.entry;
}
