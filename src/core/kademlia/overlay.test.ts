/** Tests one overlay node against scripted peers, which may be malicious. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { type NodeId, nodeId } from "../model/node-id.ts";
import type { OverlayDestination } from "./env.ts";
import type { LookupResult } from "./lookup.ts";
import {
  type Contact,
  CONTACTS_MAX,
  type KademliaReply,
  type KademliaRequest,
  PING,
} from "./messages.ts";
import { DEFAULT_OVERLAY, type OverlayConfig } from "./overlay-config.ts";
import {
  type OverlayId,
  overlayIdOfBytes,
  overlayIdOfNode,
  overlayIdOfRecord,
} from "./overlay-id.ts";
import { Overlay } from "./overlay.ts";

type FakePeer = (
  to: OverlayDestination,
  request: KademliaRequest,
) => { node: Contact; reply: KademliaReply } | "unreachable" | undefined;

function contact(name: string): Contact {
  const node = nodeId(name);
  return { id: overlayIdOfNode(node), node, address: `${name}:1` };
}

class Harness {
  now = 0;
  readonly sent: { to: OverlayDestination; id: number; request: KademliaRequest }[] = [];
  readonly overlay: Overlay;
  replies: FakePeer;

  constructor(replies: FakePeer, seeds: readonly string[], config: Partial<OverlayConfig> = {}) {
    this.replies = replies;
    this.overlay = new Overlay({
      self: contact("self"),
      seeds: () => seeds,
      config: { ...DEFAULT_OVERLAY, rpcTimeoutMs: 500, ...config },
      random: new Random(1),
      send: (to, id, request) => this.sent.push({ to, id, request }),
    });
  }

  /** Advances time by `ms`, passing each request to the scripted peers. */
  run(ms: number): void {
    const until = this.now + ms;
    while (this.now < until) {
      for (const { to, id, request } of this.sent.splice(0)) {
        const response = this.replies(to, request);
        if (response === "unreachable") this.overlay.onUnreachable(this.now, id);
        else if (response) this.overlay.onReply(this.now, id, response.node, response.reply);
      }
      if (this.sent.length > 0) continue;
      this.now = Math.min(Math.max(this.overlay.nextDeadline ?? until, this.now + 1), until);
      this.overlay.advance(this.now);
    }
  }

  /** Returns undefined if the lookup takes longer than `ms`. */
  lookup(target: OverlayId, ms: number): LookupResult | undefined {
    let result: LookupResult | undefined;
    this.overlay.lookup(
      this.now,
      { kind: "find-node", target },
      20,
      (_, found) => (result = found),
    );
    this.run(ms);
    return result;
  }

  get known(): NodeId[] {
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
  const { closest } = harness.lookup(unknown.id, 10_000)!;
  assert.deepEqual(closest.map(({ node }) => node).toSorted(), ["real", "seed"]);
});

test("overlay: a lookup does not wait for an unreachable address", () => {
  const [real, gone] = [contact("real"), contact("gone")];
  const harness = new Harness(
    ({ address }) => {
      if (address === real.address) {
        return { node: real, reply: { kind: "nodes", contacts: [gone] } };
      }
      return "unreachable";
    },
    ["real:1"],
  );
  assert.deepEqual(harness.lookup(gone.id, 1)?.closest, [real]);
});

test("overlay: ignores a reply from a node other than the one queried", () => {
  const [seed, other] = [contact("seed"), contact("other")];
  const harness = new Harness(
    () => ({ node: seed, reply: { kind: "nodes", contacts: [] } }),
    ["seed:1"],
  );
  harness.overlay.start(0);
  harness.run(1_000);
  harness.replies = ({ node }) =>
    node === undefined ? undefined : { node: other, reply: { kind: "pong" } };
  harness.run(300_000);
  assert.deepEqual([harness.known, harness.overlay.table.size], [["seed"], 0]);
});

test("overlay: a lookup terminates even if every reply lists closer nodes", () => {
  // Real peers cannot choose their ids like this, because the receiver derives them.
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
  assert.equal(harness.lookup(target, 100)?.queried.length, 40);
});

test("overlay: a node that sends a request is pinged before it becomes a contact", () => {
  const { overlay, sent } = new Harness(missing, []);
  assert.deepEqual(overlay.respond(0, undefined, PING), { kind: "pong" });
  assert.equal(sent.length, 0, "a client is not pinged");
  overlay.respond(0, contact("other"), PING);
  assert.deepEqual([sent.map(({ request }) => request), overlay.table.size], [[PING], 0]);
});

test("overlay: keeps the newest value, limits its TTL, and rejects excess records", () => {
  const { overlay } = new Harness(missing, [], { recordsMax: 1, recordTtlMs: 10_000 });
  const [key, other] = [overlayIdOfRecord("key"), overlayIdOfRecord("other")];
  const store = (now: number, target: OverlayId, value: string, remainingMs: number): unknown =>
    overlay.respond(now, undefined, { kind: "store", target, record: { value, remainingMs } });
  assert.deepEqual(store(0, key, "old", 2 ** 50), { kind: "stored", isStored: true });
  assert.deepEqual(store(0, other, "any", 1), { kind: "stored", isStored: false });
  store(1_000, key, "new", 2 ** 50);
  store(2_000, key, "old", 8_000);
  assert.deepEqual(overlay.records.get(10_999, key), { value: "new", remainingMs: 1 });
  assert.equal(overlay.records.get(11_000, key), undefined);
});

test("overlay: republishes a large backlog of records within one interval", () => {
  const one = contact("one");
  const stored = new Set<OverlayId>();
  const harness = new Harness((_, request) => {
    if (request.kind !== "store") return { node: one, reply: { kind: "nodes", contacts: [] } };
    stored.add(request.target);
    return { node: one, reply: { kind: "stored", isStored: true } };
  }, []);
  harness.overlay.table.admit(0, one);
  harness.overlay.start(0);
  for (let key = 0; key < 3_000; key++) {
    harness.overlay.records.put(0, overlayIdOfRecord(`${key}`), { value: "", remainingMs: 1e9 });
  }
  harness.run(DEFAULT_OVERLAY.republishIntervalMs * 1.05);
  assert.equal(stored.size, 3_000);
});

test("overlay: a lookup finds a contact that has changed its position, under its new id", () => {
  const old = contact("moved");
  const node = { ...old, id: overlayIdOfNode(old.node, 0) };
  const harness = new Harness(() => ({ node, reply: { kind: "nodes", contacts: [old] } }), []);
  harness.overlay.table.admit(0, old);
  assert.deepEqual(harness.lookup(old.id, 10)?.closest, [node]);
  assert.deepEqual(harness.overlay.table.closest(old.id, 2), [node]);
});
