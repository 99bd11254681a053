import assert from "node:assert/strict";
import { test } from "node:test";
import { TRANSFERRING, MOVED } from "#src/core/model/ring/changes/layout-change.ts";
import { type Key, userKeyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { Simulation } from "#src/sim/index.ts";
import { observeTransfers } from "../../support/scenarios/transferred-rows.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

test("elastic: growing from three to five nodes under writes preserves every value", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 5,
    members: 3,
    rebalance: { cleanupDelayMsMax: 1_000 },
  });
  sim.runFor(2_000);
  const client = sim.client("c1");
  for (let i = 0; i < 100; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(1_000);
  let answer: string | undefined;
  sim.changeMembers(["n1", "n2", "n3", "n4", "n5"], "n1", (agreement) => {
    answer = agreement.kind;
  });
  for (let i = 0; i < 50; i++) {
    client.put(`k${i}`, `w${i}`);
    sim.runFor(20);
  }
  assert.equal(answer, "agreed");
  const isComplete = (): boolean => sim.layout.change === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), "the change completes");
  sim.runFor(5_000);
  assert.ok(sim.converged);
  assert.equal(sim.layout.nodes.length, 5);
  for (let i = 0; i < 100; i++) {
    const got = client.get(`k${i}`);
    sim.runFor(50);
    assert.deepEqual(got.entry.returned, [i < 50 ? `w${i}` : `v${i}`]);
  }
});

test("elastic: replaces a dead node when there are two replicas", () => {
  const rebalance = { downTimeoutMs: 3_000 };
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, replicas: 2, rebalance });
  sim.runFor(2_000);
  const client = sim.client("c1", { w: "quorum", r: "quorum" });
  for (let i = 0; i < 20; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(1_000);
  sim.node("n3").crash();
  sim.runFor(5_000);
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  for (let i = 0; i < 20; i++) {
    const got = client.get(`k${i}`);
    sim.runFor(50);
    assert.deepEqual(got.entry.returned, [`v${i}`]);
  }
});

/** The lowest cap on background work, under which a transfer takes long enough to interrupt. */
const config = { backgroundPercentMax: 1 };

test("elastic: rows larger than a block are throttled by their size", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, config });
  sim.runFor(2_000);
  const client = sim.client("c1");
  for (let i = 0; i < 10; i++) client.put(`k${i}`, "v".repeat(200_000));
  sim.runFor(3_000);
  const startedAt = sim.now;
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  assert.ok(
    sim.now - startedAt > 1_200,
    "reading 2 MB twice counts as 16 ms of work, at 1 % of the time",
  );
});

test("elastic: a block delayed across many GC epochs does not block a change", () => {
  const rebalance = { downTimeoutMs: 3_600_000, blockBytes: 64, transfersMax: 1 };
  const tombstoneGc = { gcEpochMs: 100, intervalMs: 100, resendMs: 50 };
  const sim = new Simulation({
    seed: 1,
    nodes: 4,
    members: 3,
    rebalance,
    config,
    tombstoneGc,
  });
  sim.runFor(2_000);
  const client = sim.client("c1");
  for (let i = 0; i < 300; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(3_000);
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  const hasStarted = (): boolean => sim.contents("n4" as NodeId).length > 3;
  assert.ok(sim.runUntil(hasStarted, { within: 10_000 }));
  sim.network.clog("n3", "n4", 10_000);
  for (let i = 0; i < 20; i++) {
    client.delete(`k${i}`);
    sim.runFor(500);
  }
  assert.ok(sim.eventDetails.get("gc-epoch-started")! > 20);
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
});

test("elastic: a late first block causes no rows to be skipped", () => {
  const rebalance = { blockBytes: 8_192 };
  const network = { inOrder: true };
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, rebalance, network });
  sim.runFor(2_000);
  const client = sim.client("c1", { node: "n1" });
  for (let i = 0; i < 300; i++) client.put(`k${i}`, "long".repeat(600));
  sim.runFor(3_000);
  const firstPageKeys: Key[] = [];
  const missing: Key[] = [];
  observeTransfers(sim, (rows) => {
    if (firstPageKeys.length === 0) firstPageKeys.push(...rows.map(({ key }) => key));
  });
  sim.observe({
    onEvent: (node, event) => {
      if (event.kind !== "partition-received") return;
      for (const { key } of sim.contents("n1" as NodeId)) {
        const isOfIt = sim.layout.partitioner.of(key) === event.partition;
        if (isOfIt && sim.row(node, key) === undefined) missing.push(key);
      }
    },
  });
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  assert.ok(sim.runUntil(() => firstPageKeys.length > 0, { within: 10_000 }));
  // The receiver probes after a second. The rows have shrunk by then, so more fit in a block.
  sim.network.clog("n3", "n4", 1_500);
  for (const key of firstPageKeys) client.put(userKeyOf(key), "");
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  assert.deepEqual(missing, []);
});

test("elastic: a change completes although a voter loses its disk", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3 });
  sim.runFor(2_000);
  sim.changeMembers(["n1", "n2", "n4"], "n2", () => {});
  const isTransferring = (): boolean => sim.layout.change?.stages.includes(TRANSFERRING) === true;
  assert.ok(sim.runUntil(isTransferring, { within: 10_000 }));
  sim.node("n1").crash();
  sim.node("n1").restart("lost");
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
});

test("elastic: layout changes continue after the only voter of two members loses its disk", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 2, replicas: 2 });
  sim.runFor(2_000);
  const goTo = (members: readonly string[]): void => {
    sim.changeMembers(members, "n2", () => {});
    const isApplied = (): boolean => sim.members.join() === members.join() && sim.isRebalanced;
    assert.ok(sim.runUntil(isApplied, { within: 60_000 }), sim.layoutBlockers);
  };
  goTo(["n2", "n3"]);
  const [voter] = sim.layout.voters.flat();
  sim.node(voter!).crash();
  sim.node(voter!).restart("lost");
  sim.runFor(10_000);
  goTo(["n2", "n3", "n4"]);
});

test("elastic: a change can be reverted after joining members die during the transfer", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 7,
    members: 5,
    rebalance: { downTimeoutMs: 3_000 },
  });
  sim.runFor(2_000);
  // The joining nodes never learn that the transfer has started.
  for (const joiner of ["n6", "n7"]) sim.node(joiner).slowDisk(1_000);
  sim.changeMembers(["n1", "n2", "n3", "n6", "n7"], "n1", () => {});
  const isTransferring = (): boolean => sim.layout.change?.stages.includes(TRANSFERRING) === true;
  assert.ok(sim.runUntil(isTransferring, { within: 10_000 }));
  for (const joiner of ["n6", "n7"]) sim.node(joiner).crash();
  sim.runFor(5_000);
  sim.revertChange("n1", () => {});
  sim.runFor(1_000);
  const isComplete = (): boolean => sim.layout.change === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  assert.deepEqual(sim.members, ["n1", "n2", "n3", "n4", "n5"]);
});

test("elastic: layout changes continue after two of three voters lose their disks", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3 });
  sim.runFor(2_000);
  const goTo = (members: readonly string[]): void => {
    sim.changeMembers(members, "n1", () => {});
    const isApplied = (): boolean => sim.members.join() === members.join() && sim.isRebalanced;
    assert.ok(sim.runUntil(isApplied, { within: 60_000 }), sim.layoutBlockers);
  };
  goTo(["n1", "n2", "n4"]);
  for (const voter of ["n1", "n2"]) sim.node(voter).crash();
  for (const voter of ["n1", "n2"]) sim.node(voter).restart("lost");
  sim.runFor(20_000);
  goTo(["n1", "n2"]);
});

test("elastic: a restarted voter waits for its peers before serving alone", () => {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.runFor(2_000);
  sim.client("c1", { node: "n1" }).put("k", "v");
  sim.runFor(1_000);
  for (const node of ["n1", "n2", "n3"]) sim.node(node).crash();
  sim.node("n1").restart();
  sim.runFor(100);
  const { entry } = sim.client("c2", { node: "n1", r: 1 }).get("k");
  sim.runFor(300);
  assert.equal(entry.status, "open", "other nodes may have a newer layout");
  sim.runFor(300);
  assert.deepEqual(entry.returned, ["v"], "the node serves alone after the wait");
});

test("elastic: a node can be added while a member's disk is full, and that member removed", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 5,
    members: 3,
    rebalance: { cleanupDelayMsMax: 1_000 },
  });
  sim.runFor(2_000);
  const client = sim.client("c1", { node: "n1" });
  for (let i = 0; i < 100; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(1_000);
  sim.node("n2").fillDisk();
  for (const members of [
    ["n1", "n2", "n3", "n4"],
    ["n1", "n3", "n4"],
  ]) {
    sim.changeMembers(members, "n1", () => {});
    const isApplied = (): boolean => sim.members.join() === members.join() && sim.isRebalanced;
    assert.ok(sim.runUntil(isApplied, { within: 60_000 }), sim.layoutBlockers);
  }
  for (let i = 0; i < 100; i++) {
    const got = client.get(`k${i}`);
    sim.runFor(50);
    assert.deepEqual(got.entry.returned, [`v${i}`]);
  }
});

test("elastic: growing to five nodes and shrinking to three moves little more than necessary", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, members: 3, partitions: 64 });
  sim.runFor(2_000);
  const client = sim.client("c1", { node: "n1" });
  for (let i = 0; i < 500; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(2_000);
  let movedBytes = 0;
  sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "partition-received") movedBytes += event.bytes;
    },
  });
  for (const members of [sim.nodes, ["n1", "n3", "n4"]]) {
    const before = sim.layout;
    movedBytes = 0;
    sim.changeMembers(members, "n1", () => {});
    for (let i = 0; i < 50; i++) {
      client.put(`k${i}`, `w${i}`);
      sim.runFor(20);
    }
    const isComplete = (): boolean => sim.members.join() === members.join() && !sim.layout.change;
    assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
    let neededBytes = 0;
    for (const node of sim.members) {
      for (const { key, row } of sim.contents(node)) {
        const partition = before.partitioner.of(key);
        const isNew =
          !before.owners(partition).includes(node) && sim.layout.isHolder(node, partition);
        if (isNew) neededBytes += key.length + row.length;
      }
    }
    assert.ok(neededBytes > 0);
    assert.ok(movedBytes <= neededBytes * 1.1, `moved ${movedBytes} bytes, needed ${neededBytes}`);
  }
});

test("elastic: a paused change moves no data, serves requests and survives restarts", () => {
  const rebalance = { blockBytes: 64, transfersMax: 1 };
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, config, rebalance });
  sim.runFor(2_000);
  const client = sim.client("c1");
  for (let i = 0; i < 300; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(2_000);
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  const hasStarted = (): boolean => sim.contents("n4" as NodeId).length > 20;
  assert.ok(sim.runUntil(hasStarted, { within: 10_000 }));
  const isPaused = (): boolean => sim.layout.change?.isPaused === true;
  // The pause can lose a race with the next step of the change.
  for (let tries = 0; !isPaused() && tries < 10; tries++) {
    sim.pauseChange(true, "n2");
    sim.runFor(50);
  }
  assert.ok(isPaused());
  // Blocks are stored until n4 has adopted the pause.
  sim.runFor(200);
  const stages = sim.layout.change!.stages.join("");
  const there = sim.contents("n4" as NodeId).length;
  for (const node of ["n1", "n4"]) {
    sim.node(node).crash();
    sim.node(node).restart();
  }
  sim.runFor(10_000);
  assert.equal(sim.layout.change!.stages.join(""), stages);
  assert.equal(sim.contents("n4" as NodeId).length, there);
  for (let i = 0; i < 300; i += 10) {
    const got = client.get(`k${i}`);
    sim.runFor(50);
    assert.deepEqual(got.entry.returned, [`v${i}`]);
  }
  sim.pauseChange(false, "n3");
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
});

test("elastic: time spent paused does not count as transfer time", () => {
  const rebalance = { blockBytes: 64 };
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, config, rebalance });
  sim.runFor(2_000);
  const client = sim.client("c1", { node: "n1" });
  for (let i = 0; i < 300; i++) client.put(`k${i}`, `v${i}`);
  sim.runFor(3_000);
  let longestMs = 0;
  sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === "partition-received") longestMs = Math.max(longestMs, event.elapsedMs);
    },
  });
  sim.changeMembers(["n1", "n2", "n4"], "n1", () => {});
  const hasStarted = (): boolean => sim.contents("n4" as NodeId).length > 3;
  assert.ok(sim.runUntil(hasStarted, { within: 10_000 }));
  sim.pauseChange(true, "n1");
  sim.runFor(600_000);
  sim.pauseChange(false, "n1");
  const isComplete = (): boolean => sim.layout.node("n3" as NodeId) === undefined;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  assert.ok(longestMs > 0 && longestMs < 60_000, `${longestMs} ms`);
});

test("elastic: a leaving member is no longer used as a fallback", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas: 2 });
  sim.runFor(2_000);
  sim.changeMembers(["n1", "n2", "n3", "n4"], "n1", () => {});
  const hasMoved = (): boolean =>
    sim.layout.change?.stages.every((stage) => stage === MOVED) === true;
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  // n5 has reported that it holds no hints, and the voters are slow to agree on its removal.
  for (const voter of ["n1", "n2", "n3"]) sim.node(voter).slowDisk(100);
  sim.node("n4").crash();
  const client = sim.client("c1", { node: "n1", w: 2 });
  const isComplete = (): boolean => sim.layout.node("n5" as NodeId) === undefined;
  for (let i = 0; !isComplete() && i < 10_000; i++) {
    client.put(`k${i}`, `v${i}`);
    sim.runFor(5);
  }
  assert.ok(isComplete(), sim.layoutBlockers);
  assert.deepEqual(sim.node("n5").hints, [], "hints on a removed member would never be delivered");
});

test("elastic: a layout that the voters agreed on and lost is recovered from a node still persisting it", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, members: 4 });
  sim.runFor(2_000);
  sim.changeMembers(["n1", "n2", "n3", "n5"], "n1", () => {});
  const isComplete = (): boolean => sim.members.includes("n5" as NodeId) && sim.isRebalanced;
  assert.ok(sim.runUntil(isComplete, { within: 60_000 }), sim.layoutBlockers);
  const voters = ["n1", "n2", "n3"];
  assert.deepEqual(sim.layout.voters, [voters]);
  const { epoch } = sim.layout;
  sim.node("n5").slowDisk(30_000);
  sim.network.partition(["n3"], ["n1", "n2", "n5"]);
  // Otherwise the layout could reach the voters between its agreement and their crash.
  const deliverLayouts = dropMessages(sim, ({ kind }) => kind === "layout-response");
  let agreed: number | undefined;
  sim.changeMembers(voters, "n5", (agreement) => {
    if (agreement.kind === "agreed") agreed = agreement.layout.epoch;
  });
  assert.ok(sim.runUntil(() => agreed !== undefined, { within: 5_000 }));
  for (const voter of ["n1", "n2"]) sim.node(voter).crash();
  sim.runFor(500);
  assert.deepEqual(
    [agreed, sim.layout.epoch],
    [epoch + 1, epoch],
    "no node has adopted the layout yet",
  );
  for (const voter of ["n1", "n2"]) sim.node(voter).restart("lost");
  deliverLayouts();
  sim.network.heal();
  // The voters eventually vote again. A different layout with the same epoch aborts the simulation.
  for (let i = 0; i < 40; i++) {
    sim.changeMembers(["n1", "n2", "n3", "n5"].slice(i % 2), "n1", () => {});
    sim.runFor(1_000);
  }
  assert.ok(sim.layout.epoch > epoch + 1, sim.layoutBlockers);
});

test("elastic: a change reports when it lacks the votes for its next step", () => {
  const sim = new Simulation({ seed: 1, nodes: 6, members: 5 });
  sim.runFor(2_000);
  sim.changeMembers(sim.nodes, "n1", () => {});
  assert.ok(sim.runUntil(() => sim.layout.change !== undefined, { within: 5_000 }));
  for (const voter of ["n2", "n3", "n4"]) sim.node(voter).crash();
  sim.runFor(5_000);
  assert.match(sim.layoutBlockers, /n1 voting/);
  for (const voter of ["n2", "n3", "n4"]) sim.node(voter).restart();
  assert.ok(sim.runUntil(() => sim.layout.change === undefined, { within: 60_000 }));
  assert.doesNotMatch(sim.layoutBlockers, /voting/);
});
