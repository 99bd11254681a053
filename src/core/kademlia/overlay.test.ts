/** Tests one overlay node against scripted peers, which may be malicious. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { KademliaEvent } from "./events.ts";
import type { Contact, KademliaMessage, KademliaRequest, KademliaReply } from "./messages.ts";
import { CONTACTS_MAX, isReply, PING, PONG } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import { overlayIdOfBytes, overlayIdOfNode } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { nodeId } from "../model/ring/node-id.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import { CLUSTER_OVERLAY } from "./overlay-config.ts";
import type { OverlayOutcome } from "./overlay-outcomes.ts";
import { Overlay } from "./overlay.ts";
import type { OverlayDestination } from "./env.ts";

type FakePeer = (
  to: OverlayDestination,
  request: KademliaRequest,
) => { node: Contact; reply: KademliaReply } | undefined;

function contact(name: string): Contact {
  const node = nodeId(name);
  return { id: overlayIdOfNode(node), node, address: `${name}:1` };
}

/** An encoded record with one context entry and one dot, from the record codec's example. */
const RECORD: Uint8Array = Uint8Array.from(
  Buffer.from("01110100000001000000020301000100010100026869", "hex"),
);

class Harness {
  now = 0;
  readonly self: Contact = contact("self");
  readonly sent: { to: OverlayDestination; message: KademliaMessage }[] = [];
  readonly outcomes: OverlayOutcome[] = [];
  readonly events: KademliaEvent[] = [];
  readonly overlay: Overlay;
  replies: FakePeer;

  constructor(replies: FakePeer, seeds: readonly string[], config: Partial<OverlayConfig> = {}) {
    this.replies = replies;
    this.overlay = new Overlay({
      node: this.self.node,
      address: this.self.address,
      seeds,
      config: { ...CLUSTER_OVERLAY, ...config },
      random: new Random(1),
      identity: { high: 1, low: 1 },
      epochs: { take: () => 1 },
      effects: {
        send: (to, message) => this.sent.push({ to, message }),
        reply: (_request, outcome) => this.outcomes.push(outcome),
        emit: (event) => this.events.push(event),
      },
    });
  }

  /** Advances time by `ms`, passing each request to the scripted peers. */
  run(ms: number): void {
    const until = this.now + ms;
    while (this.now < until) {
      for (const { to, message } of this.sent.splice(0)) {
        if (isReply(message.body) || message.body.kind === "leave") continue;
        const respond = this.replies(to, message.body);
        if (respond === undefined) continue;
        const { node, reply } = respond;
        this.deliver(node.node, { id: message.id, sender: node, body: reply });
      }
      if (this.sent.length > 0) continue;
      this.now = Math.min(Math.max(this.overlay.nextDeadline ?? until, this.now + 1), until);
      this.overlay.advance(this.now);
    }
  }

  deliver(from: NodeId, message: KademliaMessage): void {
    this.overlay.receive(this.now, from, message);
  }

  get known(): string[] {
    return Array.from(this.overlay.table.entries(), (stored) => stored.contact.node).toSorted();
  }
}

const missing: FakePeer = () => undefined;

test("overlay: a seed becomes a contact only after it responds with its node id", () => {
  const seed = contact("seed");
  const harness = new Harness(missing, ["seed:1", "dead:1"]);
  harness.overlay.start(0);
  harness.run(10_000);
  assert.deepEqual(harness.known, [], "an unresponsive seed must not become a contact");
  harness.replies = ({ address }) =>
    address === "seed:1" ? { node: seed, reply: { kind: "nodes", contacts: [] } } : undefined;
  harness.run(100_000);
  assert.deepEqual(harness.known, ["seed"]);
});

test("overlay: a node listed in a reply becomes a contact only if it responds", () => {
  const [seed, real, unknown] = [contact("seed"), contact("real"), contact("ghost")];
  const contacts = [real, unknown, contact("self"), seed, seed];
  const harness = new Harness(
    ({ address }) => {
      const node = [seed, real].find((one) => one.address === address);
      return node && { node, reply: { kind: "nodes", contacts } };
    },
    ["seed:1"],
  );
  harness.overlay.start(0);
  harness.run(10_000);
  assert.deepEqual(harness.known, ["real", "seed"]);
  harness.overlay.lookup(harness.now, 1, unknown.id);
  harness.run(10_000);
  const [outcome] = harness.outcomes;
  assert.ok(outcome?.kind === "located");
  assert.deepEqual(outcome.closest.map(({ node }) => node).toSorted(), ["real", "seed"]);
});

test("overlay: a lookup does not wait for an unreachable address", () => {
  const [real, gone] = [contact("real"), contact("gone")];
  const harness = new Harness(
    ({ address }) => {
      if (address === real.address) {
        return { node: real, reply: { kind: "nodes", contacts: [gone] } };
      }
      harness.overlay.onUnreachable(harness.now, address);
      return undefined;
    },
    ["real:1"],
  );
  harness.overlay.start(0);
  harness.run(1);
  harness.overlay.lookup(harness.now, 1, gone.id);
  const before = harness.now;
  while (harness.outcomes.length === 0) harness.run(1);
  assert.ok(harness.now - before <= 2, `the lookup took ${harness.now - before} ms`);
  const [located] = harness.outcomes;
  assert.deepEqual(located?.kind === "located" && located.closest, [real]);
});

test("overlay: ignores a reply from a node other than the one queried", () => {
  const [seed, other] = [contact("seed"), contact("other")];
  const harness = new Harness(
    () => ({ node: seed, reply: { kind: "nodes", contacts: [] } }),
    ["seed:1"],
  );
  harness.overlay.start(0);
  harness.run(1_000);
  harness.replies = ({ node }) => (node === undefined ? undefined : { node: other, reply: PONG });
  harness.run(300_000);
  assert.ok(!harness.known.includes("other"));
  assert.ok(
    harness.events.some((event) => event.kind === "contact-stale" && event.node === "seed"),
  );
});

test("overlay: a lookup terminates even if every reply lists closer nodes", () => {
  // Real peers cannot choose their ids like this, because the codec derives them.
  let fabricated = 0;
  const target = overlayIdOfNode(nodeId("target"));
  const closer = (): Contact => {
    fabricated++;
    const bytes = Array.from(target, (byte) => byte.charCodeAt(0));
    const difference = 0xffff_ffff - fabricated;
    for (let i = 0; i < 4; i++) bytes[i + 4]! ^= (difference >>> (24 - i * 8)) & 0xff;
    return { ...contact(`x${fabricated}`), id: overlayIdOfBytes(bytes) };
  };
  const all = new Map<string, Contact>([["seed:1", contact("seed")]]);
  const harness = new Harness(
    ({ address }) => {
      const contacts = Array.from({ length: CONTACTS_MAX }, closer);
      for (const one of contacts) all.set(one.address, one);
      return { node: all.get(address)!, reply: { kind: "nodes", contacts } };
    },
    ["seed:1"],
    { lookupQueriesMax: 40 },
  );
  harness.overlay.start(0);
  harness.run(100);
  harness.overlay.lookup(harness.now, 1, target);
  harness.run(30_000);
  const [outcome] = harness.outcomes;
  assert.ok(outcome?.kind === "located" && outcome.queries <= 40);
});

test("overlay: ignores a message with a forged sender", () => {
  const harness = new Harness(missing, []);
  harness.overlay.start(0);
  harness.deliver(nodeId("liar"), { id: 1, sender: contact("honest"), body: PING });
  assert.equal(harness.sent.length, 0);
  harness.deliver(nodeId("honest"), { id: 1, sender: contact("honest"), body: PING });
  assert.deepEqual(
    harness.sent.map(({ message }) => message.body.kind),
    ["pong", "ping"],
    "the sender gets a reply and is pinged before it becomes a contact",
  );
  assert.deepEqual(harness.known, []);
});

test("overlay: a client gets a reply but is not pinged", () => {
  const harness = new Harness(missing, []);
  harness.overlay.start(0);
  harness.deliver(nodeId("client"), {
    id: 1,
    sender: { ...contact("client"), address: "" },
    body: PING,
  });
  assert.deepEqual(
    harness.sent.map(({ message }) => message.body.kind),
    ["pong"],
  );
});

test("overlay: rejects malformed and excess records, and caps the TTL", () => {
  const harness = new Harness(missing, [], {
    recordsMax: 1,
    recordTtlMs: 10_000,
    republishIntervalMs: 5_000,
  });
  const from = contact("writer");
  const keyId = overlayIdOfNode(nodeId("somewhere"));
  const results = (record: Uint8Array, at: OverlayId): unknown => {
    harness.deliver(from.node, {
      id: 1,
      sender: from,
      body: { kind: "store", keyId: at, remainingMs: 2 ** 50, record },
    });
    const replies = harness.sent.splice(0).map(({ message }) => message.body);
    return replies.find(({ kind }) => kind === "stored");
  };
  assert.deepEqual(results(Uint8Array.of(1, 2, 3), keyId), { kind: "stored", result: "malformed" });
  assert.deepEqual(results(RECORD, keyId), { kind: "stored", result: "ok" });
  assert.deepEqual(results(RECORD, from.id), { kind: "stored", result: "full" });
  assert.deepEqual(results(new Uint8Array(70_000), keyId), { kind: "stored", result: "full" });
  assert.ok(harness.overlay.records.get(19_999, keyId) !== undefined);
  assert.equal(
    harness.overlay.records.get(20_000, keyId),
    undefined,
    "the sender must not be able to extend the TTL beyond the cap",
  );
});

test("overlay: republishes a large backlog of records within one interval", () => {
  const [one, other] = [contact("one"), contact("other")];
  const harness = new Harness(
    ({ node }, { kind }) => ({
      node: node === "one" ? one : other,
      reply: kind === "store" ? { kind: "stored", result: "ok" } : { kind: "nodes", contacts: [] },
    }),
    [],
  );
  harness.overlay.start(0, [one, other]);
  const record = decodeRecord(RECORD)!;
  for (let i = 0; i < 3_000; i++) {
    const keyId = overlayIdOfNode(nodeId(`place-${i}`));
    harness.overlay.records.join(0, keyId, record, CLUSTER_OVERLAY.recordTtlMs);
  }
  harness.run(CLUSTER_OVERLAY.republishIntervalMs * 1.05);
  const keyIds = new Set(
    harness.events.map(
      (event) => event.kind === "record-republished" && event.acks === 2 && event.keyId,
    ),
  );
  keyIds.delete(false);
  assert.equal(keyIds.size, 3_000);
});

test("overlay: rejects requests above requestsMax immediately", () => {
  const harness = new Harness(missing, [], { requestsMax: 1, replicas: 1 });
  harness.overlay.start(0, [contact("a")]);
  harness.overlay.lookup(0, 1, harness.self.id);
  harness.overlay.lookup(0, 2, harness.self.id);
  const rejected = { kind: "failed", code: "OVERLOADED", needed: 1, got: 1 };
  assert.deepEqual(harness.outcomes, [rejected]);
  harness.run(5_000);
  assert.equal(harness.outcomes.length, 2);
});
