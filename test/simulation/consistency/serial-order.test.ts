/** Repairs and evictions must not disturb the serial order of a linearizable bucket. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand, CommandEntry } from "#src/sim/cluster/commands.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

test("linearizable: a range over a damaged row has a lower token than a put that it missed", () => {
  const key = '["p","a"]';
  for (let seed = 1; seed <= 8; seed++) {
    const sim = new Simulation({ seed, nodes: 3 });
    const client = new CommandClient(sim, "linearizable");
    const [leader, ...others] = sim.replicas(client.keyOf(key));
    sim.runFor(2_000);
    client.run({ kind: "put", key, value: "old" }, leader!);
    sim.runFor(1_000);
    assert.ok(sim.node(others[seed % 2]!).damage(client.keyOf(key)));
    for (const node of sim.nodes) sim.node(node).slowDisk(50);
    let put: CommandEntry | undefined;
    client.send({ kind: "put", key, value: "new" }, leader!, {}, (entry) => (put = entry));
    const range = client.run({ kind: "range", key: '["p"]', reverse: false, limit: 9 }, leader!)!;
    sim.runFor(1_000);
    assert.equal(range.reply!.parts![0]![1], range.token! < put!.token! ? "old" : "new");
  }
});

test("linearizable: an eviction that meets an increment removes no part of its hash", () => {
  const settings = { group: "main", policy: "lru", maxKeys: 200 } as const;
  const sim = new Simulation({ seed: 1, nodes: 3, buckets: { linearizable: settings } });
  const client = new CommandClient(sim, "linearizable");
  const leader = sim.replicas(client.keyOf("sums"))[0]!;
  const add = (name: string): SimulatedCommand => {
    const steps = [{ kind: "add", name, amount: 1, arithmetic: "integer" }] as const;
    return { kind: "mutate", key: "sums", type: "hash", steps };
  };
  sim.runFor(5_000);
  client.run(add("a"), leader);
  sim.runFor(1_000);
  for (let at = 1; at < 200; at++) client.run({ kind: "put", key: `k${at}`, value: "v" }, leader);
  sim.runFor(1_000);
  for (const node of sim.nodes) sim.node(node).slowDisk(100);
  client.send({ kind: "put", key: "excess", value: "v" }, leader, {}, () => {});
  sim.runFor(50);
  client.send(add("b"), leader, {}, ({ reply }) => assert.equal(reply!.sum, 1));
  sim.runFor(20);
  // These reads make the hash the oldest key again.
  for (let at = 1; at < 200; at++) {
    client.send({ kind: "get", key: `k${at}` }, leader, {}, () => {});
  }
  sim.runFor(2_000);
  assert.equal(client.run({ kind: "query", key: "sums", type: "hash" }, leader)!.reply!.size, 2);
});
