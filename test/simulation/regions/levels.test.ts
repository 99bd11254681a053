/** The regional levels and the relay, with n1 to n3 in eu and the other nodes in us. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Simulation, type SimulationOptions } from "#src/sim/index.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const DELAY_MS = 40;
const EU = ["n1", "n2", "n3"];
const US = ["n4", "n5", "n6"];
const LOCAL = { r: "local-quorum", w: "local-quorum", node: "n1" } as const;

function cluster(options: Partial<SimulationOptions> = {}): Simulation {
  const regions = ["eu", "eu", "eu", "us", "us", "us", "us"];
  const sim = new Simulation({ seed: 1, nodes: 6, regions, regionDelayMs: DELAY_MS, ...options });
  sim.runFor(3_000);
  return sim;
}

/** Runs until the operation ends, and returns its failure code or status. */
function complete(sim: Simulation, operation: ClientOperation): string {
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  return operation.entry.code ?? operation.entry.status;
}

/** Returns a list that receives the recipient of every write that crosses the link. */
function crossings(sim: Simulation): NodeId[] {
  const recipients: NodeId[] = [];
  sim.observe({
    onSend: (from, to, { kind }) => {
      if (kind === "write" && sim.regionOf(from) !== sim.regionOf(to)) recipients.push(to);
    },
  });
  return recipients;
}

function lagMs(sim: Simulation): number {
  return sim.node("n1").regionLag[0]!.lagMs;
}

for (const silent of [false, true]) {
  test(`regions: a relay that crashes${silent ? " silently" : ""} loses no write`, () => {
    const sim = cluster();
    const recipients = crossings(sim);
    const client = sim.client("c1", { bucket: "siblings" });
    const put = client.put("k", "v", { node: "n1", w: "each-quorum" });
    assert.ok(sim.runUntil(() => recipients.length > 0, { within: 10 }));
    const [relay, ...others] = recipients;
    assert.deepEqual(others, []);
    sim.node(relay!).crash({ silent });
    assert.equal(complete(sim, put), "ok");
    assert.deepEqual(recipients.toSorted(), US);
    recipients.length = 0;
    assert.equal(complete(sim, client.put("k", "w", { node: "n1", w: "each-quorum" })), "ok");
    assert.equal(recipients.length, 1, "the next write uses another relay");
    sim.node(relay!).restart();
    assert.ok(sim.runUntil(() => sim.converged, { within: 10_000 }));
  });
}

test("regions: a timeout below the round trip does not make a local write cross again", () => {
  const sim = cluster();
  const recipients = crossings(sim);
  const put = sim.client("c1").put("k", "v", { ...LOCAL, timeoutMs: DELAY_MS / 2 });
  assert.equal(complete(sim, put), "ok");
  assert.ok(lagMs(sim) < 2 * DELAY_MS);
  sim.runFor(5_000);
  assert.deepEqual([recipients.length, sim.converged, lagMs(sim)], [1, true, 0]);
});

test("regions: a spare node does not stand in for a replica of another region", () => {
  const sim = cluster({ nodes: 7, connections: { timeoutMs: 100 } });
  sim.network.partition(EU);
  sim.runFor(1_000);
  const client = sim.client("c1", { node: "n4" });
  assert.equal(complete(sim, client.put("k", "v", { w: "quorum" })), "QUORUM_NOT_MET");
  assert.equal(complete(sim, client.put("k", "v", { w: "each-quorum" })), "QUORUM_NOT_MET");
  assert.equal(complete(sim, client.get("k", { r: "each-quorum" })), "QUORUM_NOT_MET");
  assert.equal(complete(sim, client.put("k", "v", { w: "local-quorum" })), "ok");
});

test("regions: a bucket's local default applies, but a linearizable get ignores the node's", () => {
  const config = { r: "local-one", w: "local-one" } as const;
  const sim = cluster({ config, buckets: { strict: { r: "local-quorum", w: "local-quorum" } } });
  const client = sim.client("c1", { node: "n1" });
  sim.network.partition(EU);
  const put = client.put("k", "v", { bucket: "strict" });
  assert.equal(complete(sim, put), "ok");
  assert.equal(put.entry.receipt!.needed, 2);
  assert.equal(complete(sim, client.get("k", { bucket: "linearizable" })), "QUORUM_NOT_MET");
});

test("regions: a region without replicas rejects local requests", () => {
  const sim = cluster({ nodes: 7, members: 6 });
  const get = sim.client("c1").get("k", { ...LOCAL, node: "n7" });
  assert.equal(complete(sim, get), "QUORUM_NOT_MET");
});

test("regions: the suspicions of the other region do not affect local peers after a cut", () => {
  const sim = cluster();
  const accused: string[] = [];
  sim.observe({
    onEvent: (node, event) => {
      if (event.kind !== "member-changed" || event.state === "alive") return;
      if (sim.regionOf(node) === sim.regionOf(event.member)) accused.push(event.member);
    },
  });
  for (const cutMs of [3_000, 12_000, 60_000]) {
    const cut = sim.network.partition(EU);
    sim.runFor(cutMs);
    cut.heal();
    assert.ok(
      sim.runUntil(() => lagMs(sim) === 0, { within: 10_000 }),
      `after ${cutMs} ms`,
    );
    sim.runFor(20_000);
  }
  assert.deepEqual(accused, []);
});

test("regions: the lag ignores one node, and without hints it waits for anti-entropy", () => {
  const sim = cluster({ config: { hintedHandoff: false, antiEntropyIntervalMs: 60_000 } });
  sim.node("n6").crash();
  sim.runFor(5_000);
  assert.equal(lagMs(sim), 0);
  sim.node("n6").restart();
  sim.runFor(5_000);
  const cut = sim.network.partition(EU);
  assert.equal(complete(sim, sim.client("c1").put("k", "v", LOCAL)), "ok");
  sim.runFor(2_000);
  cut.heal();
  assert.ok(lagMs(sim) >= 2_000);
  assert.ok(sim.runUntil(() => lagMs(sim) === 0, { within: 180_000 }));
  const holders = US.filter((node) => sim.node(node).rows.length > 0);
  assert.ok(holders.length >= 2);
});

test("regions: a put with a global level needs no local replica, despite a local default", () => {
  const sim = cluster({ nodes: 7, config: { r: "local-quorum", w: "local-quorum" } });
  const replicas = sim.replicas(keyIn("default", "k")).filter((id) => sim.regionOf(id) === "us");
  const node = [...US, "n7"].find((id) => !replicas.includes(id as NodeId))!;
  for (const id of replicas) sim.node(id).crash();
  sim.runFor(1_000);
  const client = sim.client("c1", { node });
  assert.equal(complete(sim, client.put("k", "v")), "QUORUM_NOT_MET");
  assert.equal(complete(sim, client.put("k", "v", { w: 3 })), "ok");
});

test("regions: the overlapping layout proposals of one node do not block each other", () => {
  const sim = cluster({ regionDelayMs: 100 });
  // A majority of the voters is in eu, so each round of n4 crosses the link.
  let [agreed, won] = [0, 0];
  for (let count = 0; count < 20; count++) {
    sim.changeBucket(`b${count}`, { kind: "dynamo", conflicts: "newest" }, "n4", (agreement) => {
      if (agreement.kind === "agreed") agreed++;
      if (agreement.kind === "agreed" && agreement.isOurs) won++;
    });
    sim.runFor(10);
  }
  sim.runFor(1_000);
  assert.deepEqual([agreed, won], [20, 1]);
});

test("regions: a quorum read of a group stays with a coordinator that is 200 ms away", () => {
  const regions = ["eu", "eu", "eu", "eu", "us", "us", "us", "us"];
  for (const node of ["n1", "n4", "n5", "n8"]) {
    const sim = cluster({
      nodes: 8,
      regions,
      regionDelayMs: 100,
      buckets: { strict: { group: "main" } },
    });
    const targets = new Set<string>();
    sim.observe({
      onSend: (_from, to, { kind }) => {
        if (kind === "forward-request") targets.add(to);
      },
    });
    assert.equal(complete(sim, sim.client("c1").get("k", { node, bucket: "strict" })), "ok");
    targets.delete(sim.replicas(keyIn("strict", "k"))[0]!);
    assert.deepEqual([...targets], [], node);
  }
});

test("regions: a forwarded write stops waiting for refills in time for its commit", () => {
  const sim = cluster({ config: { requestTimeoutMs: 400 } });
  const [coordinator, ...others] = sim.replicas(keyIn("default", "k"));
  const node = others.find((each) => sim.regionOf(each) !== sim.regionOf(coordinator!))!;
  const [paused, emptied] = others.filter((each) => each !== node);
  const client = sim.client("c1", { bucket: "default", node, r: "quorum", w: "quorum" });
  const put = (): string => complete(sim, client.put("k", `${sim.now}`, { retries: 0 }));
  for (let count = 0; count < 30; count++) put();
  sim.node(paused!).pause();
  for (const each of [coordinator!, emptied!]) {
    sim.node(each).crash();
    sim.node(each).restart("new-identity");
  }
  sim.runFor(1_000);
  assert.deepEqual(Array.from({ length: 6 }, put).slice(4), ["ok", "ok"]);
  // After a pause, the forwarder first spends a round trip on a ping.
  sim.runFor(1_500);
  assert.equal(put(), "ok");
});

// Local quorums of two regions do not overlap, so the clocks order the two puts as siblings.
for (const [w, aheadMs, values] of [
  ["local-quorum", 0, ["later", "earlier"]],
  ["local-quorum", 500, ["earlier", "later"]],
  ["quorum", 500, ["later"]],
] as const) {
  test(`regions: two ${w} puts with clocks ${aheadMs} ms apart leave ${values.join(", ")}`, () => {
    const sim = cluster();
    for (const node of EU) sim.node(node).jumpClock(aheadMs);
    const client = sim.client("c1", { w });
    assert.equal(complete(sim, client.put("k", "earlier", { node: "n1" })), "ok");
    assert.equal(complete(sim, client.put("k", "later", { node: "n4" })), "ok");
    sim.runFor(1_000);
    for (const node of ["n1", "n4"]) {
      const get = client.get("k", { ...LOCAL, node });
      assert.equal(complete(sim, get), "ok");
      assert.deepEqual(get.entry.returned, values);
    }
  });
}

for (const bucket of ["default", "strict"] as const) {
  test(`regions: a local put that has missed a value needs no other region (${bucket})`, () => {
    const sim = cluster();
    const client = sim.client("c1", { bucket, w: "local-quorum" });
    sim.network.partition(EU, US);
    dropMessages(sim, ({ kind }, to) => to === "n1" && /^(write|hint|anti-entropy)$/.test(kind));
    assert.equal(complete(sim, client.put("k", "missed", { node: "n2" })), "ok");
    assert.equal(complete(sim, client.put("k", "new", { node: "n1" })), "ok");
    const get = client.get("k", LOCAL);
    assert.equal(complete(sim, get), "ok");
    assert.deepEqual(get.entry.returned, ["new"]);
  });
}
