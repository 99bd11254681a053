/**
 * One node of a Kademlia overlay (Maymounkov and Mazières 2002). Each node has O(log n) contacts
 * and can find the nodes closest to any id.
 *
 *     start, receive, onUnreachable  ┐
 *     advance, completed, leave      │   ContactManager,          ┌─▶ send
 *     lookup                         ├─▶ BucketRefresher,      ───┼─▶ reply
 *     find, store                    │   Republisher, Lookup      └─▶ emit
 *     announce, ownersOf             ┘
 *
 * It has two separate uses:
 *
 *     cluster routing  The layout determines ownership. The overlay only publishes it, through
 *                      `announce` and `ownersOf`, for clients that hold no layout.
 *     open mode        There is no layout. The N nodes closest to a key store its record, and
 *                      `find` and `store` need R and W of them.
 *
 * docs/internals/kademlia.md describes the weaker guarantees of open mode.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import type { ActorId } from "../model/causality/actor.ts";
import { siblingsOf } from "../model/causality/register.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { DiskWriteResult } from "../storage/engine.ts";
import { ContactManager } from "./contact-maintenance.ts";
import { Lookup } from "./lookup.ts";
import {
  type Contact,
  type KademliaMessage,
  type KademliaRequest,
  type KademliaReply,
  isReply,
  PONG,
  type StoreRequest,
} from "./messages.ts";
import { type OverlayFindParams, type OverlayStoreParams, OpenStore } from "./open-store.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import { type OverlayId, overlayIdOfNode } from "./overlay-id.ts";
import type { OverlayOutcome } from "./overlay-outcomes.ts";
import { type EpochSource, DotAllocator } from "./dot-allocator.ts";
import {
  type OwnerAnnouncement,
  encodeAnnouncement,
  newestAnnouncement,
} from "./owner-announcement.ts";
import { type RecordDisk, RecordStore } from "./record-store.ts";
import { BucketRefresher } from "./bucket-refresher.ts";
import { Republisher } from "./republisher.ts";
import { RoutingTable } from "./routing-table.ts";
import { type OverlayEffects, type KademliaEnv, isClient } from "./env.ts";

export interface OverlayDeps {
  readonly node: NodeId;
  /** The address that other nodes dial. Empty for a client, which only sends requests. */
  readonly address: string;
  readonly seeds: readonly string[];
  /** The addresses of contacts from before a restart. They are queried if the table is empty. */
  readonly storedAddresses?: readonly string[] | undefined;
  /** Without a disk, records are only in memory. */
  readonly disk?: RecordDisk | undefined;
  readonly config: OverlayConfig;
  readonly random: Random;
  /**
   * The actor of this process's writes, and its source of unused epochs; see `dot-allocator.ts`.
   */
  readonly identity: ActorId;
  readonly epochs: EpochSource;
  readonly effects: OverlayEffects;
}

export interface LookupOptions {
  /** How many of the closest nodes to find. The default is k. */
  readonly resultCount?: number;
  /** The number of disjoint paths. Use more than one if some nodes may be malicious. */
  readonly paths?: number;
}

export class Overlay {
  readonly table: RoutingTable;
  readonly records: RecordStore;
  readonly #env: KademliaEnv;
  readonly #contacts: ContactManager;
  readonly #refresher: BucketRefresher;
  readonly #republisher: Republisher;
  readonly #store: OpenStore;
  #requests = 0;
  #hasLeft = false;

  constructor(deps: OverlayDeps) {
    const { node, address, config, random, effects, seeds } = deps;
    const self: Contact = { id: overlayIdOfNode(node), node, address };
    this.table = new RoutingTable(self.id, config);
    this.records = new RecordStore(config, random, deps.disk);
    const deadlines = new DeadlineWheel();
    this.#env = { config, random, effects, deadlines, self, table: this.table };
    this.#contacts = new ContactManager(this.#env);
    const { rpcs } = this.#contacts;
    this.#refresher = new BucketRefresher(this.#env, rpcs, seeds, deps.storedAddresses);
    this.#republisher = new Republisher(this.#env, rpcs, this.records);
    const dots = new DotAllocator(deps.identity, deps.epochs);
    this.#store = new OpenStore(this.#env, rpcs, this.records, dots);
    this.#contacts.onContactAdded = (now, contact) =>
      this.#republisher.onContactAdded(now, contact);
  }

  /**
   * Starts the node. `known` preloads contacts that responded recently, such as just before a
   * restart. Without any, the node queries the seeds.
   */
  start(now: Instant, known: readonly Contact[] = []): void {
    for (const contact of known) this.table.admit(now, contact);
    this.#contacts.start(now);
    this.#republisher.start(now);
    if (known.length > 0) this.#refresher.postpone(now);
    else this.#refresher.start(now);
  }

  /** Handles a message. `from` is the sender as identified by the transport. */
  receive(now: Instant, from: NodeId, message: KademliaMessage): void {
    const { sender, body } = message;
    if (this.#hasLeft || sender.node !== from || from === this.#env.self.node) return;
    if (isReply(body)) return this.#contacts.rpcs.onReply(now, message, body);
    if (body.kind === "leave") return this.#contacts.onLeave(sender.id);
    if (isClient(this.#env)) return;
    if (body.kind === "store") this.#onStore(now, message, body);
    else this.#respond(message, this.#replyTo(now, sender, body));
    this.#contacts.onRequest(now, sender);
  }

  /** Reports the result of `RecordDisk.save`. */
  completed(now: Instant, token: number, result: DiskWriteResult): void {
    this.records.completed(now, token, result);
  }

  /** Fails all pending requests to an address that the transport cannot reach. */
  onUnreachable(now: Instant, address: string): void {
    if (!this.#hasLeft) this.#contacts.rpcs.onUnreachable(now, address);
  }

  advance(now: Instant): void {
    this.#env.deadlines.advance(now);
  }

  /** The next time to call `advance`. Calling it earlier is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.#env.deadlines.earliest;
  }

  /** Sends all records to the next closest nodes without waiting, and stops handling messages. */
  leave(now: Instant): void {
    this.#republisher.leave(now);
    this.#contacts.leave();
    this.#refresher.stop();
    this.#hasLeft = true;
  }

  /** Finds the nodes closest to an id. */
  lookup(now: Instant, request: number, target: OverlayId, options: LookupOptions = {}): void {
    const reply = this.#admit(request);
    if (reply === undefined) return;
    const { resultCount = this.#env.config.bucketSize, paths = 1 } = options;
    const params = { request: { kind: "find-node", target } as const, resultCount, paths };
    new Lookup(this.#env, this.#contacts.rpcs, params, (_now, { responders, hops, queries }) => {
      const closest = responders.slice(0, resultCount).map(({ contact }) => contact);
      reply({ kind: "located", closest, hops, queries });
    }).start(now);
  }

  /** Open mode: reads a record from R of the N closest nodes. */
  find(now: Instant, request: number, params: OverlayFindParams): void {
    const reply = this.#admit(request);
    if (reply !== undefined) this.#store.find(now, params, reply);
  }

  /** Open mode: writes a value or tombstone to W of the N closest nodes. */
  store(now: Instant, request: number, params: OverlayStoreParams): void {
    const reply = this.#admit(request);
    if (reply !== undefined) this.#store.store(now, params, reply);
  }

  /**
   * Cluster routing: publishes a partition's owners, unless an announcement with a later epoch
   * exists. The caller must repeat it before the record expires.
   */
  announce(
    now: Instant,
    request: number,
    params: {
      readonly keyId: OverlayId;
      readonly announcement: OwnerAnnouncement;
      readonly wallMs: number;
    },
  ): void {
    const { keyId, announcement, wallMs } = params;
    this.store(now, request, {
      keyId,
      wallMs,
      needed: 1,
      value: encodeAnnouncement(announcement),
      context: undefined,
      precondition: (stored) =>
        (newestAnnouncement(siblingsOf(stored, wallMs))?.epoch ?? 0) <= announcement.epoch,
    });
  }

  /** Cluster routing: looks up a partition's owners. `keyId` comes from `overlayIdOfPartition`. */
  ownersOf(now: Instant, request: number, keyId: OverlayId, wallMs: number): void {
    const reply = this.#admit(request);
    if (reply === undefined) return;
    this.#store.find(now, { keyId, needed: 1, wallMs }, (outcome) => {
      const announcement =
        outcome.kind === "found" ? newestAnnouncement(outcome.siblings) : undefined;
      reply(announcement === undefined ? outcome : { kind: "owners", announcement });
    });
  }

  /** Returns the reply callback for a request, or undefined after rejecting it as OVERLOADED. */
  #admit(request: number): ((outcome: OverlayOutcome) => void) | undefined {
    const { config, effects } = this.#env;
    const { requestsMax } = config;
    if (this.#requests >= requestsMax) {
      const got = this.#requests;
      effects.reply(request, { kind: "failed", code: "OVERLOADED", needed: requestsMax, got });
      return undefined;
    }
    this.#requests++;
    return (outcome) => {
      this.#requests--;
      effects.reply(request, outcome);
    };
  }

  #respond({ id, sender }: KademliaMessage, body: KademliaReply): void {
    this.#env.effects.send(sender, { id, sender: this.#env.self, body });
  }

  #onStore(now: Instant, message: KademliaMessage, request: StoreRequest): void {
    const { keyId, record, remainingMs } = request;
    this.records.receive(now, keyId, record, remainingMs, (result) => {
      if (result !== "ok") {
        this.#env.effects.emit({ kind: "record-rejected", keyId, from: message.sender.node });
      }
      this.#respond(message, { kind: "stored", result });
    });
  }

  #replyTo(
    now: Instant,
    sender: Contact,
    request: Exclude<KademliaRequest, StoreRequest>,
  ): KademliaReply {
    switch (request.kind) {
      case "ping":
        return PONG;
      case "find-node":
        return { kind: "nodes", contacts: this.#closest(request.target, sender) };
      case "find-value": {
        const contacts = this.#closest(request.target, sender);
        const stored = this.records.get(now, request.target);
        const remainingMs = stored === undefined ? 0 : Math.ceil(stored.expiresAt - now);
        return { kind: "value", contacts, remainingMs, record: stored?.bytes ?? EMPTY_BYTES };
      }
      default:
        return request satisfies never;
    }
  }

  #closest(target: OverlayId, without: Contact): readonly Contact[] {
    return this.table.closest(target, this.#env.config.bucketSize, without.id);
  }
}
