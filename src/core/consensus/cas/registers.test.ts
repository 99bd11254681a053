import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { Random } from "../../base/random.ts";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import type { Key } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import type { Effects } from "../../protocol/effects.ts";
import { DAMAGED, type Engine } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { DEFAULT_REGISTER_GC_CONFIG } from "./register-gc.ts";
import type { CasEnvelope } from "./messages.ts";
import { BackgroundScheduler } from "../../base/background-scheduler.ts";
import { Registers } from "./registers.ts";

const SELF = nodeId("a");
const KEY = "locks/door" as Key;

function startRegisters(
  rows: Pick<Engine, "get" | "scan"> = new MemoryEngine(
    { completed() {}, failed() {} },
    { high: 1, low: 2 },
  ),
): {
  readonly registers: Registers;
  readonly deadlines: DeadlineWheel;
  readonly downPeers: Set<string>;
} {
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: ["a", "b", "c"].map((id) => ({ id: nodeId(id), address: "", weight: 1, zone: "" })),
  });
  assert.ok(layout instanceof Layout);
  const deadlines = new DeadlineWheel();
  const downPeers = new Set<string>();
  const effects: Effects<CasEnvelope> = {
    send() {},
    persist: () => true,
    reply() {},
    contact() {},
    emit() {},
  };
  const registers = new Registers({
    id: SELF,
    actor: { high: 1, low: 1 },
    rows,
    effects,
    deadlines,
    random: new Random("registers"),
    layout: () => layout,
    isUp: (peer) => !downPeers.has(peer),
    layouts: { onPeerEpoch: () => {}, onWriteRejected: () => {}, fence: (now, done) => done(now) },
    requests: () => ({ isForwardedTo: () => true, onPendingCheck: () => {} }),
    wallMs: () => 0,
    registerGc: DEFAULT_REGISTER_GC_CONFIG,
    scheduler: new BackgroundScheduler(1),
  });
  return { registers, deadlines, downPeers };
}

test("registers: hasValue is false for every key on a disk that lost rows", () => {
  const { registers } = startRegisters({
    get: () => DAMAGED,
    scan: () => ({ entries: [], next: undefined }),
  });
  assert.equal(registers.hasValue(0, KEY), false);
});

test("registers: all queued operations on a key finish when its owners are lost", () => {
  const { registers, deadlines, downPeers } = startRegisters();
  let ended = 0;
  const done = (): void => void ended++;
  for (let i = 0; i < 4_096; i++) {
    registers.submit(0, { partition: 0, key: KEY, deadlineAt: 1_000, operation: undefined, done });
  }
  assert.equal(ended, 0);
  for (const peer of ["b", "c"]) {
    downPeers.add(peer);
    registers.onPeerLost(1, nodeId(peer));
  }
  deadlines.advance(500);
  assert.equal(ended, 4_096);
});
