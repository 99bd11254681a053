/** Background work under client load: it yields to clients but keeps making progress. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";

/** Each input takes a node 0.5 ms, so it can process at most 2,000 per second. */
const SLOWNESS = 10;
const MISSED = 4_000;

interface RestartResult {
  readonly p99Ms: number;
  readonly failed: number;
  /** The number of stored hints when the node restarts, and after each following second. */
  readonly hints: readonly number[];
}

/** Restarts a node that missed thousands of writes, while clients keep sending requests. */
function restartUnderLoad(perSecond: number, seconds: number): RestartResult {
  const sim = new Simulation({ seed: 1, nodes: 4 });
  sim.runFor(100);
  sim.node("n4").crash();
  const writer = sim.client("writer", { bypassThrottle: true });
  for (let key = 0; key < MISSED; key++) {
    writer.put(`missed${key}`, "v");
    sim.runFor(1);
  }
  sim.runFor(2_000);
  for (const name of sim.nodes) if (sim.isUp(name)) sim.node(name).slow(SLOWNESS);
  sim.node("n4").restart();
  sim.node("n4").slow(SLOWNESS);
  const requested: ClientOperation[] = [];
  const random = new Random("clients");
  const client = sim.client("c1");
  const end = sim.now + seconds * 1_000;
  const sendRequest = (): void => {
    if (sim.now >= end) return;
    const key = `k${random.integer(200)}`;
    const how = { node: sim.replicas(keyIn("default", key))[0]! };
    requested.push(random.chance(0.5) ? client.get(key, how) : client.put(key, "v", how));
    sim.after(random.exponential(1_000 / perSecond), sendRequest);
  };
  sendRequest();
  const hints = [sim.hints.length];
  for (let second = 0; second < seconds; second++) {
    sim.runFor(1_000);
    hints.push(sim.hints.length);
  }
  sim.runFor(2_000);
  const tookMs = requested.map(({ entry }) => entry.completedAt! - entry.invokedAt);
  tookMs.sort((left, right) => left - right);
  const failed = requested.filter(({ entry }) => entry.status !== "ok").length;
  return { p99Ms: tookMs[Math.floor(tookMs.length * 0.99)]!, failed, hints };
}

test("background: hint delivery to a restarted node has little effect on clients", (t) => {
  const { p99Ms, failed, hints } = restartUnderLoad(300, 15);
  t.diagnostic(`p99 ${p99Ms.toFixed(0)} ms; hints ${hints.join(" ")}`);
  assert.ok(hints[0]! > 2_000);
  assert.equal(failed, 0);
  assert.ok(p99Ms < 100, `p99 is ${p99Ms} ms, with a timeout of 1 s`);
  // Delivery starts after a second or two, and then progresses every second.
  for (let second = 3; second < hints.length; second++) {
    const isComplete = hints[second - 1] === 0;
    assert.ok(isComplete || hints[second]! < hints[second - 1]!, `second ${second}`);
  }
  assert.equal(hints.at(-1), 0);
});
