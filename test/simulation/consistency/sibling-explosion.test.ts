/**
 * A key has exactly one sibling per concurrent write, and never more.
 *
 * A store that uses one version vector for all siblings of a key keeps every old value when two
 * clients alternate: 100 writes leave 99 siblings.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Scenario } from "../../support/scenarios/scenario.ts";

const SIBLINGS = { bucket: "siblings" } as const;

test("100 interleaved read-modify-writes leave two values, one per writer", () => {
  const scenario = new Scenario();
  let mine = scenario.put("n1", "mine 0", SIBLINGS);
  let theirs = scenario.put("n2", "theirs 0", SIBLINGS);
  for (let turn = 1; turn <= 50; turn++) {
    mine = scenario.put("n1", `mine ${turn}`, { ...SIBLINGS, context: mine });
    theirs = scenario.put("n2", `theirs ${turn}`, { ...SIBLINGS, context: theirs });
    assert.ok((scenario.get("n3", SIBLINGS).entry.returned ?? []).length <= 2);
  }
  assert.deepEqual(scenario.finish(SIBLINGS), ["mine 50", "theirs 50"]);
});

test("100 interleaved read-modify-writes through one coordinator leave two values", () => {
  const scenario = new Scenario();
  let mine = scenario.put("n1", "mine 0", SIBLINGS);
  let theirs = scenario.put("n1", "theirs 0", SIBLINGS);
  for (let turn = 1; turn <= 50; turn++) {
    mine = scenario.put("n1", `mine ${turn}`, { ...SIBLINGS, context: mine });
    theirs = scenario.put("n1", `theirs ${turn}`, { ...SIBLINGS, context: theirs });
  }
  assert.deepEqual(scenario.finish(SIBLINGS), ["mine 50", "theirs 50"]);
});

test("200 blind overwrites leave one value", () => {
  const scenario = new Scenario();
  for (let turn = 1; turn <= 200; turn++) {
    scenario.put(`n${(turn % 3) + 1}`, `value ${turn}`);
    scenario.sim.runFor(5);
  }
  assert.deepEqual(scenario.finish(), ["value 200"]);
});

test("200 blind puts in a siblings bucket stop at the limit, and none is lost", () => {
  const scenario = new Scenario();
  const stored: string[] = [];
  for (let turn = 1; turn <= 200; turn++) {
    const put = scenario.tryPut("n1", `value ${turn}`, SIBLINGS);
    if (put.entry.status === "ok") stored.push(`value ${turn}`);
    else assert.equal(put.entry.code, "TOO_MANY_SIBLINGS");
  }
  assert.equal(stored.length, scenario.sim.config.siblingsMax);
  assert.deepEqual(scenario.finish(SIBLINGS), stored.toSorted());
});

test("TOO_MANY_SIBLINGS includes a context that resolves the siblings", () => {
  const scenario = new Scenario({ config: { siblingsMax: 3 } });
  for (const value of ["one", "two", "three"]) scenario.put("n1", value, SIBLINGS);
  const rejected = scenario.tryPut("n1", "four", SIBLINGS);
  assert.equal(rejected.entry.code, "TOO_MANY_SIBLINGS");
  scenario.put("n1", "all in one", { ...SIBLINGS, context: rejected.context });
  assert.deepEqual(scenario.finish(SIBLINGS), ["all in one"]);
});

test("a replica accepts concurrent values beyond the sibling limit", () => {
  const scenario = new Scenario({ config: { siblingsMax: 2 } });
  for (const node of scenario.sim.nodes) {
    scenario.connectOnly(node);
    for (const turn of [1, 2]) scenario.put(node, `${node} ${turn}`, { ...SIBLINGS, w: 1 });
  }
  scenario.connectAll();
  const all = ["n1 1", "n1 2", "n2 1", "n2 2", "n3 1", "n3 2"];
  assert.deepEqual(scenario.finish(SIBLINGS), all);
});

test("a put with an old context replaces the values that it saw and keeps newer ones", () => {
  const scenario = new Scenario();
  const seen = scenario.put("n1", "first");
  scenario.put("n2", "since", { context: seen });
  scenario.put("n3", "late", { context: seen });
  assert.deepEqual(scenario.finish(), ["late", "since"]);
});

test("a delete with an old context keeps newer values", () => {
  const scenario = new Scenario();
  const seen = scenario.put("n1", "first", SIBLINGS);
  scenario.put("n2", "unseen", SIBLINGS);
  scenario.delete("n3", { ...SIBLINGS, context: seen });
  assert.deepEqual(scenario.finish(SIBLINGS), ["unseen"]);
});

test("a duplicate write that arrives long after the delete does not resurrect the value", () => {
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
  assert.deepEqual(scenario.finish(), []);
});
