/** The fencing token of a linearizable range must agree with the writes that the range has seen. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { CommandEntry } from "#src/sim/cluster/commands.ts";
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
