/** A partition without a majority of votes refuses new writes, and leaves no outcome unknown. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";

for (const [survivor, lost, absent] of [
  [0, 1, 2],
  [1, 0, 2],
  [2, 1, 0],
] as const) {
  test(`without a majority: replica ${lost} has lost its disk, and waits for replica ${absent}`, () => {
    const { sim, key, first, put, get, check } = logCluster({ nodes: 4 });
    const owners = sim.replicas(key);
    assert.equal(put(first, "1"), "ok");
    for (const at of [lost, absent]) sim.node(owners[at]!).crash();
    sim.node(owners[lost]!).restart("lost");
    sim.runFor(3_000);
    const client = new CommandClient(sim, "linearizable", true);
    const codes: Record<string, unknown> = {};
    const nodes = sim.nodes.filter((node) => node !== owners[absent]);
    for (const node of nodes) {
      client.send({ kind: "put", key: KEY, value: "2" }, node, {}, ({ call }) => {
        codes[node] = call.code;
      });
    }
    sim.runFor(12_000);
    assert.deepEqual(codes, Object.fromEntries(nodes.map((node) => [node, "QUORUM_NOT_MET"])));
    sim.node(owners[absent]!).restart();
    sim.runFor(3_000);
    assert.deepEqual(get(owners[survivor]!), ["1"]);
    check();
  });
}
