/** Scenarios for the guarantees of a single key in a `cas` bucket. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { ABSENT, encodeVersion } from "#src/core/protocol/cas-options.ts";
import { type Client, type ClientOperation, Simulation } from "#src/sim/index.ts";
import { dropMessages } from "../support/drop-messages.ts";

const CAS = { mode: "cas" } as const;

test("cas: of two puts with the same expected version, one succeeds and the other conflicts", () => {
  const { sim, client } = started();
  const first = done(sim, client.put("lock", "a", CAS));
  assert.equal(first.entry.status, "ok");
  const read = done(sim, client.get("lock", CAS));
  assert.deepEqual(read.entry.returned, ["a"]);
  const { context } = read;
  const won = client.put("lock", "b", { ...CAS, context });
  const lost = client.put("lock", "c", { ...CAS, context });
  sim.runFor(1_000);
  const codes = [won, lost].map(({ entry }) => entry.code);
  assert.deepEqual(new Set(codes), new Set(["CONFLICT", undefined]));
  const present = done(sim, client.get("lock", CAS));
  const value = won.entry.status === "ok" ? "b" : "c";
  assert.deepEqual(present.entry.returned, [value]);
});

test("cas: a put whose coordinator crashes at any moment is retried and applied once", () => {
  for (let ms = 0; ms < 8; ms += 0.5) {
    const { sim, client } = started();
    const { context } = done(sim, client.put("count", "1", CAS));
    const preferred = sim.replicas(sim.keys[0]!)[0]!;
    const options = { ...CAS, context, node: preferred, retries: 5 };
    const change = client.put("count", "2", options);
    sim.runFor(ms);
    sim.node(preferred).crash();
    done(sim, change);
    assert.equal(change.entry.status, "ok", `${change.entry.code} after ${ms} ms`);
    assert.deepEqual(done(sim, client.get("count", CAS)).entry.returned, ["2"]);
  }
});

test("cas: replicas that lose their disks one at a time vote again", () => {
  const { sim, client } = started();
  done(sim, client.put("lock", "a", CAS));
  for (const [lost, down, value] of [
    ["n2", "n3", "b"],
    ["n1", "n2", "c"],
    ["n3", "n1", "d"],
  ] as const) {
    sim.runFor(1_000);
    sim.node(lost).crash();
    sim.node(lost).restart("lost");
    assert.ok(!sim.node(lost).hasAcceptorState);
    assert.ok(
      sim.runUntil(() => sim.node(lost).hasAcceptorState, { within: 10_000 }),
      lost,
    );
    // Two of three replicas remain, and the recovered one is among them.
    sim.node(down).crash();
    sim.runFor(2_000);
    const { context, entry } = done(sim, client.get("lock", { ...CAS, node: lost }));
    assert.equal(entry.status, "ok", lost);
    const change = done(sim, client.put("lock", value, { ...CAS, context, node: lost }));
    assert.equal(change.entry.status, "ok", lost);
    sim.node(down).restart();
  }
  sim.runFor(1_000);
  assert.deepEqual(done(sim, client.get("lock", CAS)).entry.returned, ["d"]);
});

test("cas: a new disk votes again although it missed the voter ID of a peer", () => {
  const { sim, client } = started();
  done(sim, client.put("lock", "a", CAS));
  sim.runFor(1_000);
  const stopDropping = dropMessages(sim, (message, _to, from) => {
    return from === "n1" && message.kind === "cas" && message.payload.kind === "enroll-request";
  });
  sim.node("n2").crash();
  sim.node("n2").restart("lost");
  sim.runFor(2_000);
  // After a restart, n1 believes that n2 has its voter ID.
  sim.node("n1").crash();
  sim.node("n1").restart();
  sim.runFor(2_000);
  stopDropping();
  assert.ok(sim.runUntil(() => sim.node("n2").hasAcceptorState, { within: 10_000 }));
});

test("cas: a node votes again after partitions moved away while its new disk was full", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3 });
  sim.runFor(2_000);
  done(sim, sim.client("c1").put("key", "a", CAS));
  sim.runFor(1_000);
  const node = sim.node("n2");
  const stopDropping = dropMessages(sim, (message, to) => {
    const isListing = message.kind === "cas" && message.payload.kind === "list-registers-response";
    return isListing && to === node.id;
  });
  node.crash();
  node.restart("lost");
  sim.runFor(3_000);
  node.fillDisk();
  sim.changeMembers(sim.nodes, "n1", () => {});
  const hasMoved = (): boolean => sim.members.length === 4 && !sim.layout.change;
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  sim.runFor(2_000);
  stopDropping();
  node.freeDisk();
  assert.ok(sim.runUntil(() => node.hasAcceptorState, { within: 20_000 }));
});

test("cas: a log that has lost keys does not enroll a cluster that has no registers", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, storage: "log" });
  sim.runFor(2_000);
  for (let at = 0; at < 30; at++) done(sim, sim.client("c1").put(`k${at}`, "v".repeat(500)));
  let enrollments = 0;
  sim.observe({
    onSend: (_from, _to, message) => {
      if (message.kind === "cas" && message.payload.kind === "enroll-request") enrollments++;
    },
  });
  sim.node("n2").crash();
  assert.ok(sim.node("n2").injectCorruption("file-lost"));
  sim.node("n2").restart();
  sim.runFor(2_000);
  sim.changeMembers(sim.nodes, "n1", () => {});
  const hasMoved = (): boolean => sim.members.length === 4 && !sim.layout.change;
  assert.ok(sim.runUntil(hasMoved, { within: 60_000 }), sim.layoutBlockers);
  assert.equal(enrollments, 0);
});

test("cas: a damaged register row is recovered from the other replicas", () => {
  const { sim, client } = started();
  done(sim, client.put("lock", "a", CAS));
  sim.runFor(1_000);
  const [key] = sim.keys;
  assert.ok(sim.node("n2").damage(key!));
  done(sim, client.get("lock", CAS));
  assert.ok(sim.runUntil(() => !sim.node("n2").isDamaged(key!), { within: 10_000 }));
});

test("cas: a put that arrives long after it timed out is not applied", () => {
  const { sim, client } = started();
  done(sim, client.put("lock", "0", CAS));
  const [preferred, second] = sim.replicas(sim.keys[0]!) as [NodeId, NodeId];
  done(sim, client.get("lock", { ...CAS, node: second }));
  sim.network.hold(second, preferred);
  const options = { ...CAS, node: second, retries: 5 };
  const change = client.put("lock", "late", options);
  sim.runUntil(() => change.isDone, { within: 20_000 });
  assert.equal(change.entry.code, "OUTCOME_UNKNOWN");
  const isForwarded = ({ kind }: Message): boolean => kind === "forward-request";
  assert.ok(sim.network.held(second, preferred).some(isForwarded));
  for (let i = 1; i <= 12; i++) done(sim, client.put("lock", `${i}`, { ...CAS, node: preferred }));
  sim.network.release(second, preferred);
  sim.runFor(2_000);
  assert.deepEqual(done(sim, client.get("lock", CAS)).entry.returned, ["12"]);
});

test("cas: a node that regains a partition does not resurrect a value that only it accepted", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 4,
    members: 3,
    rebalance: { downTimeoutMs: 1_000 },
  });
  sim.runFor(2_000);
  const client = sim.client("c1");
  const goTo = (members: readonly string[]): void => sim.changeMembers(members, "n3", () => {});
  const isApplied = (): boolean => sim.layout.change === undefined;
  const { context } = done(sim, client.put("k63", "a", CAS));
  assert.deepEqual(sim.replicas(sim.keys[0]!), ["n1", "n3", "n2"]);
  // Raise the ballots of n1 far above those that n2 has seen for this key.
  sim.node("n1").crash();
  sim.node("n1").restart();
  sim.runFor(1_000);
  for (let i = 0; i < 20; i++) done(sim, client.put("k2", `${i}`, { ...CAS, node: "n1" }));
  // Only n3 promises the next ballot, and only n1 accepts it.
  const cuts = [sim.network.partition(["n1"], ["n2"])];
  sim.network.hold("n3", "n1");
  client.put("k63", "lost", { ...CAS, context, node: "n1" });
  const isPromised = (): boolean => sim.network.held("n3", "n1").some(isPromise);
  assert.ok(sim.runUntil(isPromised, { within: 1_000 }));
  cuts.push(sim.network.partition(["n1"], ["n3"], { direction: "one-way" }));
  sim.network.release("n3", "n1");
  sim.runFor(20);
  sim.node("n1").crash();
  sim.runFor(2_000);
  for (const cut of cuts) cut.heal();
  goTo(["n1", "n2", "n3", "n4"]);
  const hasLeft = (): boolean => !sim.holders(sim.keys[0]!).all.includes("n1" as NodeId);
  assert.ok(sim.runUntil(hasLeft, { within: 10_000 }), sim.layoutBlockers);
  // Hold back the response of n3, which has promised the higher ballot.
  sim.network.hold("n3", "n4");
  const change = done(sim, client.put("k63", "b", { ...CAS, context, node: "n2" }));
  assert.equal(change.entry.status, "ok");
  sim.network.release("n3", "n4");
  assert.ok(sim.runUntil(isApplied, { within: 10_000 }), sim.layoutBlockers);
  sim.runFor(2_000);
  goTo(["n1", "n2", "n3"]);
  sim.runFor(2_000);
  sim.node("n1").restart();
  assert.ok(sim.runUntil(isApplied, { within: 60_000 }), sim.layoutBlockers);
  assert.ok(sim.replicas(sim.keys[0]!).includes("n1" as NodeId));
  assert.deepEqual(done(sim, client.get("k63", CAS)).entry.returned, ["b"]);
});

test("cas: a put that its first coordinator may still apply is not reported as rejected", () => {
  const { sim, client } = started();
  done(sim, client.put("lock", "x", CAS));
  done(sim, client.delete("lock", CAS));
  const [preferred, second, third] = sim.replicas(sim.keys[0]!) as [NodeId, NodeId, NodeId];
  const create = { ...CAS, context: encodeVersion(ABSENT) };
  sim.node(preferred).crash();
  sim.runFor(1_000);
  // The second replica sends its accept request and is then partitioned away.
  sim.network.hold(second, third);
  const first = client.put("lock", "a", { ...create, node: third, retries: 9, timeoutMs: 4_500 });
  for (let answers = 1; answers < 9; answers++) {
    sim.runUntil(() => sim.network.held(second, third).length > 0, { within: 100 });
    if (sim.network.held(second, third).some(isAccept)) break;
    sim.network.release(second, third);
    sim.runFor(0.01);
    sim.network.hold(second, third);
  }
  assert.ok(sim.network.held(second, third).some(isAccept));
  const cut = sim.network.partition([second]);
  sim.network.release(second, third);
  sim.node(preferred).restart();
  sim.runFor(500);
  assert.equal(
    done(sim, client.put("lock", "b", { ...create, node: preferred })).entry.status,
    "ok",
  );
  sim.node(third).crash();
  sim.node(third).restart();
  assert.equal(done(sim, first).entry.code, "OUTCOME_UNKNOWN");
  assert.equal(done(sim, client.delete("lock", { ...CAS, node: preferred })).entry.status, "ok");
  cut.heal();
  sim.runFor(5_000);
  assert.deepEqual(done(sim, client.get("lock", CAS)).entry.returned, ["a"]);
});

function isAccept(message: Message): boolean {
  return message.kind === "cas" && message.payload.kind === "accept";
}

function isPromise(message: Message): boolean {
  return message.kind === "cas" && message.payload.kind === "promised";
}

function started(): { readonly sim: Simulation; readonly client: Client } {
  const sim = new Simulation({ seed: 1, nodes: 3, wire: true });
  sim.runFor(2_000);
  return { sim, client: sim.client("c1") };
}

function done(sim: Simulation, operation: ClientOperation): ClientOperation {
  assert.ok(
    sim.runUntil(() => operation.isDone, { within: 5_000 }),
    "the operation completes",
  );
  return operation;
}
