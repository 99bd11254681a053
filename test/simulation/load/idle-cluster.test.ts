/** An idle cluster drains its backlogs at full speed, and does not report overload. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import { Simulation } from "#src/sim/index.ts";
import {
  backgroundShareFixed,
  limitNeverRecovers,
} from "../../support/simulator/bugs/load-bugs.ts";
import type { Undo } from "../../support/simulator/bugs/patch.ts";

const MISSED = 3_000;
/** The time allowed per missed write, which is a rate of 5,000 per second. */
const MS_PER_KEY = 0.2;

function withBug<Result>(undo: Undo, run: () => Result): Result {
  try {
    return run();
  } finally {
    undo();
  }
}

/** Restarts a node that missed writes, and returns the time from the first repair to the last. */
function drainMs(config: Partial<NodeConfig>): number {
  const sim = new Simulation({ seed: 1, nodes: 3, config });
  sim.runFor(100);
  sim.node("n3").crash();
  sim.runFor(1_000);
  for (let key = 0; key < MISSED; key++) {
    sim.client("writer").put(`k${key}`, "v", { node: "n1" });
    sim.runFor(0.5);
  }
  sim.runFor(10_000);
  const times: number[] = [];
  sim.observe({
    onEvent: (_node, event) => {
      const isRepair = event.kind === "anti-entropy-finished" && event.keysMoved > 0;
      if (isRepair || event.kind === "hint-delivered") times.push(sim.now);
    },
  });
  sim.node("n3").restart();
  sim.runFor(60_000);
  assert.ok(sim.converged && sim.hints.length === 0);
  return times.at(-1)! - times[0]!;
}

const HINTS_AT_ONCE = { hintDeliveryDelayMs: 1 };
const NO_HINTS = { hintBytesMax: 0, hintBytesPerTargetMax: 0 };

for (const [name, config] of [
  ["hints", HINTS_AT_ONCE],
  ["anti-entropy", NO_HINTS],
] as const) {
  test(`idle cluster: the backlog of ${name} drains in proportion to its size`, () => {
    const ms = drainMs(config);
    assert.ok(ms < MISSED * MS_PER_KEY, `${ms} ms`);
  });

  test(`idle cluster: a fixed rate for ${name} is detected`, () => {
    const ms = withBug(backgroundShareFixed(), () => drainMs(config));
    assert.ok(ms > MISSED * MS_PER_KEY, `${ms} ms`);
  });
}

/** Pauses two nodes under light load, and returns the failures in a later burst of 100 writes. */
function failuresAfterPause(waitMs: number): readonly (string | undefined)[] {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  const client = sim.client("c", { node: "n1", retries: 0, bypassThrottle: true });
  const trickle = (forMs: number): void => {
    for (const end = sim.now + forMs; sim.now < end; sim.runFor(5)) client.put("k", "v");
  };
  trickle(1_000);
  for (const name of ["n2", "n3"]) sim.node(name).pause();
  trickle(50);
  sim.runFor(650);
  for (const name of ["n2", "n3"]) sim.node(name).resume();
  sim.runFor(waitMs);
  client.put("k", "v");
  sim.runFor(10);
  const burst = Array.from({ length: 100 }, (_, key) => client.put(`k${key}`, "v"));
  sim.runFor(2_000);
  return burst.filter(({ entry }) => entry.status !== "ok").map(({ entry }) => entry.code);
}

test("idle cluster: a burst succeeds at any time after a short pause of two nodes", () => {
  for (const waitMs of [150, 1_000, 30_000]) assert.deepEqual(failuresAfterPause(waitMs), []);
});

test("idle cluster: an in-flight limit that does not recover is detected", () => {
  const failures = withBug(limitNeverRecovers(), () => failuresAfterPause(30_000));
  assert.ok(failures.includes("OVERLOADED"));
});
