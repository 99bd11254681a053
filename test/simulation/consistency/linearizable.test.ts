/** Scenarios for linearizable buckets: new clusters, crashes, leases and limits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TTL_MS_MAX } from "#src/core/protocol/requests.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { type ClientOperation, Simulation } from "#src/sim/index.ts";

function started(options: Partial<SimulationOptions> = {}) {
  const sim = new Simulation({ seed: 1, nodes: 3, wire: true, ...options });
  const client = sim.client("c1", { bucket: "linearizable" });
  const ended = (operation: ClientOperation): HistoryEntry => {
    assert.ok(sim.runUntil(() => operation.isDone, { within: 10_000 }));
    return operation.entry;
  };
  const rowCount = (): number => sim.members.flatMap((node) => sim.node(node).rows).length;
  sim.runFor(2_000);
  return { sim, client, ended, rowCount };
}

for (const upMs of [0, 5, 50, 2_000]) {
  test(`linearizable: a new cluster serves writes although one node stopped after ${upMs} ms`, () => {
    for (const [down, up] of [
      ["n1", "n2"],
      ["n2", "n3"],
      ["n3", "n1"],
    ] as const) {
      const sim = new Simulation({ seed: 1, nodes: 3, wire: true });
      if (upMs > 0) sim.runFor(upMs);
      sim.node(down).crash();
      sim.runFor(4_000);
      const client = sim.client("c1", { bucket: "linearizable", node: up });
      const puts = Array.from({ length: 20 }, (_, at) => client.put(`k${at}`, "v"));
      sim.runFor(2_000);
      for (const { entry } of puts) assert.equal(entry.status, "ok", `${down}: ${entry.code}`);

      sim.node(down).restart();
      assert.ok(sim.runUntil(() => sim.node(down).hasAcceptorState, { within: 10_000 }));
      sim.node(up).crash();
      const gets = puts.map((_, at) => client.get(`k${at}`, { node: down, retries: 3 }));
      sim.runFor(5_000);
      for (const { entry } of gets) assert.deepEqual(entry.returned, ["v"], entry.code);
    }
  });
}

test("linearizable: a damaged row is repaired from the other replicas", () => {
  for (const node of ["n1", "n2", "n3"]) {
    const { sim, client, ended } = started();
    ended(client.put("lock", "a"));
    sim.runFor(1_000);
    const key = sim.keys[0]!;
    assert.ok(sim.node(node).damage(key));
    assert.deepEqual(ended(client.get("lock")).returned, ["a"]);
    assert.equal(ended(client.put("lock", "b")).status, "ok");
    // Only the leader reads its row. The others rely on anti-entropy.
    const within = node === sim.replicas(key)[0] ? 1_000 : 900_000;
    assert.ok(
      sim.runUntil(() => !sim.node(node).isDamaged(key), { within }),
      node,
    );
  }
});

test("linearizable: a lease lasts for its TTL, and an invalid TTL is rejected", () => {
  const { sim, client, ended } = started();
  ended(client.put("lease", "a", { ttlMs: 5_000 }));
  sim.runFor(4_500);
  assert.deepEqual(ended(client.get("lease")).returned, ["a"]);
  sim.runFor(600);
  assert.deepEqual(ended(client.get("lease")).returned, []);
  assert.equal(ended(client.put("lease", "a", { ttlMs: TTL_MS_MAX + 1 })).code, "INVALID_REQUEST");
  assert.equal(ended(client.delete("lease", { ttlMs: 5 })).code, "INVALID_REQUEST");
});

test("linearizable: leases work again once a clock that ran ahead is corrected", () => {
  const { sim, client, ended } = started();
  for (const ms of [3_600_000, -3_600_000]) {
    for (const node of sim.members) sim.node(node).jumpClock(ms);
    sim.runFor(1_000);
  }
  ended(client.put("lease", "a", { ttlMs: 5_000 }));
  assert.deepEqual(ended(client.get("lease")).returned, ["a"]);
});

test("linearizable: an unread lease is collected, and fencing tokens increase afterwards", () => {
  const { sim, client, ended, rowCount } = started();
  const first = ended(client.put("lease", "a", { ttlMs: 5_000 })).receipt!.sequence!;
  ended(client.put("later", "b", { ttlMs: 3_600_000 }));
  sim.runFor(1_000);
  assert.equal(rowCount(), 6);
  assert.ok(sim.runUntil(() => rowCount() === 3, { within: 600_000 }));
  for (const node of sim.members) sim.node(node).crash();
  for (const node of sim.members) sim.node(node).restart();
  sim.runFor(2_000);
  assert.ok(ended(client.put("lease", "c")).receipt!.sequence! > first);
  assert.deepEqual(ended(client.get("later")).returned, ["b"]);
});

for (const policy of ["reject", "lru"] as const) {
  test(`linearizable: a size limit with the policy ${policy} holds`, () => {
    const linearizable = { kind: "linearizable", maxKeys: 20, policy } as const;
    const { sim, client, ended } = started({ buckets: { linearizable } });
    const keys = Array.from({ length: 60 }, (_, at) => `k${at}`);
    const codes = keys.map((key) => {
      sim.runFor(200);
      return ended(client.put(key, "v")).code;
    });
    assert.deepEqual(
      new Set(codes),
      new Set([undefined, policy === "reject" ? "BUCKET_FULL" : undefined]),
    );
    sim.runFor(10_000);
    const kept = keys.filter((key) => ended(client.get(key)).returned!.length > 0);
    assert.ok(kept.length >= 10 && kept.length <= 24, `${kept.length} keys`);
  });
}

test("linearizable: a size limit counts the writes that are still in the log", () => {
  const linearizable = { kind: "linearizable", maxKeys: 20, policy: "reject" } as const;
  const { sim, client, ended } = started({ buckets: { linearizable } });
  const puts = Array.from({ length: 60 }, (_, at) => client.put(`{0}k${at}`, "v"));
  sim.runFor(1_000);
  const stored = puts.flatMap(({ entry }, at) => (entry.status === "ok" ? [`{0}k${at}`] : []));
  assert.equal(stored.length, 20);
  ended(client.delete(stored[0]!));
  assert.equal(ended(client.put("{0}last", "v")).status, "ok");
});

test("linearizable: a cache counts the evictions that are still in the log", () => {
  const linearizable = { kind: "linearizable", maxKeys: 20, policy: "lru" } as const;
  const { sim, client, ended } = started({ buckets: { linearizable }, disk: { syncMs: 60 } });
  const keys = Array.from({ length: 21 }, (_, at) => `{0}k${at}`);
  for (const key of keys) assert.equal(ended(client.put(key, "v")).status, "ok");
  sim.runFor(2_000);
  assert.equal(keys.filter((key) => ended(client.get(key)).returned!.length > 0).length, 20);
});
