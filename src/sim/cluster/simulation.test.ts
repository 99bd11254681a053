import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../core/model/node-id.ts";
import { keyIn } from "./clients.ts";
import type { SimulationOptions } from "./settings.ts";
import { Simulation } from "./simulation.ts";

/** Creates a cluster whose nodes are connected. */
function cluster(options: Partial<SimulationOptions> = {}): Simulation {
  const sim = new Simulation({ seed: 7, nodes: 3, ...options });
  sim.runFor(100);
  return sim;
}

test("simulation: a put is readable through every node and the replicas converge", () => {
  const sim = cluster({ nodes: 5 });
  const put = sim.client("c1").put("cart", "book");
  assert.equal(put.entry.status, "open");
  sim.runFor(100);
  assert.equal(put.outcome?.kind, "stored");
  for (const node of sim.nodes) {
    const get = sim.client("c2").get("cart", { node });
    sim.runFor(100);
    assert.deepEqual(get.entry.returned, ["book"]);
    assert.deepEqual(get.entry.context, put.entry.context);
  }
  assert.ok(sim.converged);
});

test("simulation: the same seed gives the same trace, and another seed a different one", () => {
  const hashes = [7, 7, 8].map((seed) => {
    const sim = cluster({ seed, network: { lossRate: 0.1, duplicateRate: 0.1 } });
    for (let i = 0; i < 50; i++) {
      sim.client("c1").put(`k${i % 5}`, `v${i}`);
      sim.client("c2").get(`k${i % 3}`);
      if (i === 20) sim.node("n2").crash();
      if (i === 40) sim.node("n2").restart();
      sim.runFor(10);
    }
    return sim.traceHash;
  });
  assert.equal(hashes[0], hashes[1]);
  assert.notEqual(hashes[0], hashes[2]);
});

test("simulation: the wire codec does not change the run", () => {
  const [objects, bytes] = [false, true].map((wire) => {
    const sim = cluster({ wire });
    for (let i = 0; i < 50; i++) sim.client("c1").put(`k${i % 5}`, `v${i}`);
    sim.runFor(1_000);
    const get = sim.client("c1").get("k1");
    sim.runFor(100);
    return [sim.traceHash, get.entry.returned];
  });
  assert.deepEqual(objects, bytes);
});

test("simulation: an observer sees the run without changing it", () => {
  const [watched, alone] = [true, false].map((isWatched) => {
    const sim = cluster();
    const seen: string[] = [];
    if (isWatched) {
      sim.observe({
        onInvoke: ({ operation }) => void seen.push(`invoke ${operation}`),
        onReply: ({ status }) => void seen.push(`reply ${status}`),
        onEvent: (_node, event) => void seen.push(event.kind),
        onPersist: () => void seen.push("persist"),
        onDurable: () => void seen.push("durable"),
        onSend: (_from, _to, message) => void seen.push(`send ${message.kind}`),
        onReceive: (_from, _to, message) => void seen.push(`receive ${message.kind}`),
        onCrash: () => void seen.push("crash"),
        onRestart: (_node, kind) => void seen.push(`restart ${kind}`),
        onFault: (kind) => void seen.push(`fault ${kind}`),
      });
    }
    sim.client("c1").put("k", "v", { node: "n1" });
    sim.runFor(100);
    sim.node("n1").crash();
    sim.node("n1").restart();
    sim.runFor(100);
    return { hash: sim.traceHash, seen: new Set(seen) };
  });
  assert.equal(watched!.hash, alone!.hash);
  for (const item of [
    "invoke put",
    "reply ok",
    "dot-minted",
    "persist",
    "durable",
    "send write",
    "receive write",
    "crash",
    "restart unclean",
    "fault crash",
  ]) {
    assert.ok(watched!.seen.has(item), `the observer missed ${item}`);
  }
});

test("simulation: a paused node responds after it resumes", () => {
  const sim = cluster();
  sim.node("n1").pause();
  const put = sim.client("c1").put("k", "v", { node: "n1", timeoutMs: 500 });
  const slow = sim.client("c2").get("k", { node: "n1", timeoutMs: 500 });
  sim.runFor(100);
  assert.equal(put.entry.status, "open");
  sim.node("n1").resume();
  sim.runFor(100);
  assert.equal(put.entry.status, "ok");
  assert.equal(slow.entry.status, "ok");
});

test("simulation: a client times out on an unresponsive node and ignores the late reply", () => {
  const sim = cluster();
  sim.node("n1").pause();
  const put = sim.client("c1").put("k", "v", { node: "n1", timeoutMs: 100 });
  const get = sim.client("c1").get("k", { node: "n1", timeoutMs: 100 });
  sim.runFor(1_000);
  assert.equal(put.entry.status, "info");
  assert.equal(get.entry.status, "fail");
  assert.equal(sim.pendingOperations.length, 2);
  sim.node("n1").resume();
  sim.runFor(1_000);
  assert.equal(put.entry.status, "info");
  assert.equal(sim.pendingOperations.length, 0);
});

test("simulation: a slow node processes its inputs one at a time", () => {
  const ended = [1, 100].map((factor) => {
    const sim = cluster();
    sim.node("n1").slow(factor);
    const gets = Array.from({ length: 10 }, () =>
      sim.client("c1").get("k", { node: "n1", r: 1, bucket: "default" }),
    );
    sim.runFor(1_000);
    assert.ok(gets.every(({ entry }) => entry.status === "ok"));
    return Math.max(...gets.map(({ entry }) => entry.completedAt! - entry.invokedAt));
  });
  assert.ok(ended[0]! < 10, `at full speed ${ended[0]} ms`);
  assert.ok(ended[1]! > 40, `slow ${ended[1]} ms`);
});

test("simulation: a crash makes a pending put unknown and fails other operations", () => {
  const sim = cluster();
  const put = sim.client("c1").put("k", "v", { node: "n1" });
  const get = sim.client("c1").get("k", { node: "n1" });
  sim.node("n1").crash();
  assert.equal(put.entry.status, "info");
  assert.equal(get.entry.status, "fail");
  const rejected = sim.client("c1").put("k", "w", { node: "n1" });
  assert.equal(rejected.entry.status, "fail");
  assert.deepEqual(
    [put, get, rejected].map(({ entry }) => entry.code),
    ["OUTCOME_UNKNOWN", "UNAVAILABLE", "UNAVAILABLE"],
  );
});

test("simulation: the restart kind determines which rows survive", () => {
  for (const [kind, left] of [
    ["unclean", 1],
    ["lost", 0],
    ["new-identity", 0],
  ] as const) {
    const sim = cluster();
    sim.client("c1").put("k", "v", { w: "all" });
    sim.runFor(100);
    sim.node("n1").crash();
    sim.node("n1").restart(kind);
    assert.equal(sim.node("n1").rows.length, left, kind);
  }
  const sim = cluster();
  sim.node("n1").stop();
  sim.node("n1").restart();
  assert.equal(sim.faultCount("restart-clean"), 1);
  sim.node("n2").crash();
  assert.throws(() => sim.node("n2").restart("clean"), /did not stop cleanly/);
});

test("simulation: a replica with a full disk serves reads but stores no writes until freed", () => {
  const sim = cluster();
  const [n1] = sim.nodes as [NodeId];
  const key = keyIn("default", "k");
  const client = sim.client("c1", { node: "n1" });
  client.put("k", "before");
  sim.runFor(100);
  const before = sim.row(n1, key);
  sim.node("n1").fillDisk();
  const all = client.put("k", "of all", { w: "all" });
  sim.runFor(100);
  assert.equal(all.entry.code, "OUTCOME_UNKNOWN");
  const put = client.put("k", "after");
  sim.runFor(100);
  assert.equal(put.outcome?.kind, "stored");
  assert.equal(put.entry.receipt?.needed, 2);
  assert.equal(sim.row(n1, key), before, "neither put is stored on n1");
  assert.ok(sim.faultCount("write-rejected") >= 2);
  const own = client.get("k", { r: "one" });
  const get = client.get("k");
  sim.runFor(100);
  assert.deepEqual(own.entry.returned, ["after"], "n1 leaves the read to a healthy replica");
  assert.deepEqual(get.entry.returned, ["after"], "it replaces the value that n1 never stored");
  assert.ok(!sim.converged, "the read repair was also rejected");
  sim.node("n1").freeDisk();
  client.get("k", { r: "all" });
  sim.runFor(100);
  assert.ok(sim.converged);
});

test("simulation: a graceful stop is unclean if the disk rejected a row", () => {
  const sim = cluster();
  sim.node("n1").fillDisk();
  sim.client("c1").put("k", "v", { node: "n1" });
  sim.runFor(100);
  sim.node("n1").stop();
  assert.throws(() => sim.node("n1").restart("clean"), /did not stop cleanly/);
  sim.node("n1").restart();
  assert.equal(sim.faultCount("restart-unclean"), 1);
  sim.node("n1").stop();
  sim.node("n1").restart();
  assert.equal(sim.faultCount("restart-clean"), 1, "a rejection in an earlier boot does not count");
});

test("simulation: a write is visible before it is durable", () => {
  const sim = cluster({ disk: { syncMs: 1_000 } });
  const key = keyIn("default", "k");
  sim.client("c1").put("k", "v", { node: "n1", w: "one" });
  sim.runFor(1);
  assert.notEqual(sim.row(sim.nodes[0]!, key), undefined);
  assert.equal(sim.durableRow(sim.nodes[0]!, key), undefined);
});

test("simulation: a node that throws goes down and is reported with its input", () => {
  const breakAll = (sim: Simulation): void =>
    sim.observe({
      onEvent: (node, event) => {
        if (node === "n2" && event.kind === "dot-minted") throw new Error("broken");
      },
    });
  const sim = cluster({ onBug: "keep" });
  breakAll(sim);
  sim.client("c1").put("k", "v", { node: "n2", w: 1 });
  assert.deepEqual(
    sim.exceptions.map(({ node, input, error }) => [node, input, error.message]),
    [["n2", "request put default/k", "broken"]],
  );
  assert.equal(sim.node("n2").isUp, false);

  const strict = cluster();
  breakAll(strict);
  assert.throws(() => strict.client("c1").put("k", "v", { node: "n2", w: 1 }), /broken/);
});

test("simulation: runUntil returns true when its condition holds and false on timeout", () => {
  const sim = cluster();
  const put = sim.client("c1").put("k", "v");
  assert.equal(
    sim.runUntil(() => put.isDone, { within: 1_000 }),
    true,
  );
  assert.ok(sim.now < 200);
  const end = sim.now + 50;
  assert.equal(
    sim.runUntil(() => false, { within: 50 }),
    false,
  );
  assert.equal(sim.now, end);
});

test("simulation: rejects an invalid node count or node name", () => {
  assert.throws(() => new Simulation({ seed: 1, nodes: 0 }), /1 to 100 nodes/);
  assert.throws(() => new Simulation({ seed: 1 }).node("n99"), /no node n99/);
});

test("simulation: a retry goes to a node that is up and belongs to the same operation", () => {
  const sim = cluster();
  const client = sim.client("c1", { bucket: "linearizable" });
  const put = client.put("k", "v");
  sim.runFor(300);
  sim.node("n1").pause();
  const removal = client.delete("k", { node: "n1", retries: 2 });
  const get = client.get("k", { node: "n1", retries: 2 });
  sim.runFor(10);
  sim.node("n1").crash();
  sim.runFor(900);
  assert.deepEqual(sim.history, [put.entry, removal.entry, get.entry]);
  for (const { entry } of [removal, get]) {
    assert.equal(entry.status, "ok");
    assert.equal(entry.attempts.length, 2);
    assert.notEqual(entry.attempts[1]!.node, "n1");
  }
  assert.deepEqual(
    removal.entry.attempts.map(({ failure }) => failure),
    ["OUTCOME_UNKNOWN", undefined],
  );
});

test("simulation: an unknown outcome stays unknown after a failed retry", () => {
  const sim = cluster();
  const client = sim.client("c1", { bucket: "linearizable" });
  client.put("k", "v");
  sim.runFor(100);
  const { entry } = client.delete("k", { node: "n1", retries: 1 });
  for (const node of sim.nodes) sim.node(node).crash();
  sim.runFor(100);
  assert.deepEqual(
    entry.attempts.map(({ failure }) => failure),
    ["OUTCOME_UNKNOWN", "UNAVAILABLE"],
  );
  assert.equal(entry.status, "info");
  assert.equal(entry.code, "OUTCOME_UNKNOWN");
});

test("simulation: a closed client does not retry", () => {
  const sim = cluster();
  sim.node("n1").pause();
  const client = sim.client("c1");
  const get = client.get("k", { node: "n1", retries: 9 });
  sim.runFor(10);
  client.close();
  sim.node("n1").crash();
  assert.equal(get.entry.status, "fail");
  assert.equal(get.entry.attempts.length, 1);
});

test("simulation: a node on log storage starts asynchronously and keeps acknowledged writes", () => {
  for (const crashScope of ["process", "machine"] as const) {
    const sim = new Simulation({ seed: 7, nodes: 3, storage: "log" });
    assert.equal(sim.isUp("n1" as NodeId), false);
    sim.runFor(100);
    assert.ok(sim.areAllUp);
    const put = sim.client("c1").put("cart", "book", { w: "all" });
    sim.runFor(100);
    assert.equal(put.outcome?.kind, "stored");
    for (const name of ["n1", "n2", "n3"]) sim.node(name).crash({ crashScope });
    for (const name of ["n1", "n2", "n3"]) sim.node(name).restart();
    assert.ok(!sim.areAllUp);
    sim.runFor(100);
    assert.equal(sim.eventDetails.get("boot/unclean"), 3);
    const get = sim.client("c2").get("cart", { r: "all" });
    sim.runFor(100);
    assert.deepEqual(get.entry.returned, ["book"]);
  }
});

test("simulation: a restart on log storage waits for the clean stop to finish", () => {
  const sim = cluster({ storage: "log" });
  sim.client("c1").put("cart", "book", { w: "one" });
  sim.node("n1").stop();
  assert.ok(sim.node("n1").isDown);
  sim.node("n1").restart();
  assert.ok(!sim.node("n1").isDown);
  sim.runFor(100);
  assert.ok(sim.areAllUp);
  assert.equal(sim.eventDetails.get("boot/clean"), 1);
});

test("simulation: detects a copied directory and a superseded generation", () => {
  const sim = cluster({ storage: "log" });
  sim.node("n1").backUp();
  sim.node("n1").crash();
  sim.node("n1").restart("copied");
  sim.runFor(100);
  assert.equal(sim.eventDetails.get("boot/copied"), 1);
  sim.node("n1").jumpClock(-3_600_000);
  sim.node("n1").crash();
  sim.node("n1").restart("new-identity");
  sim.runFor(1_000);
  assert.ok(sim.areAllUp);
  assert.equal(sim.faultCount("superseded"), 1);
  assert.equal(sim.eventDetails.get("boot/superseded"), 1);
});

test("simulation: a node stops after a failed sync and the supervisor restarts it", () => {
  const sim = cluster({ storage: "log" });
  sim.node("n1").injectCorruption("sync-failed");
  sim.client("c1").put("cart", "book", { node: "n1" });
  sim.runFor(20);
  assert.equal(sim.faultCount("fail-stop"), 1);
  assert.ok(sim.node("n1").isDown);
  sim.runFor(1_000);
  assert.ok(sim.areAllUp);
});

test("simulation: rejects unknown keys and invalid values in config", () => {
  for (const [config, message] of [
    [{ siblingMax: 3 }, /siblingMax is not a setting/],
    [{ siblingsMax: 0 }, /siblingsMax must be an integer from 1 to 1000, got 0/],
    [{ inFlightMax: 1.5 }, /inFlightMax must be an integer/],
    [{ w: "most" }, /w must be one, quorum, all/],
    [{ hedgeRatio: 2 }, /hedgeRatio must be a number from 0 to 1/],
    [{ requestTimeoutMsMax: 10 }, /requestTimeoutMs must not exceed requestTimeoutMsMax/],
  ] as const) {
    assert.throws(() => cluster({ config: config as never }), message);
  }
  assert.equal(cluster({ config: { hintBytesMax: 0 } }).config.hintBytesMax, 0);
});
