import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId, processIndexOf } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { HEALTHY, type NodeCondition } from "../../core/node/condition.ts";
import { RestartGate } from "./restart-gate.ts";

const STEP_MS = 100;
const MINUTE_MS = 60_000;
const REFILLING = { waitsFor: ["refilling"], refilling: [0] };

interface Pod {
  /** When the pod receives SIGTERM. */
  readonly signalAt?: number;
  /** When the pod becomes healthy. Until then it is down, or has the status `before`. */
  readonly healthyAt?: number;
  readonly before?: Partial<NodeCondition>;
}

/** Runs the gates in virtual time, and returns how long each terminated pod has waited. */
async function run(pods: readonly Pod[], replicas = 3): Promise<readonly number[]> {
  const ids = pods.map((_, ordinal) => nodeId(`db-${ordinal}`));
  const nodes = ids.map((id) => ({ id, address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "shop", replicas, partitionCount: 16 };
  const layout = planLayout(balancedPlacement, { ...head, nodes });
  assert.ok(layout instanceof Layout);
  let now = 0;
  const timers = new Map<() => void, number>();
  const sleep = (ms: number): Promise<boolean> =>
    new Promise((resolve) => timers.set(() => resolve(true), now + ms));
  const stopped = new Set<number>();
  const isHealthy = (ordinal: number): boolean => now >= (pods[ordinal]!.healthyAt ?? 0);
  const isUp = (ordinal: number): boolean =>
    !stopped.has(ordinal) && (isHealthy(ordinal) || pods[ordinal]!.before !== undefined);
  const statusOf = (ordinal: number): NodeCondition => ({
    ...HEALTHY,
    ...(isHealthy(ordinal) ? {} : pods[ordinal]!.before),
    id: ids[ordinal]!,
    isWaitingToStop: gates[ordinal]!.isWaiting,
  });
  const gates: readonly RestartGate[] = pods.map((_, own) => {
    const others = (): number[] => [...pods.keys()].filter((each) => each !== own && isUp(each));
    return new RestartGate({
      layout: () => layout,
      fetchMembers: async () => [statusOf(own), ...others().map(statusOf)],
      now: () => now,
    });
  });
  const waits = pods.map(async ({ signalAt }, ordinal) => {
    if (signalAt === undefined) return [];
    await sleep(signalAt);
    await gates[ordinal]!.wait({ isRestarting: () => true, sleep, log: () => {} });
    stopped.add(ordinal);
    return [now - signalAt];
  });
  while (timers.size > 0) {
    now = Math.min(...timers.values());
    const due = [...timers].filter(([, at]) => at === now);
    for (const [wake] of due) if (timers.delete(wake)) wake();
    await setImmediate();
  }
  return (await Promise.all(waits)).flat();
}

test("restart gate: a pod of a healthy cluster stops at once, even if it is never safe", async () => {
  for (const replicas of [1, 2, 3]) {
    assert.deepEqual(await run([{}, {}, { signalAt: 0 }], replicas), [0]);
  }
  assert.deepEqual(await run([{ signalAt: 0 }], 1), [0]);
});

test("restart gate: a pod waits for a member that is down or refilling, up to the bound", async () => {
  for (const before of [{}, { before: REFILLING }]) {
    const pods = (healthyAt: number): Pod[] => [{ healthyAt, ...before }, {}, { signalAt: 0 }];
    assert.deepEqual(await run(pods(MINUTE_MS)), [MINUTE_MS]);
  }
  assert.deepEqual(await run([{ healthyAt: Infinity }, {}, { signalAt: 0 }]), [30 * MINUTE_MS]);
});

test("restart gate: a pod waits for a full member, unless it is full itself", async () => {
  const full = { healthyAt: MINUTE_MS, before: { full: "memory" } } as const;
  assert.deepEqual(await run([full, {}, { signalAt: 0 }]), [MINUTE_MS]);
  assert.deepEqual(await run([full, full, { ...full, signalAt: 0 }]), [0]);
});

test("restart gate: a pod waits for a member with a stalled disk, unless it has one too", async () => {
  const stalled = { healthyAt: MINUTE_MS, before: { stalledWriteMs: 500 } };
  const full = { healthyAt: MINUTE_MS, before: { full: "disk" } } as const;
  assert.deepEqual(await run([stalled, {}, { signalAt: 0 }]), [MINUTE_MS]);
  assert.deepEqual(await run([stalled, {}, { ...full, signalAt: 0 }]), [MINUTE_MS]);
  assert.deepEqual(await run([stalled, full, { ...stalled, signalAt: 0 }]), [0]);
});

test("restart gate: deleting the unhealthy pod does not end the wait of another", async () => {
  const refilling = { healthyAt: Infinity, before: REFILLING, signalAt: MINUTE_MS };
  assert.deepEqual(await run([refilling, {}, { signalAt: 0 }]), [0, 30 * MINUTE_MS]);
});

test("restart gate: pods that are all deleted stop within seconds, with any signal timing", async () => {
  const firstPods: Pod[] = [
    { signalAt: 0 },
    { healthyAt: Infinity },
    { signalAt: 0, healthyAt: Infinity, before: REFILLING },
  ];
  for (const first of firstPods) {
    for (const count of [2, 3, 4, 5]) {
      for (let gap = 0; gap <= 2_500; gap += STEP_MS) {
        const others = Array.from({ length: count - 1 }, (_, at) => ({ signalAt: (at + 1) * gap }));
        const waits = await run([first, ...others], Math.min(3, count));
        assert.ok(Math.max(...waits) <= gap + 2_000, `${count} pods, ${gap} ms: ${waits.join()}`);
      }
    }
  }
});

test("restart gate: a pod counts as full if any of its processes is", async () => {
  const nodes = ["db-0", "db-1", "db-2"].map((name) => {
    return { id: nodeId(name), address: "", weight: 1, zone: "", processes: 2 };
  });
  const head = { epoch: 1, clusterId: "shop", replicas: 3, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, head) as Layout;
  const [own, ...others] = layout.nodes.map(({ id }): NodeCondition => {
    return { ...HEALTHY, id, full: processIndexOf(id) === 1 ? "memory" : null };
  });
  const gate = new RestartGate({
    layout: () => layout,
    fetchMembers: async () => [own!, ...others],
    now: () => 0,
  });
  const logged: string[] = [];
  await gate.wait({
    isRestarting: () => true,
    sleep: async () => false,
    log: (line) => logged.push(line),
  });
  assert.deepEqual([others.length, logged], [5, []]);
});
