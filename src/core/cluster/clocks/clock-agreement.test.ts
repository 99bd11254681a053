import assert from "node:assert/strict";
import { test } from "node:test";
import { WallTime } from "../../base/wall-time.ts";
import type { NodeId } from "../../model/node-id.ts";
import { countProcesses } from "../../model/ring/processes.ts";
import { ClockAgreement } from "./clock-agreement.ts";

const START_MS = 1e12;
const HOUR_MS = 3_600_000;

/** Returns the node `a`, which has agreed with its peers at the time 0. */
function agreed(...names: string[]) {
  const [self, peers] = ["a" as NodeId, names as NodeId[]];
  const wall = new WallTime();
  const processCounts = countProcesses([self, ...peers].map((id) => ({ id })));
  const probes: NodeId[] = [];
  const clocks = new ClockAgreement({
    self,
    wall,
    layout: () => ({ processCounts }),
    probe: (_now, peer) => void probes.push(peer),
    onAgreed: () => {},
  });
  clocks.read(0, START_MS);
  for (const peer of peers) clocks.onHandshake(0, peer, { clockMs: START_MS, agreedMs: 0 });
  const respond = (now: number, peer: string, clockMs: number, askedAt = now): void =>
    clocks.onProbed(now, peer as NodeId, { clockMs, agreedMs: 0 }, askedAt);
  return { clocks, wall, probes, respond };
}

test("clock agreement: the processes of a node count as one clock", () => {
  const wrong = ["b", "b~p1", "b~p2", "b~p3"];
  const { clocks, respond } = agreed(...wrong, "c");
  for (const now of [1, 2]) for (const peer of wrong) respond(now, peer, START_MS + HOUR_MS);
  assert.equal(clocks.read(3, START_MS + 3), START_MS + 3);
});

test("clock agreement: late responses do not make a right clock look wrong", () => {
  const { clocks, respond } = agreed("b", "c");
  for (const askedAt of [0, 10_000, 20_000]) {
    for (const peer of ["b", "c"]) respond(askedAt + 9_000, peer, START_MS + askedAt, askedAt);
  }
  assert.equal(clocks.read(30_000, START_MS + 30_000), START_MS + 30_000);
});

test("clock agreement: after a suspend, a node asks its peers at once, and follows them", () => {
  const { clocks, wall, probes, respond } = agreed("b", "c");
  assert.equal(clocks.read(1, START_MS + HOUR_MS), START_MS + 1);
  while (probes.length > 0) respond(1, probes.shift()!, START_MS + HOUR_MS);
  assert.deepEqual([wall.ms, clocks.problem], [START_MS + HOUR_MS, ""]);
});

test("clock agreement: a node that cannot tell the time asks its peers every second", () => {
  const [self, peer] = ["a" as NodeId, "b" as NodeId];
  const processCounts = countProcesses([self, peer, "c" as NodeId].map((id) => ({ id })));
  const askedAt: number[] = [];
  const clocks = new ClockAgreement({
    self,
    wall: new WallTime(),
    layout: () => ({ processCounts }),
    probe: (now) => void askedAt.push(now),
    onAgreed: () => {},
  });
  clocks.read(0, START_MS);
  clocks.onProbed(0, peer, { clockMs: START_MS + HOUR_MS, agreedMs: 0 }, 0);
  assert.notEqual(clocks.waitReason, undefined);
  for (const now of [100, 600, 1_100]) clocks.read(now, START_MS + now);
  assert.deepEqual(askedAt, [100, 1_100]);
  clocks.onProbed(1_100, peer, { clockMs: START_MS + HOUR_MS, agreedMs: START_MS + 1_100 }, 1_100);
  clocks.read(5_000, START_MS + 5_000);
  assert.deepEqual([clocks.waitReason, askedAt], [undefined, [100, 1_100]]);
});
