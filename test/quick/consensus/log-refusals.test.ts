/** A partition without a majority of votes refuses new writes, and leaves no outcome unknown. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { callCluster } from "../../support/scenarios/log-calls.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";

for (const [survivor, lost, absent] of [
  [0, 1, 2],
  [1, 0, 2],
  [2, 1, 0],
] as const) {
  test(`log refusals: replica ${lost} has lost its disk, and waits for replica ${absent}`, () => {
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

test("log refusals: only the entry in flight is unknown after a majority has gone silent", () => {
  const cluster = callCluster({ nodes: 4 });
  const { sim, key, first, second, third, send, ask, resultOf, newCall, check } = cluster;
  const outsider = sim.nodes.find((node) => !sim.replicas(key).includes(node))!;
  assert.equal(ask(first, "incr"), 1);
  for (const node of [second, third]) sim.node(node).pause();
  const nodes = [first, first, outsider];
  const writes = nodes.map((node) => send(node, "incr", { call: newCall() }));
  assert.deepEqual(writes.map(resultOf), ["OUTCOME_UNKNOWN", "QUORUM_NOT_MET", "QUORUM_NOT_MET"]);
  for (const node of [second, third]) sim.node(node).resume();
  sim.runFor(1_000);
  assert.equal(ask(first, "get"), "2");
  check();
});
