/** Tests a single `Membership` instance with hand-written messages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { Random } from "../../base/random.ts";
import type { MembershipEvent } from "./events.ts";
import type { MembershipMessage, MemberState, GossipUpdate, SenderInfo } from "./messages.ts";
import * as messages from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import { nodeId } from "../../model/node-id.ts";
import { LAN_MEMBERSHIP } from "./membership-config.ts";
import { Membership } from "./membership.ts";
import { NO_READING } from "../../base/clock-reading.ts";

const SELF = nodeId("me");
const PEERS = ["a", "b", "c", "d"].map(nodeId);
const [A, B, C] = PEERS as [NodeId, NodeId, NodeId];

class Harness {
  readonly sent: { to: NodeId; message: MembershipMessage }[] = [];
  readonly events: MembershipEvent[] = [];
  readonly contacted: string[] = [];
  readonly membership: Membership;
  readonly deadlines = new DeadlineWheel();
  now = 0;

  constructor(
    peers: readonly NodeId[] = PEERS,
    overrides: { seeds?: readonly string[]; hasNoAddress?: boolean } = {},
  ) {
    this.membership = new Membership({
      clocks: { reading: () => NO_READING, onProbed: () => {} },
      self: SELF,
      clusterId: "c",
      generation: 5,
      address: "me:1",
      config: LAN_MEMBERSHIP,
      random: new Random(1),
      members: peers.map((id) => ({
        id,
        address: overrides.hasNoAddress === true ? "" : `${id}:1`,
      })),
      removed: [nodeId("gone")],
      seeds: overrides.seeds ?? [],
      deadlines: this.deadlines,
      effects: {
        send: (to, message) => void this.sent.push({ to, message }),
        contact: (address, member) => {
          this.contacted.push(member === undefined ? address : `${member} at ${address}`);
        },
        emit: (event) => void this.events.push(event),
      },
    });
    this.membership.start(0);
  }

  get self(): SenderInfo {
    return this.sent[0]!.message.sender;
  }

  /** Returns the sender header of a peer in the same cluster. */
  sender(generation = 1, boot = 7, incarnation = 0): SenderInfo {
    return { cluster: this.self.cluster, generation, boot, incarnation };
  }

  gossip(from: NodeId, updates: readonly GossipUpdate[], sender: SenderInfo = this.sender()): void {
    this.membership.receive(this.now, from, messages.gossip(sender, updates));
  }

  sync(from: NodeId, updates: readonly GossipUpdate[]): void {
    this.membership.receive(this.now, from, messages.sync(this.sender(), false, updates));
  }

  advance(now: number): void {
    this.membership.detectStall(now);
    this.deadlines.advance(now);
  }

  /** Fires every deadline on time. All members except `unresponsive` acknowledge probes. */
  run(ms: number, unresponsive: readonly NodeId[] = []): void {
    const until = this.now + ms;
    for (;;) {
      const next = this.deadlines.earliest;
      if (next === undefined || next > until) break;
      this.now = Math.max(this.now, next);
      const from = this.sent.length;
      this.advance(this.now);
      for (const { to, message } of this.sent.slice(from)) {
        if (message.kind !== "probe" || unresponsive.includes(to)) continue;
        const ack = messages.probeAck(this.sender(), message.sequence, NO_READING, []);
        this.membership.receive(this.now, to, ack);
      }
    }
    this.now = until;
  }

  state(id: NodeId): MemberState | undefined {
    return this.membership.view(id)?.state;
  }

  last(kind: MembershipMessage["kind"]): MembershipMessage | undefined {
    return this.sent.findLast(({ message }) => message.kind === kind)?.message;
  }
}

function stateUpdate(
  id: NodeId,
  state: MemberState,
  incarnation = 0,
  accuser: NodeId | "" = "",
): GossipUpdate {
  return { id, state, generation: 1, boot: 7, incarnation, address: "", accuser };
}

test("updates about a member are totally ordered", () => {
  const harness = new Harness();
  const steps: readonly [MemberState, number, MemberState][] = [
    ["alive", 0, "alive"],
    ["suspect", 0, "suspect"],
    ["alive", 0, "suspect"],
    ["alive", 1, "alive"],
    ["suspect", 0, "alive"],
    ["dead", 0, "alive"],
    ["dead", 1, "dead"],
    ["suspect", 1, "dead"],
    ["alive", 1, "dead"],
    ["left", 1, "left"],
    ["dead", 1, "left"],
    ["alive", 2, "alive"],
  ];
  for (const [state, incarnation, then] of steps) {
    harness.gossip(B, [stateUpdate(A, state, incarnation)]);
    assert.equal(harness.state(A), then, `${state} ${incarnation}`);
  }
  harness.gossip(B, [{ ...stateUpdate(A, "alive"), generation: 2, boot: 9 }]);
  harness.gossip(B, [stateUpdate(A, "dead", 900)]);
  assert.equal(harness.state(A), "alive");
});

test("a dead state in a sync only makes the member suspect", () => {
  const harness = new Harness();
  harness.sync(B, [stateUpdate(A, "dead"), stateUpdate(C, "left")]);
  assert.equal(harness.state(A), "suspect");
  assert.equal(harness.state(C), "left");
});

test("an accusation is refuted with a higher incarnation in the next packet", () => {
  const harness = new Harness();
  const accusation = {
    ...stateUpdate(SELF, "suspect", 4, B),
    generation: 5,
    boot: harness.self.boot,
  };
  harness.membership.receive(0, B, messages.probe(harness.sender(), 77, [accusation]));
  const ack = harness.last("probe-ack");
  assert.equal(ack?.sender.incarnation, 5);
  assert.ok(ack?.kind === "probe-ack" && ack.sequence === 77);
  assert.ok(harness.events.some(({ kind }) => kind === "accusation-refuted"));
  assert.equal(harness.membership.awareness, 1);
});

test("an accusation of an earlier generation does not raise the incarnation", () => {
  const harness = new Harness();
  harness.gossip(B, [{ ...stateUpdate(SELF, "dead", 9), generation: 4 }]);
  assert.equal(harness.membership.view(SELF)?.incarnation, 0);
  assert.equal(harness.membership.awareness, 0);
});

test("an unresponsive member is probed indirectly, suspected, then declared dead", () => {
  const harness = new Harness();
  harness.run(10_000);
  while (harness.membership.awareness === 0 && harness.now < 60_000) harness.run(10, [A]);
  // Three helpers have sent no nack, and the next probe has succeeded at once.
  assert.equal(harness.membership.awareness, 3 - 1);
  harness.run(60_000, [A]);
  const helped = harness.sent.filter(({ message }) => message.kind === "indirect-probe");
  assert.ok(helped.length >= 3 && helped.every(({ to }) => to !== A));
  const stateChanges = harness.events.flatMap((event) =>
    event.kind === "member-changed" && event.member === A ? [event.state] : [],
  );
  assert.deepEqual(stateChanges, ["alive", "suspect", "dead"]);
});

test("a probe whose timer fired late does not cause a suspicion", () => {
  for (const [endMs, state] of [
    [1_001, "suspect"],
    [1_700, "alive"],
  ] as const) {
    const harness = new Harness([A]);
    harness.run(10_000);
    const from = harness.sent.length;
    while (!harness.sent.slice(from).some(({ message }) => message.kind === "probe")) {
      harness.now = harness.deadlines.earliest!;
      harness.advance(harness.now);
    }
    harness.advance(harness.now + 501);
    harness.advance(harness.now + endMs);
    assert.equal(harness.state(A), state);
  }
});

test("a probe of a suspect carries the accusation", () => {
  const harness = new Harness([A]);
  harness.gossip(A, []);
  harness.gossip(B, [stateUpdate(A, "suspect", 0, C)]);
  harness.run(2_500, [A]);
  const probe = harness.sent.findLast(({ to, message }) => to === A && message.kind === "probe");
  assert.ok(probe?.message.kind === "probe");
  const { updates } = probe.message;
  assert.deepEqual([updates[0]?.id, updates[0]?.state], [A, "suspect"]);
});

test("a helper forwards the ack, or sends a nack if there is none", () => {
  const harness = new Harness();
  const request = messages.indirectProbeRequest(harness.sender(), 77, A, []);
  harness.membership.receive(harness.now, B, request);
  const probe = harness.last("probe");
  assert.ok(probe?.kind === "probe");
  const ack = messages.probeAck(harness.sender(), probe.sequence, NO_READING, []);
  harness.membership.receive(harness.now, C, ack);
  assert.equal(harness.last("probe-ack"), undefined);
  harness.membership.receive(harness.now, A, ack);
  const passed = harness.sent.at(-1)!;
  assert.deepEqual([passed.to, passed.message.kind], [B, "probe-ack"]);
  harness.membership.receive(harness.now, B, request);
  harness.run(400, PEERS);
  const nack = harness.sent.findLast(({ message }) => message.kind === "probe-nack");
  assert.equal(nack?.to, B);
  assert.ok(nack.message.kind === "probe-nack" && nack.message.sequence === 77);
});

test("indirect probes of non-members are ignored", () => {
  const harness = new Harness();
  const from = harness.sent.length;
  for (const target of [SELF, nodeId("stranger"), nodeId("gone")]) {
    harness.membership.receive(
      0,
      B,
      messages.indirectProbeRequest(harness.sender(), 77, target, []),
    );
  }
  assert.equal(harness.sent.length, from);
});

test("nacks from helpers keep the awareness score at zero", () => {
  const harness = new Harness();
  harness.run(10_000);
  for (let step = 0; step < 240; step++) {
    const from = harness.sent.length;
    harness.run(50, [A]);
    for (const { to, message } of harness.sent.slice(from)) {
      if (message.kind !== "indirect-probe") continue;
      const nack = messages.probeNack(harness.sender(), message.sequence);
      harness.membership.receive(harness.now, to, nack);
    }
  }
  assert.equal(harness.state(A), "suspect");
  assert.equal(harness.membership.awareness, 0);
});

test("another cluster, a removed ID, an older generation and a clone are rejected with a reason", () => {
  const harness = new Harness();
  harness.gossip(A, [], harness.sender(3));
  const cases = [
    [B, { ...harness.sender(), cluster: 1 }, "wrong-cluster"],
    [nodeId("gone"), harness.sender(), "removed"],
    [A, harness.sender(2), "old-generation"],
    [A, harness.sender(3, 8), "clone"],
    [SELF, harness.sender(5, 8), "clone"],
  ] as const;
  for (const [from, sender, reason] of cases) {
    harness.gossip(from, [stateUpdate(C, "dead")], sender);
    const sentUpdates = harness.sent.at(-1)!;
    assert.deepEqual([sentUpdates.to, sentUpdates.message.kind], [from, "member-rejection"]);
    assert.ok(
      sentUpdates.message.kind === "member-rejection" && sentUpdates.message.reason === reason,
    );
    assert.equal(sentUpdates.message.boot, sender.boot);
    const event = harness.events.findLast(({ kind }) => kind === "member-rejected");
    assert.deepEqual(event, { kind: "member-rejected", from, reason });
  }
  assert.equal(harness.state(C), "alive");
  assert.equal(harness.state(nodeId("gone")), undefined);
});

test("two boots with one ID and generation raise a single alarm", () => {
  const harness = new Harness();
  harness.gossip(A, []);
  for (let time = 0; time < 5; time++) {
    harness.gossip(B, [{ ...stateUpdate(A, "alive", 3), boot: 8 }]);
  }
  const alarms = harness.events.filter(({ kind }) => kind === "clone-detected");
  assert.deepEqual(alarms, [{ kind: "clone-detected", member: A, generation: 1, known: 1 }]);
});

test("a node reports a clone when it learns of another boot of itself", () => {
  for (const generation of [5, 6]) {
    const harness = new Harness();
    harness.gossip(B, [{ ...stateUpdate(SELF, "alive"), generation, boot: 8 }]);
    const alarm = harness.events.find(({ kind }) => kind === "clone-detected");
    assert.deepEqual(alarm, { kind: "clone-detected", member: SELF, generation, known: 5 });
    assert.equal(harness.membership.view(SELF)?.incarnation, 0);
  }
});

test("a rejection emits an event only for the current boot and gets no response", () => {
  const harness = new Harness();
  const from = harness.sent.length;
  for (const boot of [harness.self.boot, 1]) {
    harness.membership.receive(0, A, messages.memberRejection(harness.sender(), boot, "removed"));
  }
  assert.equal(harness.sent.length, from);
  const rejections = harness.events.filter(({ kind }) => kind === "rejected-by");
  assert.deepEqual(rejections, [{ kind: "rejected-by", peer: A, reason: "removed" }]);
});

test("a seed is contacted until a live member is known at its address", () => {
  const harness = new Harness([], { seeds: ["a:1", "me:1"] });
  harness.run(95_000);
  assert.deepEqual([...new Set(harness.contacted)], ["a:1"]);
  assert.ok(harness.contacted.length >= 4);
  harness.membership.onConnected(harness.now, A, { generation: 1 });
  harness.run(1_000);
  assert.ok(harness.sent.some(({ to, message }) => to === A && message.kind === "sync"));
  harness.gossip(A, [{ ...stateUpdate(A, "alive"), address: "a:1" }]);
  const { length } = harness.contacted;
  harness.run(95_000);
  assert.equal(harness.contacted.length, length);
});

/** Returns the times, in seconds, at which the seed was contacted. */
function times(harness: Harness, ms: number, unresponsive: readonly NodeId[]): number[] {
  const at: number[] = [];
  for (const until = harness.now + ms; harness.now < until;) {
    const { length } = harness.contacted;
    harness.run(100, unresponsive);
    if (harness.contacted.slice(length).includes("seed:1")) {
      at.push(Math.round(harness.now / 1_000));
    }
  }
  return at;
}

test("seed contacts back off, but only to 5 s on an isolated node", () => {
  const alone = new Harness(PEERS, { seeds: ["seed:1"], hasNoAddress: true });
  assert.deepEqual(alone.contacted, ["seed:1"]);
  const waits = times(alone, 600_000, PEERS).map((at, index, all) => at - (all[index - 1] ?? 0));
  assert.ok(waits.length >= 110 && Math.max(...waits) <= 5, waits.join(" "));
  const withPeers = new Harness(PEERS, { seeds: ["seed:1"], hasNoAddress: true });
  withPeers.gossip(A, []);
  const seldom = times(withPeers, 600_000, PEERS.slice(1)).map(
    (at, index, all) => at - (all[index - 1] ?? 0),
  );
  assert.ok(seldom.length >= 20 && seldom.length < 35, seldom.join(" "));
  assert.ok(Math.max(...seldom) <= 31 && seldom[0]! <= 1, seldom.join(" "));
});

test("seeds are not contacted while all layout members are up", () => {
  const harness = new Harness(PEERS, { seeds: ["seed:1"], hasNoAddress: true });
  harness.gossip(
    A,
    [A, B, C, PEERS[3]!].map((id) => stateUpdate(id, "alive")),
  );
  harness.run(30_000);
  const { length } = harness.contacted;
  harness.run(600_000);
  assert.equal(harness.contacted.length, length);
});

test("an address from a later generation is adopted, and one from an earlier generation is not", () => {
  const harness = new Harness(PEERS, { hasNoAddress: true });
  const placed = (generation: number, address: string): GossipUpdate => ({
    ...stateUpdate(A, "alive"),
    generation,
    address,
  });
  harness.gossip(B, [placed(2, "two:1")]);
  harness.gossip(B, [placed(1, "one:1")]);
  assert.equal(harness.membership.view(A)?.address, "two:1");
  harness.membership.onAddress(harness.now, A, 3, "three:1");
  harness.membership.onAddress(harness.now, A, 3, "three:1");
  harness.membership.onAddress(harness.now, A, 3, "clone:1");
  harness.membership.onAddress(harness.now, A, 2, "two:1");
  harness.gossip(B, [placed(2, "two:1")]);
  assert.equal(harness.membership.view(A)?.address, "three:1");
  assert.deepEqual(harness.contacted, ["a at two:1", "a at three:1"]);
  harness.membership.onAddress(harness.now, nodeId("nobody"), 1, "x:1");
  harness.membership.onAddress(harness.now, SELF, 9, "x:1");
  assert.equal(harness.membership.view(SELF)?.address, "me:1");
});

for (const source of ["a handshake", "gossip"]) {
  test(`${source} restores the address after a clone that never joins has announced its own`, () => {
    const harness = new Harness();
    const original = { ...stateUpdate(A, "alive"), generation: 2, address: "original:1" };
    harness.gossip(B, [original]);
    const announcedAt = harness.now;
    harness.membership.onAddress(announcedAt - 5_000, A, 1_000_000, "clone:1");
    harness.membership.onAddress(announcedAt, A, 1, "older:1");
    assert.equal(harness.membership.view(A)?.address, "clone:1");
    if (source === "gossip") harness.gossip(B, [original]);
    else harness.membership.onAddress(announcedAt, A, 3, "original:1");
    assert.equal(harness.contacted.at(-1), "a at original:1");
  });
}

test("gossip about a later generation omits the address of an earlier one", () => {
  const harness = new Harness();
  harness.gossip(A, [{ ...stateUpdate(B, "alive"), address: "b:2" }]);
  harness.run(1_000);
  harness.gossip(B, [], harness.sender(2, 8));
  harness.run(1_000);
  const sentUpdates = harness.sent.flatMap(({ message }) =>
    "updates" in message ? message.updates : [],
  );
  const ofB = sentUpdates
    .filter(({ id }) => id === B)
    .map(({ generation, address }) => [generation, address]);
  assert.ok(ofB.some(([generation, address]) => generation === 1 && address === "b:2"));
  assert.ok(ofB.some(([generation]) => generation === 2));
  assert.ok(ofB.every(([generation, address]) => generation === 1 || address === ""));
});

test("a known node that joins the layout is contacted at its known address", () => {
  const harness = new Harness([A]);
  harness.gossip(A, [{ ...stateUpdate(B, "alive"), address: "b:2" }]);
  const { length } = harness.contacted;
  const ring = [A, B].map((id) => ({ id, address: "" }));
  harness.membership.onLayout(harness.now, { nodes: ring, removed: [] });
  harness.membership.onLayout(harness.now, { nodes: ring, removed: [] });
  assert.deepEqual(harness.contacted.slice(length), ["b at b:2"]);
});

test("all members are contacted at startup, and dead members at their last address", () => {
  const harness = new Harness();
  assert.equal(harness.contacted.length, PEERS.length);
  harness.contacted.length = 0;
  harness.gossip(A, [stateUpdate(B, "alive")]);
  harness.run(60_000, PEERS);
  for (const id of PEERS) assert.ok(harness.contacted.includes(`${id} at ${id}:1`), id);
  assert.ok(harness.contacted.length <= 120, `${harness.contacted.length}`);
});

test("a member that is suspect or has left is contacted in every probe interval", () => {
  for (const state of ["suspect", "left"] as const) {
    const harness = new Harness();
    harness.gossip(A, [stateUpdate(B, state, 0, A)]);
    harness.contacted.length = 0;
    harness.run(2 * LAN_MEMBERSHIP.probeIntervalMs, [B]);
    assert.equal(harness.state(B), state);
    assert.deepEqual(harness.contacted, ["b at b:1", "b at b:1"]);
  }
});

test("a stall discards probes, triggers a full sync and raises the awareness score", () => {
  const harness = new Harness();
  harness.run(5_000);
  const from = harness.sent.length;
  harness.now += 9_000;
  harness.advance(harness.now);
  const stall = harness.events.find(({ kind }) => kind === "stall-detected");
  assert.ok(stall?.kind === "stall-detected" && stall.lateMs > 7_000);
  assert.equal(harness.membership.awareness, 1);
  const kinds = harness.sent.slice(from).map(({ message }) => message.kind);
  assert.equal(kinds.filter((kind) => kind === "sync").length, 3);
  harness.run(3_500, PEERS);
  for (const id of PEERS) assert.equal(harness.state(id), "alive");
  harness.run(60_000, PEERS);
  assert.ok(PEERS.some((id) => harness.state(id) === "dead"));
});

test("a stall is also detected by a message that arrives before the late timer", () => {
  const harness = new Harness();
  harness.run(5_000);
  harness.now += 9_000;
  harness.gossip(A, []);
  assert.ok(harness.events.some(({ kind }) => kind === "stall-detected"));
});

test("a node that has left neither probes nor refutes", () => {
  const harness = new Harness();
  harness.run(2_000);
  harness.membership.leave(harness.now, harness.membership.members());
  harness.gossip(B, [{ ...stateUpdate(SELF, "dead"), generation: 5, boot: harness.self.boot }]);
  const from = harness.sent.length;
  harness.run(120_000, PEERS);
  assert.ok(harness.sent.slice(from).every(({ message }) => message.kind === "gossip"));
  assert.equal(harness.membership.pendingUpdates, 0);
  assert.equal(harness.state(SELF), "left");
  assert.equal(harness.membership.view(SELF)?.incarnation, 0);
});

test("a leave is also announced to a member that is marked as down, or connects later", () => {
  const harness = new Harness();
  harness.gossip(B, [stateUpdate(A, "left")]);
  const receiversSince = (from: number): readonly NodeId[] =>
    harness.sent.slice(from).flatMap(({ to, message }) => (message.kind === "gossip" ? [to] : []));
  const beforeLeave = harness.sent.length;
  harness.membership.leave(harness.now, harness.membership.members());
  assert.ok(receiversSince(beforeLeave).includes(A));
  const beforeConnection = harness.sent.length;
  harness.membership.onConnected(harness.now, A, { generation: 2 });
  assert.deepEqual(receiversSince(beforeConnection), [A]);
});

test("a member that the layout removed is dropped, and gossip about it is ignored", () => {
  const harness = new Harness();
  harness.gossip(B, [stateUpdate(A, "alive")]);
  harness.membership.onLayout(harness.now, { nodes: [{ id: B, address: "b:2" }], removed: [A] });
  harness.gossip(B, [stateUpdate(A, "alive", 1)]);
  assert.equal(harness.state(A), undefined);
  assert.equal(harness.state(B), "alive");
  assert.equal(harness.membership.members().includes(A), false);
});

test("the member table is bounded, and each ignored member is reported once", () => {
  const events: MembershipEvent[] = [];
  const config = { ...LAN_MEMBERSHIP, membersMax: 2 };
  const membership = new Membership({
    clocks: { reading: () => NO_READING, onProbed: () => {} },
    self: SELF,
    clusterId: "c",
    generation: 1,
    address: "",
    config,
    random: new Random(1),
    members: [],
    removed: [],
    seeds: [],
    deadlines: new DeadlineWheel(),
    effects: { send: () => {}, contact: () => {}, emit: (event) => void events.push(event) },
  });
  const { cluster } = new Harness().self;
  for (let time = 0; time < 3; time++) {
    const updates = PEERS.map((id) => stateUpdate(id, "alive"));
    const sender = { cluster, generation: 1, boot: 7, incarnation: 0 };
    membership.receive(0, A, messages.gossip(sender, updates));
  }
  assert.equal(membership.members().length, 2);
  assert.equal(events.filter(({ kind }) => kind === "member-ignored").length, 2);
});
