/** A cache bucket keeps accepting writes while its evictions lack a quorum. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { KeyCommand } from "#src/sim/cluster/commands.ts";
import { Simulation } from "#src/sim/index.ts";

const ONE = { r: "one", w: "one" } as const;

function largeSet(key: string): KeyCommand {
  const names = ["a", "b", "c", "d"];
  const steps = names.map((name) => ({ kind: "put", name, value: "", when: "always" }) as const);
  return { kind: "mutate", key, type: "set", steps };
}

test("eviction: writes do not wait for large collections that cannot be deleted", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 3,
    buckets: { default: { maxKeys: 1, policy: "lru" } },
    collections: { rowLimits: { parts: 1, bytes: 1_024 } },
  });
  const client = new CommandClient(sim);
  sim.runFor(2_000);
  for (const node of ["n2", "n3"]) sim.node(node).crash();
  sim.runFor(10_000);
  const commands = ["{0}a", "{0}b"].map(largeSet);
  assert.equal(client.run({ kind: "script", commands, commits: true }, "n1", ONE)?.status, "ok");
  sim.runFor(2_000);
  for (const key of ["x", "y", "z"]) {
    assert.equal(client.run({ kind: "put", key, value: "v" }, "n1", ONE)?.status, "ok", key);
    sim.runFor(500);
  }
});

test("eviction: writes do not wait for keys whose commit log has no majority", () => {
  const buckets = { linearizable: { kind: "linearizable", maxKeys: 4, policy: "lru" } } as const;
  const sim = new Simulation({ seed: 1, nodes: 5, buckets });
  const client = sim.client("c1", { bucket: "linearizable", node: "n1" });
  const paused = ["n4", "n5"];
  const keysWith = (pausedCount: number): string[] =>
    Array.from({ length: 200 }, (_, at) => `k${at}`).filter((key) => {
      const replicas = sim.replicas(keyIn("linearizable", key));
      const count = replicas.filter((node) => paused.includes(node)).length;
      return replicas[0] === "n1" && Math.max(1, count) === pausedCount;
    });
  const put = (key: string): void => {
    const operation = client.put(key, "v");
    assert.ok(
      sim.runUntil(() => operation.isDone, { within: 500 }),
      key,
    );
    assert.equal(operation.entry.status, "ok", key);
  };
  sim.runFor(2_000);
  keysWith(2).slice(0, 3).forEach(put);
  for (const node of paused) sim.node(node).pause();
  sim.runFor(5_000);
  keysWith(1).slice(0, 10).forEach(put);
});
