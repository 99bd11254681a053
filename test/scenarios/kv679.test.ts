/**
 * The ways a counter goes backwards, and with it an acknowledged write: stories first told of Riak.
 *
 * In each of them a node forgets what it once knew of a key and then coordinates a put. If it gave
 * that put a dot which it had given out before, those who have seen the first dot drop the second
 * value unread. The checkers watch every story to its end; the assertions say what a client must
 * find.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { INJECTED_BUGS } from "#src/sim/mutations/index.ts";
import { Scenario } from "../support/scenario.ts";

/** A coordinator that lost the key adds a value beside those it forgot. */
function dataloss(): void {
  const scenario = new Scenario();
  const mode = { mode: "siblings" } as const;
  scenario.put("n1", "phil", mode);
  scenario.put("n1", "bob", mode);
  scenario.forgets("n1");
  scenario.put("n1", "jon", mode);
  assert.deepEqual(scenario.ends(mode), ["bob", "jon", "phil"]);
}

/** An old copy of its own past does not make a node repeat the rest. */
function dataloss_fb(): void {
  const scenario = new Scenario();
  scenario.connectOnly("n1", "n2");
  scenario.put("n1", "bob");
  scenario.connectOnly("n1", "n3");
  scenario.put("n1", "jim");
  scenario.put("n1", "joe");
  scenario.forgets("n1");
  scenario.connectOnly("n1", "n2");
  // Read repair brings back the first dot of three.
  const { context } = scenario.get("n1");
  scenario.put("n1", "anne", { context });
  scenario.connectAll();
  assert.deepEqual(scenario.ends(), ["anne", "joe"]);
}

/** Neither does one that came while it held only what others wrote. */
function dataloss_fb2(): void {
  const scenario = new Scenario({ nodes: 4, replicas: 4 });
  const two = { r: 2, w: 2 };
  scenario.connectOnly("n1", "n4");
  scenario.put("n1", "alice", two);
  scenario.connectOnly("n1", "n3");
  scenario.put("n1", "bob", two);
  scenario.put("n1", "charlie", two);
  scenario.connectOnly("n2");
  scenario.put("n2", "dave", { w: 1 });
  scenario.forgets("n1");
  scenario.connectOnly("n1", "n2");
  scenario.get("n2", two);
  scenario.connectOnly("n1", "n4");
  scenario.get("n1", two);
  scenario.put("n1", "emma", two);
  scenario.connectAll();
  assert.deepEqual(scenario.ends(), ["charlie", "emma"]);
}

/** A deletion that arrives late does not delete the key that was created again meanwhile. */
function tombstone(): void {
  const scenario = new Scenario();
  for (const value of ["bob", "phil", "pete"]) scenario.put("n1", value);
  scenario.sim.network.hold("n1", "n3");
  scenario.delete("n1");
  scenario.forgets("n1");
  scenario.forgets("n2");
  scenario.put("n1", "jon");
  scenario.sim.network.release("n1", "n3");
  scenario.sim.runFor(20);
  assert.deepEqual(scenario.ends(), ["jon"]);
}

/**
 * Nor does the tombstone of an owner that was down while the others forgot it, and that a read
 * repairs from.
 */
function tombstone2(): void {
  const scenario = new Scenario();
  for (const value of ["bob", "phil", "pete"]) scenario.put("n1", value);
  scenario.delete("n1", { w: "all" });
  scenario.sim.node("n3").crash();
  scenario.forgets("n1");
  scenario.forgets("n2");
  scenario.put("n1", "jon");
  scenario.sim.node("n3").restart();
  scenario.connectOnly("n2", "n3");
  assert.deepEqual(scenario.get("n2").entry.returned, ["jon"]);
  scenario.connectAll();
  assert.deepEqual(scenario.ends(), ["jon"]);
}

/** No two nodes, and no two lives of one without its disk, are one actor. */
function uid(): void {
  const scenario = new Scenario();
  const actors: string[] = [];
  scenario.sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "dot-minted") actors.push(`${event.high}/${event.low}`);
    },
  });
  for (const node of scenario.sim.nodes) scenario.put(node, `by ${node}`);
  scenario.sim.node("n1").crash();
  scenario.sim.node("n1").restart("new-identity");
  scenario.sim.runFor(20);
  const { context } = scenario.get("n1");
  scenario.put("n1", "by n1 again", { context });
  assert.equal(new Set(actors).size, 4);
  assert.deepEqual(scenario.ends(), ["by n1 again"]);
}

const SCENARIOS = { dataloss, dataloss_fb, dataloss_fb2, tombstone, tombstone2, uid };
for (const [name, scenario] of Object.entries(SCENARIOS)) test(`kv679_${name}`, scenario);

for (const [bug, names] of Object.entries({
  "epochs-unused": ["dataloss", "dataloss_fb", "dataloss_fb2", "tombstone", "tombstone2"],
  "reserved-epoch-ignored": ["dataloss_fb", "dataloss_fb2"],
} as const)) {
  test(`each of them ends badly when a rule is left out: ${bug}`, () => {
    const undo = INJECTED_BUGS.get(bug)!.apply();
    try {
      for (const name of names) assert.throws(SCENARIOS[name], `kv679_${name} ended well`);
    } finally {
      undo();
    }
  });
}
