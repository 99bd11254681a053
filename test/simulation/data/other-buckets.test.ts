/** The faults and the work of one bucket do not stop the requests of another. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { QUEUE_INDEX, QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { COMPLETE, type IndexResult } from "#src/core/protocol/index-query.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

const JOB = utf8Encode(JSON.stringify({ state: "ready", lane: 0, at: 1 }));

function putAll(
  sim: Simulation,
  keys: readonly Key[],
  client = sim.client("c"),
): readonly ClientOperation[] {
  const calls = keys.map((key) => {
    return client.send(clientRequest({ operation: "put", key, value: JOB }), "n1", 0);
  });
  assert.ok(sim.runUntil(() => calls.every(({ isDone }) => isDone), { within: 30_000 }));
  return calls;
}

function readIndex(sim: Simulation, node: string, bucket: string): IndexResult {
  const { paths } = QUEUE_INDEXES[QUEUE_INDEX]!;
  const bounds = { from: "", to: "\xff", reverse: false, limit: 10 };
  const query = { ...bounds, epoch: sim.layout.epoch, bucket, paths, isLinearizable: true };
  return sim.node(node).readIndex(query)!;
}

test("other buckets: a key without an intact copy stops only the indexes of its bucket", () => {
  const indexed = { group: "main", indexes: { byState: QUEUE_INDEXES[QUEUE_INDEX]! } };
  const sim = new Simulation({ seed: 1, nodes: 3, buckets: { a: indexed, b: indexed } });
  sim.runFor(3_000);
  const damaged = keyOf("a", "k");
  putAll(sim, [damaged, keyOf("b", "k")]);
  sim.runFor(1_000);
  for (const id of sim.members) assert.ok(sim.node(id).damage(damaged));
  const read = sim.client("c").send(clientRequest({ operation: "get", key: damaged }), "n1", 0);
  sim.runFor(3_000);
  assert.equal(read.outcome!.kind, "failed");
  assert.equal(putAll(sim, [keyOf("b", "later")])[0]!.outcome!.kind, "stored");
  sim.runFor(100);
  for (const id of sim.members) {
    assert.deepEqual(readIndex(sim, id, "a").lacking, [sim.layout.partitioner.of(damaged)]);
    const { lacking, positions } = readIndex(sim, id, "b");
    assert.deepEqual([lacking, positions.length], [[], 2]);
  }
});

test("other buckets: a new queue does not wait for the index of a large bucket", () => {
  const sim = new Simulation({ seed: 1, nodes: 1, replicas: 1 });
  sim.runFor(1_000);
  for (let round = 0; round < 6; round++) {
    putAll(
      sim,
      Array.from({ length: 500 }, (_, at) => keyOf("large", `${round}-${at}`)),
    );
  }
  const progressOf = (bucket: string): number => readIndex(sim, "n1", bucket).progress;
  sim.changeBucket("large", { indexes: QUEUE_INDEXES }, "n1");
  assert.ok(sim.runUntil(() => progressOf("large") > 0, { within: 1_000 }));
  sim.changeBucket("mails", { indexes: QUEUE_INDEXES }, "n1");
  assert.ok(sim.runUntil(() => progressOf("mails") === COMPLETE, { within: 10_000 }));
  assert.ok(progressOf("large") < COMPLETE);
  assert.ok(sim.runUntil(() => progressOf("large") === COMPLETE, { within: 10_000 }));
});

test("other buckets: a cache that refuses writes does not make its client drop other requests", () => {
  const cache = { kind: "dynamo", maxKeys: 10, policy: "lru" } as const;
  const network = { delayMs: 20 };
  const sim = new Simulation({ seed: 1, nodes: 3, network, buckets: { cache } });
  sim.runFor(3_000);
  const client = sim.client("c");
  const writes = Array.from({ length: 800 }, (_, at) => {
    sim.runFor(2);
    const request = clientRequest({
      operation: "put",
      key: keyOf("cache", `${at}`),
      value: JOB,
      timeoutMs: 400,
    });
    return client.send(request, "n1", 0);
  });
  sim.runFor(1_000);
  const refused = writes.filter(({ outcome }) => outcome!.kind === "failed");
  assert.ok(refused.length > writes.length / 2, `only ${refused.length} writes were refused`);
  const others = putAll(
    sim,
    Array.from({ length: 50 }, (_, at) => keyOf("default", `${at}`)),
    client,
  );
  assert.deepEqual(new Set(others.map(({ outcome }) => outcome!.kind)), new Set(["stored"]));
});
