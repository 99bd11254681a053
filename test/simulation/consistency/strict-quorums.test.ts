/** Which buckets count fallbacks toward their quorums, on five nodes with three replicas. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bucketOf } from "#src/core/model/keys/key.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { Simulation } from "#src/sim/index.ts";
import { answered } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

function cluster(): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas: 3 });
  sim.runFor(200);
  return sim;
}

test("quorums: they are sloppy unless the bucket's setting is strict", () => {
  for (const [bucket, quorums, isSloppy] of [
    ["default", undefined, true],
    ["siblings", undefined, true],
    ["strict", undefined, false],
    ["strict", "sloppy", true],
    ["default", "strict", false],
    ["siblings", "strict", false],
  ] as const) {
    const sim = cluster();
    const key = keyIn(bucket, "k");
    if (quorums !== undefined) sim.changeBucket(bucketOf(key), { quorums }, "n1");
    sim.runFor(2_000);
    const [node, ...down] = sim.replicas(key);
    for (const each of down) sim.node(each).crash();
    sim.runFor(500);
    const client = sim.client("c", { bucket, node: node! });
    const put = answered(sim, client.put("k", "v")).entry;
    const get = answered(sim, client.get("k")).entry;
    const code = isSloppy ? undefined : "QUORUM_NOT_MET";
    const label = `${bucket}, ${quorums}`;
    assert.deepEqual([put.code, get.code], [code, code], label);
    assert.equal(sim.eventCount("fallback-requested") > 0, isSloppy, label);
  }
});

test("quorums: a strict write stores a hint for a replica that is down, which receives it later", () => {
  const sim = cluster();
  const [node, , down] = sim.replicas(keyIn("strict", "k"));
  sim.node(down!).crash();
  sim.runFor(500);
  const put = answered(sim, sim.client("c").put("k", "v", { node: node!, bucket: "strict" }));
  assert.equal(put.entry.receipt?.stored, 0b011);
  sim.runFor(100);
  assert.equal(sim.hints.length, 1);
  sim.node(down!).restart();
  assert.ok(sim.runUntil(() => sim.hints.length === 0, { within: 30_000 }));
  assert.ok(sim.converged);
});

test("quorums: an increment fails while one replica refills and another is down", () => {
  const sim = cluster();
  const client = new CommandClient(sim, "strict");
  const [stale, emptied, down] = sim.replicas(client.keyOf("k"));
  const increment = {
    kind: "mutate",
    key: "k",
    type: "text",
    steps: [{ kind: "add", name: "", amount: 1, arithmetic: "integer" }],
  } as const;
  sim.runFor(2_000);
  sim.node(stale!).crash();
  sim.runFor(500);
  assert.equal(client.run(increment, emptied!)?.status, "ok");
  for (const node of [emptied!, down!]) sim.node(node).crash();
  sim.node(stale!).restart();
  sim.node(emptied!).restart("lost");
  sim.runFor(1_000);
  assert.equal(client.run(increment, stale!)?.status, "fail");
});

test("quorums: an increment whose R exceeds W does not go on without its read", () => {
  const sim = cluster();
  const client = new CommandClient(sim, "strict");
  const [stale, current] = sim.replicas(client.keyOf("k"));
  const steps = [{ kind: "add", name: "", amount: 1, arithmetic: "integer" }] as const;
  const increment = { kind: "mutate", key: "k", type: "text", steps } as const;
  sim.runFor(2_000);
  sim.node(stale!).crash();
  sim.runFor(500);
  assert.equal(client.run(increment, current!)?.status, "ok");
  sim.node(stale!).restart();
  sim.runFor(500);
  dropMessages(sim, ({ kind }) => kind === "read");
  assert.equal(client.run(increment, stale!, { r: "all" })?.status, "fail");
});
