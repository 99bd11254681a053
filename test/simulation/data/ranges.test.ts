/** Ranges over replicas that are stale, damaged or refilling, and over long runs of tombstones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "#src/core/base/utf8.ts";
import { chunkKeyOf, keyOf } from "#src/core/model/keys/key.ts";
import {
  decodeRangeResult,
  RANGE_END,
  RANGE_ROWS_MAX,
  rangeAfter,
  type RangeQuery,
} from "#src/core/protocol/range.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { keyIn, type OperationOptions } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";

const ALL: RangeQuery = { from: "", to: RANGE_END, reverse: false, limit: 100 };

function nameOf(index: number): string {
  return `["ada",${index}]`;
}

function clusterWith(count: number, options: OperationOptions = {}): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 3, config: { hintedHandoff: false } });
  sim.runFor(100);
  for (let index = 0; index < count; index++) {
    const put = sim.client("c1").put(nameOf(index), `v${index}`, { w: "all", ...options });
    assert.ok(sim.runUntil(() => put.entry.status === "ok", { within: 1_000 }));
  }
  return sim;
}

/** Returns the values of each page. A key that is left to a get appears as "?". */
function pagesOf(sim: Simulation, query: RangeQuery, options: OperationOptions): string[][] {
  const read = sim.client("c1").range('["ada"]', query, options);
  sim.runUntil(() => read.isDone, { within: 5_000 });
  assert.ok(read.outcome?.kind === "result", read.entry.code);
  const { entries, next } = decodeRangeResult(read.outcome.result)!;
  const page = entries.map(({ values: [value] }) => (value ? utf8Decode(value)! : "?"));
  return next === undefined ? [page] : [page, ...pagesOf(sim, rangeAfter(query, next), options)];
}

function deleteWithout(sim: Simulation, stale: string, node: string, indexes: number[]): void {
  sim.network.partition([stale]);
  const deletes = indexes.map((index) => sim.client("c1").delete(nameOf(index), { node }));
  sim.runFor(1_000);
  assert.ok(deletes.every(({ entry }) => entry.status === "ok"));
  sim.network.heal();
  sim.runFor(1_000);
}

test("ranges: replicas that agree exchange only digests", () => {
  const sim = clusterWith(5);
  const pages = pagesOf(sim, { ...ALL, reverse: true, limit: 2 }, { r: "all" });
  assert.deepEqual(pages, [["v4", "v3"], ["v2", "v1"], ["v0"]]);
  assert.equal(sim.eventCount("digest-mismatch"), 0);
});

test("ranges: a stale replica returns no deleted key, and is repaired", () => {
  const sim = clusterWith(6);
  const [node, , stale] = sim.replicas(keyIn("default", nameOf(0)));
  deleteWithout(sim, stale!, node!, [0, 1, 3]);
  assert.equal(sim.converged, false);
  assert.deepEqual(pagesOf(sim, { ...ALL, limit: 2 }, { node: stale!, r: "all" }).flat(), [
    "v2",
    "v4",
    "v5",
  ]);
  sim.runFor(100);
  assert.equal(sim.converged, true);
});

test("ranges: expired keys are hidden, and a long run of them takes several pages", () => {
  const sim = clusterWith(RANGE_ROWS_MAX + 5, { ttlMs: 1 });
  sim.client("c1").put(nameOf(1e6), "last", { w: "all" });
  sim.runFor(50);
  assert.deepEqual(pagesOf(sim, { ...ALL, limit: 1 }, {}), [[], ["last"]]);
});

test("ranges: a page is bounded by bytes", () => {
  const sim = clusterWith(0);
  for (const index of [1, 2, 3]) sim.client("c1").put(nameOf(index), "x".repeat(400_000));
  sim.runFor(1_000);
  const sizes = pagesOf(sim, ALL, {}).map((page) => page.length);
  assert.deepEqual(sizes, [2, 1]);
});

test("ranges: a damaged row is left to a get, and never treated as absent", () => {
  const sim = clusterWith(3);
  sim.node("n1").damage(keyIn("default", nameOf(1)));
  assert.deepEqual(pagesOf(sim, ALL, { node: "n1", r: "one" }), [["v0", "?", "v2"]]);
});

test("ranges: a replica that lost its disk does not count until it is refilled", () => {
  const sim = clusterWith(3);
  sim.node("n3").crash();
  sim.node("n3").restart("lost");
  sim.runUntil(() => sim.areAllUp, { within: 5_000 });
  assert.deepEqual(pagesOf(sim, ALL, { node: "n3", r: "one" }), [["v0", "v1", "v2"]]);
});

test("ranges: a replica that lost part of its log counts again once it is repaired", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, storage: "log" });
  sim.runFor(1_000);
  const values = Array.from({ length: 12 }, (_, index) => `v${index}`);
  for (const [index, value] of values.entries()) {
    sim.client("c1").put(nameOf(index), value, { w: "all" });
  }
  sim.runFor(1_000);
  sim.node("n3").crash();
  sim.node("n2").crash();
  for (let count = 0; count < 8; count++) sim.node("n3").injectCorruption("file-lost");
  sim.node("n3").restart();
  sim.runFor(20_000);
  const early = sim.client("c1").range('["ada"]', ALL, { node: "n3" });
  sim.runFor(2_000);
  assert.equal(early.entry.code, "QUORUM_NOT_MET");
  sim.node("n2").restart();
  // The node rejects writes of new keys, so the roots of its trees never match.
  for (let index = values.length; index < 70; index++) {
    values.push(`v${index}`);
    sim.client("c1").put(nameOf(index), `v${index}`, { node: "n1" });
    sim.runFor(500);
  }
  assert.deepEqual(pagesOf(sim, ALL, { node: "n3", r: "all" }), [values]);
});

test("ranges: chunk keys and unsupported ranges are rejected", () => {
  const sim = clusterWith(0);
  const client = sim.client("c1");
  const key = chunkKeyOf(keyOf("b", "k"), "\x01");
  const rejected = [
    client.send(clientRequest({ operation: "put", key }), "n1"),
    client.range("ada", ALL),
    client.range('["ada"]', ALL, { session: true }),
    client.range('["ada"]', { ...ALL, limit: 0 }),
  ];
  sim.runFor(100);
  for (const { entry } of rejected) assert.equal(entry.code, "INVALID_REQUEST");
});
