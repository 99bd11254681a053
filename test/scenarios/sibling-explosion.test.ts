/**
 * How many values a key holds: as many as were put without knowing of each other, and never more.
 *
 * A store that takes one version vector for all the siblings of a key keeps every value that it
 * ever saw when two clients take turns: a hundred writes, ninety-nine siblings.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Scenario } from "../support/scenario.ts";

const SIBLINGS = { mode: "siblings" } as const;

test("a hundred interleaved read-modify-writes leave two values, one of each writer", () => {
  const scenario = new Scenario();
  let mine = scenario.put("n1", "mine 0", SIBLINGS);
  let theirs = scenario.put("n2", "theirs 0", SIBLINGS);
  for (let turn = 1; turn <= 50; turn++) {
    mine = scenario.put("n1", `mine ${turn}`, { ...SIBLINGS, context: mine });
    theirs = scenario.put("n2", `theirs ${turn}`, { ...SIBLINGS, context: theirs });
    assert.ok((scenario.get("n3", SIBLINGS).entry.returned ?? []).length <= 2);
  }
  assert.deepEqual(scenario.ends(SIBLINGS), ["mine 50", "theirs 50"]);
});

test("so do a hundred through one coordinator, which numbers the dots of both writers", () => {
  const scenario = new Scenario();
  let mine = scenario.put("n1", "mine 0", SIBLINGS);
  let theirs = scenario.put("n1", "theirs 0", SIBLINGS);
  for (let turn = 1; turn <= 50; turn++) {
    mine = scenario.put("n1", `mine ${turn}`, { ...SIBLINGS, context: mine });
    theirs = scenario.put("n1", `theirs ${turn}`, { ...SIBLINGS, context: theirs });
  }
  assert.deepEqual(scenario.ends(SIBLINGS), ["mine 50", "theirs 50"]);
});

test("two hundred blind puts that overwrite leave one value", () => {
  const scenario = new Scenario();
  for (let turn = 1; turn <= 200; turn++) {
    scenario.put(`n${(turn % 3) + 1}`, `value ${turn}`);
    scenario.sim.runFor(5);
  }
  assert.deepEqual(scenario.ends(), ["value 200"]);
});

test("two hundred blind puts beside each other stop at the limit, and none is lost", () => {
  const scenario = new Scenario();
  const stored: string[] = [];
  for (let turn = 1; turn <= 200; turn++) {
    const put = scenario.tries("n1", `value ${turn}`, SIBLINGS);
    if (put.entry.status === "ok") stored.push(`value ${turn}`);
    else assert.equal(put.entry.code, "TOO_MANY_SIBLINGS");
  }
  assert.equal(stored.length, scenario.sim.config.siblingsMax);
  assert.deepEqual(scenario.ends(SIBLINGS), stored.toSorted());
});

test("the refusal carries the context that mends it", () => {
  const scenario = new Scenario({ config: { siblingsMax: 3 } });
  for (const value of ["one", "two", "three"]) scenario.put("n1", value, SIBLINGS);
  const refused = scenario.tries("n1", "four", SIBLINGS);
  assert.equal(refused.entry.code, "TOO_MANY_SIBLINGS");
  scenario.put("n1", "all in one", { ...SIBLINGS, context: refused.context });
  assert.deepEqual(scenario.ends(SIBLINGS), ["all in one"]);
});

test("values that others put concurrently are never refused to a replica", () => {
  const scenario = new Scenario({ config: { siblingsMax: 2 } });
  for (const node of scenario.sim.nodes) {
    scenario.connectOnly(node);
    for (const turn of [1, 2]) scenario.put(node, `${node} ${turn}`, { ...SIBLINGS, w: 1 });
  }
  scenario.connectAll();
  const all = ["n1 1", "n1 2", "n2 1", "n2 2", "n3 1", "n3 2"];
  assert.deepEqual(scenario.ends(SIBLINGS), all);
});

test("a put with an old context replaces what that saw, and keeps what came since", () => {
  const scenario = new Scenario();
  const seen = scenario.put("n1", "first");
  scenario.put("n2", "since", { context: seen });
  scenario.put("n3", "late", { context: seen });
  assert.deepEqual(scenario.ends(), ["late", "since"]);
});

test("a deletion with an old context leaves what came since", () => {
  const scenario = new Scenario();
  const seen = scenario.put("n1", "first", SIBLINGS);
  scenario.put("n2", "unseen", SIBLINGS);
  scenario.delete("n3", { ...SIBLINGS, context: seen });
  assert.deepEqual(scenario.ends(SIBLINGS), ["unseen"]);
});

test("a write that arrives once more, long after the deletion, does not bring the value back", () => {
  const scenario = new Scenario();
  scenario.sim.network.options = {
    ...scenario.sim.network.options,
    lateRate: 1,
    lateMsMin: 5_000,
    lateMsMax: 5_000,
  };
  scenario.put("n1", "gone");
  scenario.sim.network.options = { ...scenario.sim.network.options, lateRate: 0 };
  scenario.delete("n2");
  scenario.sim.runFor(10_000);
  assert.ok(scenario.sim.faultCount("message-late") > 0);
  assert.deepEqual(scenario.ends(), []);
});
