/**
 * Scenarios from Riak's kv679, in which a counter that goes backwards loses an acknowledged write.
 *
 * In each, a node loses its state for a key and then coordinates a put. If it reused a dot,
 * replicas that had seen that dot would silently drop the new value. All checkers observe each
 * scenario, and the assertions state the values that a client must read.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { INJECTED_BUGS } from "../../support/simulator/bugs/index.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

/** A refill soon skips unreachable replicas, so that it recovers only part of the history. */
const rebalance = { downTimeoutMs: 5, repeatMs: 5 };

/** A coordinator that lost the key adds a sibling to the values that it lost. */
function dataloss(): void {
  const scenario = new Scenario();
  const bucket = { bucket: "siblings" } as const;
  scenario.put("n1", "phil", bucket);
  scenario.put("n1", "bob", bucket);
  // The put comes after the node has learned the layout, but before the refill.
  const deliver = dropMessages(scenario.sim, ({ kind }, to) => to === "n1" && kind !== "hello");
  scenario.loseData("n1");
  scenario.connectOnly("n1");
  deliver();
  scenario.put("n1", "jon", { ...bucket, w: 1 });
  scenario.connectAll();
  scenario.sim.runFor(2_000);
  assert.deepEqual(scenario.finish(bucket), ["bob", "jon", "phil"]);
}

/** A node that recovers only part of its own history does not reuse the remaining dots. */
function dataloss_fb(): void {
  const scenario = new Scenario({ rebalance });
  scenario.useKeyOf("n1");
  scenario.connectOnly("n1", "n2");
  scenario.put("n1", "bob");
  scenario.connectOnly("n1", "n3");
  scenario.put("n1", "jim");
  scenario.put("n1", "joe");
  scenario.connectOnly("n1", "n2");
  scenario.loseData("n1");
  // The refill restores the first of the three dots.
  scenario.sim.runFor(3_000);
  const { context } = scenario.get("n1");
  scenario.put("n1", "anne", { context });
  scenario.connectAll();
  assert.deepEqual(scenario.finish(), ["anne", "joe"]);
}

/** The same holds if the partial history arrives while the node has only other nodes' writes. */
function dataloss_fb2(): void {
  const scenario = new Scenario({ nodes: 4, replicas: 4, rebalance });
  scenario.useKeyOf("n1");
  const two = { r: 2, w: 2 };
  scenario.connectOnly("n1", "n4");
  scenario.put("n1", "alice", two);
  scenario.connectOnly("n1", "n3");
  scenario.put("n1", "bob", two);
  scenario.put("n1", "charlie", two);
  scenario.connectOnly("n2");
  scenario.put("n2", "dave", { w: 1 });
  scenario.connectOnly("n1", "n2");
  scenario.loseData("n1");
  scenario.sim.runUntil(() => !scenario.sim.node("n1").awaitsLayout, { within: 1_000 });
  scenario.get("n2", two);
  scenario.connectOnly("n1", "n4");
  scenario.sim.runFor(3_000);
  scenario.get("n1", two);
  scenario.put("n1", "emma", two);
  scenario.connectAll();
  assert.deepEqual(scenario.finish(), ["charlie", "emma"]);
}

/** A late delete does not remove a key that was recreated in the meantime. */
function tombstone(): void {
  const scenario = new Scenario();
  scenario.useKeyOf("n1");
  for (const value of ["bob", "phil", "pete"]) scenario.put("n1", value);
  scenario.sim.network.hold("n1", "n3");
  scenario.delete("n1");
  // Otherwise n2 is refilled from n3, and n1 reads its old dots there before the put.
  scenario.sim.network.hold("n2", "n3");
  scenario.loseData("n1");
  scenario.loseData("n2");
  scenario.put("n1", "jon");
  scenario.sim.network.release("n2", "n3");
  scenario.sim.network.release("n1", "n3");
  scenario.sim.runFor(20);
  assert.deepEqual(scenario.finish(), ["jon"]);
}

/** Neither does read repair from a replica that was down while the others lost the tombstone. */
function tombstone2(): void {
  const scenario = new Scenario();
  scenario.useKeyOf("n1");
  for (const value of ["bob", "phil", "pete"]) scenario.put("n1", value);
  scenario.delete("n1", { w: "all" });
  scenario.sim.node("n3").crash();
  scenario.loseData("n1");
  scenario.loseData("n2");
  scenario.put("n1", "jon");
  scenario.sim.node("n3").restart();
  scenario.connectOnly("n2", "n3");
  assert.deepEqual(scenario.get("n2").entry.returned, ["jon"]);
  scenario.connectAll();
  assert.deepEqual(scenario.finish(), ["jon"]);
}

/** Each node has a distinct actor, and gets a new one after losing its disk. */
function uid(): void {
  const scenario = new Scenario();
  const actors: string[] = [];
  scenario.sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "dot-minted") actors.push(`${event.high}/${event.low}`);
    },
  });
  for (const node of scenario.sim.nodes) scenario.put(node, `by ${node}`, { w: 1 });
  scenario.sim.runFor(20);
  scenario.sim.node("n1").crash();
  scenario.sim.node("n1").restart("new-identity");
  scenario.sim.runFor(20);
  const { context } = scenario.get("n1");
  scenario.put("n1", "by n1 again", { context, w: 1 });
  assert.equal(new Set(actors).size, 4);
  assert.deepEqual(scenario.finish(), ["by n1 again"]);
}

const SCENARIOS = { dataloss, dataloss_fb, dataloss_fb2, tombstone, tombstone2, uid };
for (const [name, scenario] of Object.entries(SCENARIOS)) test(`kv679_${name}`, scenario);

for (const [bug, names] of Object.entries({
  "epochs-unused": ["dataloss", "dataloss_fb", "dataloss_fb2", "tombstone", "tombstone2"],
  "reserved-epoch-ignored": ["dataloss_fb", "dataloss_fb2"],
} as const)) {
  test(`kv679 scenarios fail with the injected bug ${bug}`, () => {
    const undo = INJECTED_BUGS.get(bug)!.apply();
    try {
      for (const name of names) {
        assert.throws(SCENARIOS[name], `kv679_${name} passed despite the bug`);
      }
    } finally {
      undo();
    }
  });
}
