import assert from "node:assert/strict";
import { test } from "node:test";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import type { CheckerFactory } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import {
  type SimulatedCommand,
  readAll,
  type Reply,
  type Step,
} from "#src/sim/cluster/commands.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { collections } from "../../support/simulator/checks/commands/collections.ts";
import { sequences } from "../../support/simulator/checks/commands/sequences.ts";
import { serializability } from "../../support/simulator/checks/commands/serializability.ts";

/** A command that overlaps was sent before the previous one had ended. */
type Event = readonly [command: SimulatedCommand, result: Reply | "fail" | "info", overlaps?: true];

const LEVELS = { r: "default", w: "default" };

/** Checks commands that start one second apart and take 10 ms each. */
function checkWith(factory: CheckerFactory, bucket: SimulatedBucket = "strict") {
  return (...events: readonly Event[]) => {
    const sim = new Simulation({ seed: 1, nodes: 3 });
    for (const [at, [command, result, overlaps]] of events.entries()) {
      const [fromMs, toMs] = [at * 1_000, at * 1_000 + 10];
      sim.commandHistory.push({
        command,
        node: "n1",
        status: typeof result === "string" ? result : "ok",
        reply: typeof result === "string" ? undefined : result,
        period: { fromMs, toMs },
        checked: [],
        sentAt: overlaps ? at - 1 : at,
        endedAt: at,
        token: undefined,
        tokens: new Map(),
        isDivided: false,
        earlier: [],
        isFinal: false,
        call: {
          ...LEVELS,
          bucket,
          key: keyIn(bucket, "k"),
          invokedAt: fromMs,
          completedAt: toMs,
        } as HistoryEntry,
      });
    }
    const checker = factory(sim);
    const violations = checker.finish(sim).length;
    return { checked: checker.checked, skipped: checker.skipped, violations };
  };
}

const inSequence = checkWith(sequences);
const linearizable = checkWith(serializability, "linearizable");
const put = (value: string, ttlMs = Infinity): SimulatedCommand => ({
  kind: "put",
  key: "k",
  value,
  ttlMs,
});
const get = (...values: string[]): Event => [{ kind: "get", key: "k" }, { values }];

test("sequences: a get returns the last value and no sibling", () => {
  const puts = ["a", "b"].map((value): Event => [put(value), {}]);
  assert.deepEqual(inSequence(...puts, get("b")), { checked: 3, skipped: 0, violations: 0 });
  assert.equal(inSequence(...puts, get("a")).violations, 1);
  assert.equal(inSequence(...puts, get("b", "a")).violations, 1);
});

test("sequences: a write that has failed must have no effect", () => {
  assert.equal(inSequence([put("a"), "fail"], get()).violations, 0);
  assert.equal(inSequence([put("a"), "fail"], get("a")).violations, 1);
});

test("sequences: a value must expire, but a read at the time of its expiry is skipped", () => {
  assert.equal(inSequence([put("a", 500), {}], get("a")).violations, 1);
  assert.equal(inSequence([put("a", 1_500), {}], get()).violations, 1);
  assert.deepEqual(inSequence([put("a", 1_000), {}], get()), {
    checked: 1,
    skipped: 1,
    violations: 0,
  });
});

test("sequences: overlapping writes may leave siblings, but not in a linearizable bucket", () => {
  const puts: Event[] = [
    [put("a"), {}],
    [put("b"), {}, true],
  ];
  assert.equal(inSequence(...puts, get("b", "a")).violations, 0);
  assert.equal(linearizable(...puts, get("b", "a")).violations, 1);
  assert.equal(linearizable(...puts, get("a")).violations, 0);
});

test("serializability: a write with an unknown outcome takes effect at most once, at any time", () => {
  const puts: Event[] = [
    [put("old"), {}],
    [put("new"), "info"],
  ];
  assert.equal(linearizable(...puts, get("old")).violations, 0);
  assert.equal(linearizable(...puts, get("old"), get("new")).violations, 0);
  assert.equal(linearizable(...puts, get("new"), get("old")).violations, 1);
});

test("collections: after an unknown outcome, a key has a value that was written", () => {
  const violationsOf = (...values: string[]): number => {
    const reply = { size: values.length, parts: values.map((value) => ["", value] as const) };
    return checkWith(collections)([put("old"), {}], [put("new"), "info"], [readAll("k"), reply])
      .violations;
  };
  assert.deepEqual([violationsOf("old"), violationsOf("new")], [0, 0]);
  assert.deepEqual([violationsOf("other"), violationsOf()], [1, 1]);
});

const inCollections = (...events: Event[]): number => checkWith(collections)(...events).violations;
const mutate = (step: Step): Event => [
  { kind: "mutate", key: "k", type: "hash", steps: [step] },
  { existed: true },
];
const setField = (value: string): Event =>
  mutate({ kind: "put", name: "f", value, when: "always" });
const fields = (...values: string[]): Event => [
  readAll("k"),
  { size: values.length, parts: values.map((value) => ["f", value]) },
];

test("sequences: a mutation is checked by the fields that its command returns", () => {
  const [add] = mutate({ kind: "add", name: "f", amount: 2, arithmetic: "integer" });
  const violationsOf = (added: number, sum: number): number => {
    return inSequence([setField("1")[0], { added }], [add, { sum }]).violations;
  };
  assert.deepEqual([violationsOf(1, 3), violationsOf(0, 3), violationsOf(1, 2)], [0, 1, 1]);
});

test("collections: an overwritten value does not return after an unknown outcome", () => {
  const writes: Event[] = [setField("a"), setField("b"), [setField("c")[0], "info"]];
  assert.deepEqual(
    ["a", "b", "c"].map((value) => inCollections(...writes, fields(value))),
    [1, 0, 0],
  );
});

test("collections: a part stays until its TTL has passed, and no longer", () => {
  const after = (ms: number, read: Event): number =>
    inCollections(setField("a"), mutate({ kind: "expire-after", ms }), read);
  assert.deepEqual([after(5_000, fields("a")), after(5_000, fields())], [0, 1]);
  assert.deepEqual([after(500, fields("a")), after(500, fields())], [1, 0]);
});

test("collections: a value of another type hides no part after its delete", () => {
  const remove: Event = [{ kind: "delete", key: "k" }, {}];
  assert.equal(inCollections([put("text"), "info"], remove, setField("a"), fields()), 0);
  assert.equal(inCollections([put("text"), {}], remove, setField("a"), fields()), 1);
});
