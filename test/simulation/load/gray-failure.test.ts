/** Gray failures: nodes that are paused, slow or silently dead. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";

function cluster(): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.runFor(100);
  return sim;
}

/** Returns the highest latency of requests through n1, in a bucket that any replica coordinates. */
function longestMs(sim: Simulation, count: number, operation: "get" | "put"): number {
  let longest = 0;
  for (let i = 0; i < count; i++) {
    const client = sim.client("c1");
    const options = { node: "n1", bucket: "siblings" } as const;
    const requested =
      operation === "get" ? client.get(`k${i}`, options) : client.put(`k${i}`, `v${i}`, options);
    const { entry } = done(sim, requested);
    longest = Math.max(longest, entry.completedAt! - entry.invokedAt);
  }
  return longest;
}

test("pause: writes do not wait for a paused node, which receives them when it resumes", () => {
  const sim = cluster();
  sim.node("n3").pause();
  assert.ok(longestMs(sim, 50, "put") < 20);
  assert.equal(sim.converged, false);
  sim.node("n3").resume();
  sim.runFor(100);
  assert.equal(sim.converged, true);
});

test("pause: reads switch to another replica after a short delay, and later immediately", () => {
  const sim = cluster();
  longestMs(sim, 20, "put");
  sim.node("n3").pause();
  const first = longestMs(sim, 20, "get");
  assert.ok(first < 50, `the first reads took up to ${first} ms`);
  const later = longestMs(sim, 20, "get");
  assert.ok(later < 10, `later reads took up to ${later} ms`);
});

test("pause: the coordinator of an overwrite bucket delays only the first read and write", () => {
  const sim = cluster();
  const [paused, , node] = sim.replicas(keyIn("default", "k"));
  const client = sim.client("c1", { node: node! });
  sim.runFor(1_000);
  sim.node(paused!).pause();
  const tookMs = [0, 1, 2, 3].map((at) => {
    const { entry } = done(sim, at % 2 === 0 ? client.get("k") : client.put("k", `v${at}`));
    return entry.completedAt! - entry.invokedAt;
  });
  assert.ok(
    tookMs.every((ms, at) => ms < (at < 2 ? 550 : 20)),
    tookMs.join(),
  );
});

test("pause: a coordinator paused past its deadline still responds exactly once", () => {
  const sim = cluster();
  const put = sim.client("c1").put("k", "v", { node: "n1", timeoutMs: 100 });
  sim.node("n1").pause();
  sim.runFor(300);
  assert.equal(put.entry.status, "open");
  sim.node("n1").resume();
  sim.runFor(100);
  assert.ok(put.isDone);
  assert.equal(sim.pendingOperations.length, 0);
  const read = sim.client("c1").get("k", { node: "n2" });
  sim.runFor(100);
  assert.deepEqual(read.entry.returned, ["v"]);
});

/** Stops the node for 45 of every 50 ms, until the returned function is called. */
function throttle(sim: Simulation, node: string): () => void {
  let isOver = false;
  const cycle = (): void => {
    if (isOver) return;
    sim.node(node).pause();
    sim.after(45, () => sim.node(node).resume());
    sim.after(50, cycle);
  };
  cycle();
  return () => void (isOver = true);
}

function slowNodes(sim: Simulation): string[] {
  return sim.nodes.filter((node) => sim.node(node).condition!.isSlow);
}

for (const bucket of ["default", "siblings", "linearizable"] as const) {
  test(`slow node (${bucket}): it loses its keys, so requests through other nodes are fast`, () => {
    const sim = cluster();
    const client = new CommandClient(sim, bucket);
    const [slow, ...others] = sim.replicas(client.keyOf("k"));
    const tookMs = (at: number): number => {
      const from = sim.now;
      const put = { kind: "put", key: "k", value: `v${at}` } as const;
      const command = at % 4 < 2 ? put : ({ kind: "get", key: "k" } as const);
      assert.equal(client.run(command, others[at % 2]!)?.status, "ok");
      return sim.now - from;
    };
    tookMs(0);
    throttle(sim, slow!);
    sim.runFor(15_000);
    for (let at = 1; at < 10; at++) tookMs(at);
    for (let at = 10; at < 40; at++) assert.ok(tookMs(at) < 25, `request ${at}`);
    assert.deepEqual(slowNodes(sim), [slow]);
  });
}

test("slow node: it stays degraded while it is slow, and recovers later the second time", () => {
  const sim = cluster();
  const isHealthy = (): boolean => slowNodes(sim).length === 0;
  for (const recoveryMs of [10_000, 20_000]) {
    const stop = throttle(sim, "n3");
    sim.runFor(15_000);
    for (let second = 0; second < 60; second++) {
      assert.deepEqual(slowNodes(sim), ["n3"]);
      sim.runFor(1_000);
    }
    stop();
    sim.runFor(recoveryMs - 6_000);
    assert.equal(isHealthy(), false);
    sim.runFor(8_000);
    assert.equal(isHealthy(), true);
  }
});

test("slow node: equal slowness, single pauses and a distant region degrade no node", () => {
  const [equal, paused] = [cluster(), cluster()];
  for (const [at, node] of equal.nodes.entries()) equal.after(17 * at, () => throttle(equal, node));
  for (const [at, pauseMs] of [500, 1_500, 3_000].entries()) {
    paused.after(8_000 * at, () => paused.node("n3").pause());
    paused.after(8_000 * at + pauseMs, () => paused.node("n3").resume());
  }
  const regions = ["eu", "eu", "eu", "us"];
  const distant = new Simulation({ seed: 1, nodes: 4, replicas: 1, regions, regionDelayMs: 100 });
  for (const sim of [equal, paused, distant]) {
    for (let step = 0; step < 6; step++) {
      sim.runFor(5_000);
      assert.deepEqual(slowNodes(sim), []);
    }
  }
});

test("silent crash: requests stay fast although no connection was closed", () => {
  const sim = cluster();
  longestMs(sim, 20, "put");
  sim.node("n3").crash({ silent: true });
  assert.ok(longestMs(sim, 20, "get") < 50);
  assert.ok(longestMs(sim, 20, "put") < 50);
});
