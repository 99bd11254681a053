/** Gray failures: nodes that are paused, slow or silently dead. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../support/answered.ts";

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
    const options = { node: "n1", mode: "siblings" } as const;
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
  const [paused, , node] = sim.replicas(keyIn("overwrite", "k"));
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

test("slow node: requests through other nodes stay fast", () => {
  const sim = cluster();
  sim.node("n3").slow(100);
  assert.ok(longestMs(sim, 100, "put") < 20);
  longestMs(sim, 20, "get");
  assert.ok(longestMs(sim, 100, "get") < 20);
});

test("silent crash: requests stay fast although no connection was closed", () => {
  const sim = cluster();
  longestMs(sim, 20, "put");
  sim.node("n3").crash({ silent: true });
  assert.ok(longestMs(sim, 20, "get") < 50);
  assert.ok(longestMs(sim, 20, "put") < 50);
});
