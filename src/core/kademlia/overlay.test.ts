/** One node among strangers who answer what a test lets them answer, true or not. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { KademliaFact } from "./events.ts";
import type { Contact, KademliaMessage, Question, Reply } from "./messages.ts";
import { CONTACTS_MAX, isReply, PING, PONG } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import { overlayIdOfBytes, placeOfNode } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { nodeId } from "../model/ring/node-id.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import { CLUSTER_OVERLAY } from "./overlay-config.ts";
import type { OverlayOutcome } from "./overlay-outcomes.ts";
import { Overlay } from "./overlay.ts";
import type { Destination } from "./seat.ts";

type Stranger = (
  to: Destination,
  question: Question,
) => { node: Contact; reply: Reply } | undefined;

function contact(name: string): Contact {
  const node = nodeId(name);
  return { id: placeOfNode(node), node, address: `${name}:1` };
}

/** One entry, one dot, its payload: the example of the record codec. */
const RECORD: Uint8Array = Uint8Array.from(
  Buffer.from("01110100000001000000020301000100010100026869", "hex"),
);

class Stand {
  now = 0;
  readonly self: Contact = contact("self");
  readonly sent: { to: Destination; message: KademliaMessage }[] = [];
  readonly outcomes: OverlayOutcome[] = [];
  readonly facts: KademliaFact[] = [];
  readonly overlay: Overlay;
  answers: Stranger;

  constructor(answers: Stranger, seeds: readonly string[], config: Partial<OverlayConfig> = {}) {
    this.answers = answers;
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
        note: (fact) => this.facts.push(fact),
      },
    });
  }

  /** Answers everything for so long. */
  run(ms: number): void {
    const until = this.now + ms;
    while (this.now < until) {
      for (const { to, message } of this.sent.splice(0)) {
        if (isReply(message.body) || message.body.kind === "farewell") continue;
        const answer = this.answers(to, message.body);
        if (answer === undefined) continue;
        const { node, reply } = answer;
        this.hear(node.node, { id: message.id, speaker: node, body: reply });
      }
      if (this.sent.length > 0) continue;
      this.now = Math.min(Math.max(this.overlay.nextDeadline ?? until, this.now + 1), until);
      this.overlay.advance(this.now);
    }
  }

  hear(from: NodeId, message: KademliaMessage): void {
    this.overlay.receive(this.now, from, message);
  }

  get known(): string[] {
    return Array.from(this.overlay.table.acquaintances(), (held) => held.contact.node).toSorted();
  }
}

const nobody: Stranger = () => undefined;

test("a seed is known by the name it gives, and by no other", () => {
  const seed = contact("seed");
  const stand = new Stand(nobody, ["seed:1", "dead:1"]);
  stand.overlay.start(0);
  stand.run(10_000);
  assert.deepEqual(stand.known, [], "an address is not a contact");
  stand.answers = ({ address }) =>
    address === "seed:1" ? { node: seed, reply: { kind: "nodes", contacts: [] } } : undefined;
  stand.run(100_000);
  assert.deepEqual(stand.known, ["seed"]);
});

test("names in an answer are asked, and whoever does not answer is nobody", () => {
  const [seed, real, ghost] = [contact("seed"), contact("real"), contact("ghost")];
  const contacts = [real, ghost, contact("self"), seed, seed];
  const stand = new Stand(
    ({ address }) => {
      const node = [seed, real].find((one) => one.address === address);
      return node && { node, reply: { kind: "nodes", contacts } };
    },
    ["seed:1"],
  );
  stand.overlay.start(0);
  stand.run(10_000);
  assert.deepEqual(stand.known, ["real", "seed"]);
  stand.overlay.lookUp(stand.now, 1, ghost.id);
  stand.run(10_000);
  const [outcome] = stand.outcomes;
  assert.ok(outcome?.kind === "located");
  assert.deepEqual(outcome.closest.map(({ node }) => node).toSorted(), ["real", "seed"]);
});

test("whoever cannot be reached is not waited for", () => {
  const [real, gone] = [contact("real"), contact("gone")];
  const stand = new Stand(
    ({ address }) => {
      if (address === real.address) {
        return { node: real, reply: { kind: "nodes", contacts: [gone] } };
      }
      stand.overlay.unreached(stand.now, address);
      return undefined;
    },
    ["real:1"],
  );
  stand.overlay.start(0);
  stand.run(1);
  stand.overlay.lookUp(stand.now, 1, gone.id);
  const before = stand.now;
  while (stand.outcomes.length === 0) stand.run(1);
  assert.ok(stand.now - before <= 2, `it took ${stand.now - before} ms`);
  const [located] = stand.outcomes;
  assert.deepEqual(located?.kind === "located" && located.closest, [real]);
});

test("an answer of somebody else is no answer", () => {
  const [seed, other] = [contact("seed"), contact("other")];
  const stand = new Stand(
    () => ({ node: seed, reply: { kind: "nodes", contacts: [] } }),
    ["seed:1"],
  );
  stand.overlay.start(0);
  stand.run(1_000);
  stand.answers = ({ node }) => (node === undefined ? undefined : { node: other, reply: PONG });
  stand.run(300_000);
  assert.ok(!stand.known.includes("other"));
  assert.ok(stand.facts.some((fact) => fact.kind === "contact-silent" && fact.node === "seed"));
});

test("a look-up ends though everybody it asks knows somebody closer still", () => {
  // No codec would let them choose their places like this.
  let invented = 0;
  const target = placeOfNode(nodeId("target"));
  const closer = (): Contact => {
    invented++;
    const bytes = Array.from(target, (byte) => byte.charCodeAt(0));
    const difference = 0xffff_ffff - invented;
    for (let i = 0; i < 4; i++) bytes[i + 4]! ^= (difference >>> (24 - i * 8)) & 0xff;
    return { ...contact(`x${invented}`), id: overlayIdOfBytes(bytes) };
  };
  const all = new Map<string, Contact>([["seed:1", contact("seed")]]);
  const stand = new Stand(
    ({ address }) => {
      const contacts = Array.from({ length: CONTACTS_MAX }, closer);
      for (const one of contacts) all.set(one.address, one);
      return { node: all.get(address)!, reply: { kind: "nodes", contacts } };
    },
    ["seed:1"],
    { lookUpAsksMax: 40 },
  );
  stand.overlay.start(0);
  stand.run(100);
  stand.overlay.lookUp(stand.now, 1, target);
  stand.run(30_000);
  const [outcome] = stand.outcomes;
  assert.ok(outcome?.kind === "located" && outcome.asked <= 40);
});

test("who claims to be somebody else is not listened to", () => {
  const stand = new Stand(nobody, []);
  stand.overlay.start(0);
  stand.hear(nodeId("liar"), { id: 1, speaker: contact("honest"), body: PING });
  assert.equal(stand.sent.length, 0);
  stand.hear(nodeId("honest"), { id: 1, speaker: contact("honest"), body: PING });
  assert.deepEqual(
    stand.sent.map(({ message }) => message.body.kind),
    ["pong", "ping"],
    "it is answered, and asked back before it is known",
  );
  assert.deepEqual(stand.known, []);
});

test("a client asks, and nobody hears of it", () => {
  const stand = new Stand(nobody, []);
  stand.overlay.start(0);
  stand.hear(nodeId("client"), {
    id: 1,
    speaker: { ...contact("client"), address: "" },
    body: PING,
  });
  assert.deepEqual(
    stand.sent.map(({ message }) => message.body.kind),
    ["pong"],
  );
});

test("records: hostile ones are refused, honest ones have their time", () => {
  const stand = new Stand(nobody, [], {
    recordsMax: 1,
    recordLifetimeMs: 10_000,
    republishIntervalMs: 5_000,
  });
  const from = contact("writer");
  const place = placeOfNode(nodeId("somewhere"));
  const results = (record: Uint8Array, at: OverlayId): unknown => {
    stand.hear(from.node, {
      id: 1,
      speaker: from,
      body: { kind: "store", place: at, remainingMs: 2 ** 50, record },
    });
    const replies = stand.sent.splice(0).map(({ message }) => message.body);
    return replies.find(({ kind }) => kind === "stored");
  };
  assert.deepEqual(results(Uint8Array.of(1, 2, 3), place), { kind: "stored", result: "malformed" });
  assert.deepEqual(results(RECORD, place), { kind: "stored", result: "held" });
  assert.deepEqual(results(RECORD, from.id), { kind: "stored", result: "full" });
  assert.deepEqual(results(new Uint8Array(70_000), place), { kind: "stored", result: "full" });
  assert.ok(stand.overlay.records.get(19_999, place) !== undefined);
  assert.equal(
    stand.overlay.records.get(20_000, place),
    undefined,
    "no claim makes it live longer",
  );
});

test("everything that is held is republished within one interval, however much it is", () => {
  const [one, other] = [contact("one"), contact("other")];
  const stand = new Stand(
    ({ node }, { kind }) => ({
      node: node === "one" ? one : other,
      reply:
        kind === "store" ? { kind: "stored", result: "held" } : { kind: "nodes", contacts: [] },
    }),
    [],
  );
  stand.overlay.start(0, [one, other]);
  const record = decodeRecord(RECORD)!;
  for (let i = 0; i < 3_000; i++) {
    const place = placeOfNode(nodeId(`place-${i}`));
    stand.overlay.records.join(0, place, record, CLUSTER_OVERLAY.recordLifetimeMs);
  }
  stand.run(CLUSTER_OVERLAY.republishIntervalMs * 1.05);
  const places = new Set(
    stand.facts.map((fact) => fact.kind === "record-republished" && fact.held === 2 && fact.place),
  );
  places.delete(false);
  assert.equal(places.size, 3_000);
});

test("requests beyond the bound are refused at once", () => {
  const stand = new Stand(nobody, [], { requestsMax: 1, ownersCount: 1 });
  stand.overlay.start(0, [contact("a")]);
  stand.overlay.lookUp(0, 1, stand.self.id);
  stand.overlay.lookUp(0, 2, stand.self.id);
  const refused = { kind: "failed", code: "OVERLOADED", needed: 1, got: 1 };
  assert.deepEqual(stand.outcomes, [refused]);
  stand.run(5_000);
  assert.equal(stand.outcomes.length, 2);
});
