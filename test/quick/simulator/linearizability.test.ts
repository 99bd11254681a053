import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type {
  LinearizabilityVerdict,
  RegisterEvent,
  RegisterState,
} from "../../support/simulator/checks/linearizability.ts";
import { checkLinearizability } from "../../support/simulator/checks/linearizability.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const STEPS_MAX = 10_000;

type Times = readonly [invokedAt: number, completedAt?: number];

function times([invokedAt, completedAt]: Times): {
  invokedAt: number;
  completedAt: number | undefined;
} {
  return { invokedAt, completedAt };
}

function read(value: RegisterState, ...at: Times): RegisterEvent {
  return { kind: "read", value, ...times(at) };
}

function write(value: RegisterState, ...at: Times): RegisterEvent {
  return { kind: "write", value, ...times(at) };
}

function swap(
  expected: RegisterState,
  value: RegisterState,
  isDone: boolean,
  ...at: Times
): RegisterEvent {
  return { kind: "swap", expected, value, isDone, ...times(at) };
}

test("linearizability: returns the expected verdict for known histories", () => {
  const none = undefined;
  const table: readonly (readonly [string, LinearizabilityVerdict, readonly RegisterEvent[]])[] = [
    ["empty history", "linearizable", []],
    ["initially absent", "linearizable", [read(none, 0, 1)]],
    ["read of an unwritten value", "violated", [read("a", 0, 1)]],
    ["read after write", "linearizable", [write("a", 0, 1), read("a", 2, 3)]],
    ["lost write", "violated", [write("a", 0, 1), read(none, 2, 3)]],
    ["deleted", "linearizable", [write("a", 0, 1), write(none, 2, 3), read(none, 4, 5)]],
    [
      "value reappears after a delete",
      "violated",
      [write("a", 0, 1), write(none, 2, 3), read("a", 4, 5)],
    ],
    ["read before the write", "violated", [read("a", 0, 1), write("a", 2, 3)]],
    ["read sees a concurrent write", "linearizable", [write("a", 0, 9), read("a", 1, 2)]],
    ["read misses a concurrent write", "linearizable", [write("a", 0, 9), read(none, 1, 2)]],
    [
      "value appears and disappears",
      "violated",
      [write("a", 0, 9), read("a", 1, 2), read(none, 3, 4)],
    ],
    [
      "two orders observed",
      "violated",
      [write("a", 0, 9), write("b", 0, 9), read("a", 1, 2), read("b", 3, 4), read("a", 5, 6)],
    ],
    [
      "unknown write takes effect",
      "linearizable",
      [write("a", 0), read(none, 1, 2), read("a", 3, 4)],
    ],
    ["unknown write has no effect", "linearizable", [write("a", 0), read(none, 8, 9)]],
    [
      "unknown write takes effect twice",
      "violated",
      [write("a", 0), read("a", 1, 2), write("b", 3, 4), read("a", 5, 6)],
    ],
    ["unknown write observed before its invocation", "violated", [read("a", 0, 1), write("a", 2)]],
    [
      "two successful swap on the same value",
      "violated",
      [swap(none, "a", true, 0, 9), swap(none, "b", true, 0, 9)],
    ],
    [
      "one of two swap fails",
      "linearizable",
      [swap(none, "a", true, 0, 9), swap(none, "b", false, 0, 9)],
    ],
    ["swap fails without a conflict", "violated", [swap(none, "a", false, 0, 1)]],
    [
      "swap chain out of order",
      "linearizable",
      [
        swap("b", "c", true, 0, 9),
        swap("a", "b", true, 0, 9),
        swap(none, "a", true, 0, 9),
        read("c", 10, 11),
      ],
    ],
    [
      "unknown swap in a chain",
      "linearizable",
      [swap(none, "a", true, 0), swap("a", "b", true, 1, 2)],
    ],
    ["touching intervals overlap", "linearizable", [read("a", 0, 1), write("a", 1, 2)]],
  ];
  for (const [name, verdict, history] of table) {
    assert.equal(checkLinearizability(history, STEPS_MAX), verdict, name);
    assert.equal(
      checkLinearizability(history.toReversed(), STEPS_MAX),
      verdict,
      `${name}, reversed`,
    );
  }
});

/** Tries every order of every subset of the history. */
function checkByBruteForce(history: readonly RegisterEvent[]): LinearizabilityVerdict {
  const tryFrom = (left: readonly RegisterEvent[], state: RegisterState): boolean => {
    const due = left.filter((event) => event.completedAt !== undefined);
    if (due.length === 0) return true;
    return left.some((event) => {
      const others = left.filter((other) => other !== event);
      if (others.some(({ completedAt }) => completedAt! < event.invokedAt)) return false;
      if (event.kind === "swap") {
        if (event.isDone !== (event.expected === state)) return false;
        return tryFrom(others, event.isDone ? event.value : state);
      }
      if (event.kind === "write") return tryFrom(others, event.value);
      return event.value === state && tryFrom(others, state);
    });
  };
  return tryFrom(history, undefined) ? "linearizable" : "violated";
}

test("linearizability: matches brute force for every history of three operations", () => {
  const kinds: readonly ((...at: Times) => RegisterEvent)[] = [
    (...at) => read(undefined, ...at),
    (...at) => read("a", ...at),
    (...at) => read("b", ...at),
    (...at) => write("a", ...at),
    (...at) => write("b", ...at),
    (...at) => swap("a", "b", true, ...at),
    (...at) => swap("a", "b", false, ...at),
    (...at) => swap(undefined, "a", true, ...at),
  ];
  const spans: readonly Times[] = [[0, 1], [0, 3], [0, 5], [2, 3], [2, 5], [4, 5], [0], [2]];
  const events = kinds.flatMap((make) => spans.map((span) => make(...span)));
  const counts = { linearizable: 0, violated: 0, undecided: 0 };
  for (const [place, first] of events.entries()) {
    for (const [second, other] of events.entries()) {
      if (second < place) continue;
      for (const third of events.slice(second)) {
        const history = [first, { ...other }, { ...third }];
        const verdict = checkLinearizability(history, STEPS_MAX);
        counts[verdict]++;
        if (verdict !== checkByBruteForce(history)) assert.fail(JSON.stringify(history));
      }
    }
  }
  assert.equal(counts.undecided, 0);
  assert.ok(Math.min(counts.linearizable, counts.violated) > 10_000, JSON.stringify(counts));
});

test("linearizability: matches brute force for random histories with unknown outcomes", () => {
  const random = new Random(1);
  const counts = { linearizable: 0, violated: 0, undecided: 0 };
  const drawEvent = (values: readonly RegisterState[]): RegisterEvent => {
    const invokedAt = random.integer(12);
    const at: Times = random.chance(0.5)
      ? [invokedAt]
      : [invokedAt, invokedAt + random.between(1, 8)];
    const value = random.pick(values);
    if (at.length === 2 && random.chance(0.4)) return read(value, ...at);
    if (random.chance(0.3)) return write(value, ...at);
    return swap(random.pick(values), value, at.length === 1 || random.chance(0.6), ...at);
  };
  for (let run = 0; run < scaled(20_000); run++) {
    const values = [undefined, "a", "b", "c", "d"].slice(0, random.between(2, 5));
    const history = Array.from({ length: random.between(4, 6) }, () => drawEvent(values));
    const verdict = checkLinearizability(history, STEPS_MAX);
    counts[verdict]++;
    if (verdict !== checkByBruteForce(history)) assert.fail(JSON.stringify(history));
  }
  assert.equal(counts.undecided, 0);
  assert.ok(Math.min(counts.linearizable, counts.violated) > scaled(5_000), JSON.stringify(counts));
});

test("linearizability: decides a history with many unobserved unknown outcomes", () => {
  const lost = Array.from({ length: 200 }, (_, index) => write(`lost ${index}`, index));
  const rejected = swap("a", "b", false, 300, 301);
  const history = [...lost, write("a", 250, 251), rejected];
  assert.equal(checkLinearizability(history, STEPS_MAX), "linearizable");
  assert.equal(checkLinearizability([...history, read("a", 400, 401)], STEPS_MAX), "violated");
});

test("linearizability: decides a history in which any unknown write explains each conflict", () => {
  const lost = Array.from({ length: 40 }, (_, index) => write(`lost ${index}`, index));
  const rounds = Array.from({ length: 20 }, (_, index) => 100 + 10 * index).flatMap((at) => [
    write(`v${at}`, at, at + 1),
    swap(`v${at}`, "rejected", false, at + 2, at + 3),
  ]);
  const history = [...lost, ...rounds, read("v100", 400, 401), write("v100", 500, 501)];
  assert.equal(checkLinearizability(history, 10_000), "violated");
});

test("linearizability: returns undecided at the step limit", () => {
  const writes = Array.from({ length: 12 }, (_, index) => write(`v${index}`, 0, 9));
  const history = [...writes, read("nowhere", 10, 11)];
  assert.equal(checkLinearizability(history, 100), "undecided");
  assert.equal(checkLinearizability(history, 1_000_000), "violated");
});

test("linearizability: handles more than 32 operations", () => {
  const history = Array.from({ length: 100 }, (_, index) =>
    index % 2 === 0
      ? write(`v${index}`, 10 * index, 10 * index + 25)
      : read(`v${index - 1}`, 10 * index + 1, 10 * index + 12),
  );
  assert.equal(checkLinearizability(history, STEPS_MAX), "linearizable");
  assert.equal(checkLinearizability([...history, read("v0", 2_000, 2_001)], STEPS_MAX), "violated");
});
