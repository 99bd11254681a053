/**
 * Read latency with a slow node or network, with and without hedging, and the cost of hedging. The
 * tests run in virtual time, so the numbers are the same on every machine.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CoreEvent } from "#src/core/node/events.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";

/** A typical round trip takes about 1 ms. 2% of messages are delayed by up to 100 ms. */
const NETWORK = { delayMs: 0.2, delayMsMean: 0.5, spikeRate: 0.02, spikeMsMax: 100 };
const READS = 3_000;
const KEYS = 50;

interface Measured {
  readonly p50: number;
  readonly p99: number;
  readonly replicaReads: number;
  readonly hedges: number;
  readonly won: number;
}

/** Runs reads, and one write per ten reads, on the two coordinators that are not slow. */
function measure(options: {
  readonly hedgeRatio: number;
  readonly slowness?: number;
  readonly network?: typeof NETWORK;
}): Measured {
  const { hedgeRatio, slowness = 1, network = NETWORK } = options;
  const sim = new Simulation({ seed: 1, nodes: 3, config: { hedgeRatio }, network });
  sim.runFor(100);
  const client = sim.client("c1");
  const keys = Array.from({ length: 3 * KEYS }, (_, at) => `k${at}`)
    .map((key) => ({ key, node: sim.replicas(keyIn("default", key))[0]! }))
    .filter(({ node }) => node !== "n3");
  for (const { key, node } of keys) client.put(key, key, { node });
  sim.runFor(1_000);
  sim.node("n3").slow(slowness);
  let replicaReads = 0;
  sim.observe({
    onSend: (_from, _to, { kind }) => {
      if (kind === "read") replicaReads++;
    },
  });
  const reads = Array.from({ length: READS }, (_, index) => {
    const [written, { key, node }] = [keys[index % KEYS]!, keys[(index * 7) % KEYS]!];
    if (index % 10 === 0) client.put(written.key, `w${index}`, { node: written.node });
    const read = client.get(key, { node });
    sim.runFor(2);
    return read;
  });
  sim.runFor(2_000);
  const took = reads.map(({ entry }) => {
    assert.equal(entry.status, "ok");
    return entry.completedAt! - entry.invokedAt;
  });
  took.sort((one, other) => one - other);
  return {
    p50: took[READS * 0.5]!,
    p99: took[READS * 0.99]!,
    replicaReads,
    hedges: sim.eventCount("hedge-sent"),
    won: sim.eventCount("hedge-won"),
  };
}

test("hedged reads: delayed messages no longer dominate the p99", (t) => {
  const before = measure({ hedgeRatio: 0 });
  const after = measure({ hedgeRatio: 0.05 });
  t.diagnostic(`p99 ${before.p99.toFixed(1)} ms, hedged ${after.p99.toFixed(1)} ms`);
  assert.ok(before.p99 > 20, `${before.p99}`);
  assert.ok(after.p99 < before.p99 / 2, `${after.p99}`);
  assert.ok(Math.abs(after.p50 - before.p50) < 0.1);
  assert.ok(after.won > after.hedges / 2, `${after.won} of ${after.hedges}`);
});

test("hedged reads: a node that is ten times slower at most doubles the p99", (t) => {
  for (const network of [NETWORK, { ...NETWORK, spikeRate: 0 }]) {
    const healthy = measure({ hedgeRatio: 0.05, network });
    for (const slowness of [10, 100]) {
      const slow = measure({ hedgeRatio: 0.05, network, slowness });
      const unhedged = measure({ hedgeRatio: 0, network, slowness });
      const numbers = [healthy, slow, unhedged].map(({ p99 }) => p99.toFixed(1)).join(", ");
      t.diagnostic(`slowness ${slowness}: p99 healthy, slow, slow without hedging: ${numbers} ms`);
      if (slowness === 10) assert.ok(slow.p99 <= 2 * healthy.p99, numbers);
      else assert.ok(slow.p99 <= 1.1 * unhedged.p99, numbers);
    }
  }
});

test("hedged reads: add at most 5% more replica reads", () => {
  const before = measure({ hedgeRatio: 0, network: { ...NETWORK, spikeRate: 0 } });
  const after = measure({ hedgeRatio: 0.05 });
  assert.ok(after.hedges <= READS * 0.05 + 2 * 20, `${after.hedges}`);
  assert.ok(after.replicaReads <= before.replicaReads + after.hedges + 2, `${after.replicaReads}`);
});

test("hedged reads: stay within budget when all other replicas stall", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas: 5, network: NETWORK });
  sim.runFor(100);
  const client = sim.client("c1");
  for (let index = 0; index < 500; index++) {
    client.get(`k${index % KEYS}`, { node: "n1" });
    sim.runFor(2);
  }
  let hedges = 0;
  const count = (_node: string, event: CoreEvent): void => {
    if (event.kind === "hedge-sent") hedges++;
  };
  sim.observe({ onEvent: count });
  for (const name of ["n2", "n3", "n4", "n5"]) sim.node(name).pause();
  for (let index = 0; index < 1_000; index++) {
    client.get(`k${index % KEYS}`, { node: "n1" });
    sim.runFor(2);
  }
  assert.ok(hedges > 0 && hedges <= 20 + 1_000 * 0.05, `${hedges}`);
});
