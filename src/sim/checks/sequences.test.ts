import assert from "node:assert/strict";
import { test } from "node:test";
import type { RunView } from "../cluster/checker.ts";
import { type Command, type CommandEntry, readAll, type Reply } from "../cluster/commands.ts";
import { sequences } from "./sequences.ts";

type Event = readonly [command: Command, result: Reply | "fail" | "info"];

/** Checks commands that start one second apart and take 10 ms each. */
function check(...events: readonly Event[]): { checked: number; violations: number } {
  const commandHistory = events.map(([command, result], at): CommandEntry => {
    const period = { fromMs: at * 1_000, toMs: at * 1_000 + 10 };
    return typeof result === "string"
      ? {
          command,
          sentAt: 0,
          token: undefined,
          node: "n1",
          period,
          status: result,
          reply: undefined,
        }
      : { command, sentAt: 0, token: undefined, node: "n1", period, status: "ok", reply: result };
  });
  const run = { commandHistory } as unknown as RunView;
  const checker = sequences(run);
  const violations = checker.finish(run).length;
  return { checked: checker.checked, violations };
}

const put = (value: string, ttlMs = Infinity): Command => ({ kind: "put", key: "k", value, ttlMs });
const get = (...values: string[]): Event => [{ kind: "get", key: "k" }, { values }];

test("sequences: a get returns the last value and no sibling", () => {
  const puts: Event[] = [
    [put("a"), {}],
    [put("b"), {}],
  ];
  assert.deepEqual(check(...puts, get("b")), { checked: 3, violations: 0 });
  assert.equal(check(...puts, get("a")).violations, 1);
  assert.equal(check(...puts, get("b", "a")).violations, 1);
});

test("sequences: a write that has failed must have no effect", () => {
  assert.equal(check([put("a"), "fail"], get()).violations, 0);
  assert.equal(check([put("a"), "fail"], get("a")).violations, 1);
});

test("sequences: after an unknown outcome, a key has its old or its new value", () => {
  const read = (...values: string[]): ReturnType<typeof check> => {
    const parts = values.map((value) => ["", value] as const);
    return check([put("old"), {}], [put("new"), "info"], [readAll("k"), { parts }]);
  };
  assert.deepEqual(read("old"), { checked: 2, violations: 0 });
  assert.deepEqual(read("new"), { checked: 2, violations: 0 });
  assert.equal(read("other").violations, 1);
  assert.equal(read().violations, 1);
});

test("sequences: after an unknown outcome, only a put over a counter may leave a sum", () => {
  const step = { kind: "add", name: "", amount: 5, arithmetic: "integer" } as const;
  const increment: Command = { kind: "mutate", key: "k", type: "text", steps: [step] };
  const added: Event = [
    increment,
    { type: "none", size: 0, expiresAtMs: Infinity, count: 0, parts: [] },
  ];
  const violationsAfter = (...events: readonly Event[]): number =>
    check(...events, [readAll("k"), { parts: [["", "105"]] }]).violations;
  assert.equal(violationsAfter(added, [put("100"), "info"]), 0);
  assert.equal(violationsAfter(added, [increment, "info"]), 1);
  assert.equal(violationsAfter([put("5"), {}], [put("100"), "info"]), 1);
});

test("sequences: a value must expire, but a read at the time of its expiry is not checked", () => {
  assert.equal(check([put("a", 500), {}], get("a")).violations, 1);
  assert.equal(check([put("a", 1_500), {}], get()).violations, 1);
  assert.deepEqual(check([put("a", 1_000), {}], get()), { checked: 1, violations: 0 });
});
