/**
 * One node or client of a Kademlia overlay (Maymounkov and Mazières 2002). It has O(log n) contacts
 * and can find the nodes closest to any id.
 *
 *     start, advance            ┐
 *     respond                   │    ContactManager, BucketRefresher,
 *     onReply, onUnreachable    ├─▶  Republisher, Lookup               ──▶ send
 *     lookup, store             ┘
 *
 * The overlay only routes. The layout decides who owns a key, and with the placement `xor` those
 * are the nodes that a lookup finds. See docs/internals/kademlia.md.
 */
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { BucketRefresher } from "./bucket-refresher.ts";
import { ContactManager } from "./contact-maintenance.ts";
import type { KademliaEnv } from "./env.ts";
import { Lookup, type LookupResult } from "./lookup.ts";
import {
  type Contact,
  type FindRequest,
  type KademliaReply,
  type KademliaRequest,
  PING,
} from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import { RecordStore } from "./record-store.ts";
import { Republisher } from "./republisher.ts";
import { RoutingTable } from "./routing-table.ts";

export type OverlayDeps = Omit<KademliaEnv, "deadlines" | "table">;

export class Overlay {
  readonly table: RoutingTable;
  readonly records: RecordStore;
  readonly #env: KademliaEnv;
  readonly #contacts: ContactManager;
  readonly #refresher: BucketRefresher;
  readonly #republisher: Republisher;

  constructor(deps: OverlayDeps) {
    this.table = new RoutingTable(deps.self.id, deps.config.bucketSize);
    this.records = new RecordStore(deps.config, deps.random);
    this.#env = { ...deps, deadlines: new DeadlineWheel(), table: this.table };
    this.#contacts = new ContactManager(this.#env, (now, contact) => {
      this.#republisher.onContactAdded(now, contact);
    });
    this.#refresher = new BucketRefresher(this.#env, this.#contacts.rpcs);
    this.#republisher = new Republisher(this.#env, this.#contacts.rpcs, this.records);
  }

  /**
   * Starts the background work of a node. A client does not call this, and learns its contacts from
   * its own lookups. A node whose table is empty queries the seeds. A node that has changed its
   * position passes its `previous` overlay, and its lookups then tell its new neighbors.
   */
  start(now: Instant, previous?: Overlay): void {
    for (const contact of previous?.table.closest(this.#env.self.id, Infinity) ?? []) {
      this.table.admit(now, contact);
    }
    for (const [key, entry] of previous?.records.entries ?? []) {
      this.records.entries.set(key, { ...entry, republishAt: now });
    }
    this.#contacts.start(now);
    this.#republisher.start(now);
    if (this.table.isEmpty || previous !== undefined) this.#refresher.onDeadline(now);
    else this.#refresher.postpone(now);
  }

  /** Handles a request from a node, or from a client if `sender` is undefined. */
  respond(now: Instant, sender: Contact | undefined, request: KademliaRequest): KademliaReply {
    const { config, self } = this.#env;
    if (sender !== undefined && sender.id !== self.id) this.#contacts.onRequest(now, sender);
    if (request.kind === "ping") return { kind: "pong" };
    const { target } = request;
    if (request.kind === "store") {
      return { kind: "stored", isStored: this.records.put(now, target, request.record) };
    }
    const contacts = this.table.closest(target, config.bucketSize, sender?.id);
    const record = request.kind === "find-value" ? this.records.get(now, target) : undefined;
    return { kind: "nodes", contacts, record };
  }

  onReply(now: Instant, id: number, sender: Contact, reply: KademliaReply): void {
    this.#contacts.rpcs.onReply(now, id, sender, reply);
  }

  /** Fails a request before its timeout, because its connection has failed. */
  onUnreachable(now: Instant, id: number): void {
    this.#contacts.rpcs.onUnreachable(now, id);
  }

  advance(now: Instant): void {
    this.#env.deadlines.advance(now);
  }

  /** The next time to call `advance`. Calling it earlier is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.#env.deadlines.earliest;
  }

  /** Makes contacts of the seeds. `done` is called at the first reply, or when all have failed. */
  pingSeeds(now: Instant, done: (now: Instant) => void): void {
    const seeds = this.#env.seeds();
    let pending = seeds.length;
    if (pending === 0) return done(now);
    for (const address of seeds) {
      this.#contacts.rpcs.sendToAll(now, [{ node: undefined, address }], PING, (at, replies) => {
        if (pending === 0) return;
        pending = replies.length > 0 ? 0 : pending - 1;
        if (pending === 0) done(at);
      });
    }
  }

  /** Finds the `count` closest other nodes. If no contact responds, it starts at the seeds. */
  lookup(
    now: Instant,
    request: FindRequest,
    count: number,
    done: (now: Instant, result: LookupResult) => void,
  ): void {
    const { rpcs } = this.#contacts;
    new Lookup(this.#env, rpcs, request, count, (at, result) => {
      if (result.closest.length > 0) return done(at, result);
      this.pingSeeds(at, (end) => new Lookup(this.#env, rpcs, request, count, done).start(end));
    }).start(now);
  }

  /** Sends a record to the k closest other nodes. `done` receives the number that stored it. */
  store(now: Instant, target: OverlayId, value: string, done: (stored: number) => void): void {
    // Each node shortens the TTL to its own.
    const record = { value, remainingMs: Number.MAX_SAFE_INTEGER };
    const { bucketSize } = this.#env.config;
    this.lookup(now, { kind: "find-node", target }, bucketSize, (at, { closest }) => {
      this.#contacts.rpcs.sendToAll(
        at,
        closest,
        { kind: "store", target, record },
        (_, replies) => {
          done(replies.filter((reply) => reply.kind === "stored" && reply.isStored).length);
        },
      );
    });
  }
}
