/** Groups: one coordinator isolates the programs and plain writes of all keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { encodeScript } from "#src/sim/cluster/script.ts";
import { Simulation } from "#src/sim/index.ts";

const BUCKETS = { default: { group: "main" } };

/** Sends a program that reads the keys. */
function read(sim: Simulation, node: string, names: readonly string[]): ClientOperation {
  const keys = names.map((name) => keyOf("default", name));
  const value = encodeScript(
    keys.map((key) => clientRequest({ operation: "get", key })),
    true,
  );
  const request = clientRequest({ operation: "transaction", key: keys[0]!, value });
  return sim.client(`reader-${names.join("-")}`).send(request, node);
}

/** Returns the time until all programs have succeeded. */
function durationOf(sim: Simulation, operations: readonly ClientOperation[]): number {
  const startedAt = sim.now;
  assert.ok(sim.runUntil(() => operations.every(({ isDone }) => isDone), { within: 10_000 }));
  for (const { entry } of operations) assert.equal(entry.status, "ok");
  return sim.now - startedAt;
}

test("groups: programs on different keys do not wait for each other's round trips", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, buckets: BUCKETS });
  sim.runFor(3_000);
  const start = (at: number): ClientOperation => read(sim, "n1", [`a${at}`, `b${at}`]);
  const oneMs = Math.max(...[0, 1, 2].map((at) => durationOf(sim, [start(at)])));
  const manyMs = durationOf(
    sim,
    Array.from({ length: 40 }, (_, at) => start(at + 3)),
  );
  assert.ok(manyMs < 4 * oneMs, `one program took ${oneMs} ms, and 40 took ${manyMs} ms`);
});

test("groups: programs that use keys in opposite orders all finish", () => {
  const sim = new Simulation({ seed: 2, nodes: 3, buckets: BUCKETS });
  sim.runFor(3_000);
  const programs = Array.from({ length: 30 }, (_, at) => {
    return read(sim, `n${1 + (at % 3)}`, [`k${at % 4}`, `k${(at + 3) % 4}`, `own${at}`]);
  });
  durationOf(sim, programs);
});

test("groups: a node with an old catalogue cannot store a key in its old partition", () => {
  const sim = new Simulation({ seed: 3, nodes: 3 });
  sim.runFor(3_000);
  sim.node("n3").pause();
  sim.changeBucket("default", { group: "main" }, "n1");
  sim.runFor(3_000);
  const puts = ["a", "b", "c", "d"].map((key) => {
    return [key, sim.client(key, { node: "n3" }).put(key, "v")] as const;
  });
  sim.node("n3").resume();
  sim.runFor(5_000);
  for (const [key, put] of puts) {
    const get = sim.client("reader", { node: "n1" }).get(key, { r: "all" });
    durationOf(sim, [get]);
    if (put.entry.status === "ok") assert.deepEqual(get.entry.returned, ["v"]);
  }
});
