/**
 * An overlay after Kademlia (Maymounkov and Mazières 2002): nodes that know O(log n) others find
 * whoever is closest to a place among any number of them.
 *
 *     start, receive, unreached          ┐
 *     advance, leave                     │                         ┌─▶ send
 *     lookUp                             ├─▶ keeper, refresher, ───┼─▶ reply
 *     find, store                        │   republisher, look-ups └─▶ note
 *     announce, ownersOf                 ┘
 *
 * It has two uses, which must not be mixed up:
 *
 *     in a cluster     the layout says who owns a key, and the overlay only where that can be read:
 *                      `announce` and `ownersOf`, for clients and nodes that hold no layout
 *     in the open      there is no layout: the N closest to a key hold its record, and `find` and
 *                      `store` ask R and W of them. docs/internals/kademlia.md says what is weaker about that
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import type { ActorId } from "../model/causality/actor.ts";
import { siblingsOf } from "../model/causality/register.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { ContactManager } from "./contact-maintenance.ts";
import { Lookup } from "./lookup.ts";
import {
  type Contact,
  type KademliaMessage,
  type KademliaRequest,
  type KademliaReply,
  isReply,
  PONG,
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
import { RecordStore } from "./record-store.ts";
import { BucketRefresher } from "./bucket-refresher.ts";
import { Republisher } from "./republisher.ts";
import { RoutingTable } from "./routing-table.ts";
import { type OverlayEffects, type KademliaEnv, isClient } from "./env.ts";

export interface OverlayDeps {
  readonly node: NodeId;
  /** Where others reach this node; empty for a client, which asks and is never asked. */
  readonly address: string;
  readonly seeds: readonly string[];
  readonly config: OverlayConfig;
  readonly random: Random;
  /** Whose dots this process hands out, and epochs it has never used: see `own-dots.ts`. */
  readonly identity: ActorId;
  readonly epochs: EpochSource;
  readonly effects: OverlayEffects;
}

export interface LookupOptions {
  /** How many of the closest; k of them otherwise. */
  readonly resultCount?: number;
  /** Ways that have no node in common: more than one where some of the nodes may lie. */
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
    this.records = new RecordStore(config, random);
    const deadlines = new DeadlineWheel();
    this.#env = { config, random, effects, deadlines, self, table: this.table };
    this.#contacts = new ContactManager(this.#env);
    const { rpcs } = this.#contacts;
    this.#refresher = new BucketRefresher(this.#env, rpcs, seeds);
    this.#republisher = new Republisher(this.#env, rpcs, this.records);
    const dots = new DotAllocator(deps.identity, deps.epochs);
    this.#store = new OpenStore(this.#env, rpcs, this.records, dots);
    this.#contacts.onContactAdded = (now, contact) =>
      this.#republisher.onContactAdded(now, contact);
  }

  /**
   * Contacts that answered in an earlier boot, a moment ago, need not be found again. Without any,
   * the seeds are asked.
   */
  start(now: Instant, known: readonly Contact[] = []): void {
    for (const contact of known) this.table.admit(now, contact);
    this.#contacts.start(now);
    this.#republisher.start(now);
    if (known.length > 0) this.#refresher.postpone(now);
    else this.#refresher.start(now);
  }

  /** `from` is who the transport knows it to be. */
  receive(now: Instant, from: NodeId, message: KademliaMessage): void {
    const { id, sender, body } = message;
    if (this.#hasLeft || sender.node !== from || from === this.#env.self.node) return;
    if (isReply(body)) return this.#contacts.rpcs.onReply(now, message, body);
    if (body.kind === "leave") return this.#contacts.onLeave(sender.id);
    if (isClient(this.#env)) return;
    const reply = this.#replyTo(now, sender, body);
    this.#env.effects.send(sender, { id, sender: this.#env.self, body: reply });
    this.#contacts.onRequest(now, sender);
  }

  /** Nobody is at this address now: whatever was asked there has no answer. */
  onUnreachable(now: Instant, address: string): void {
    if (!this.#hasLeft) this.#contacts.rpcs.onUnreachable(now, address);
  }

  advance(now: Instant): void {
    this.#env.deadlines.advance(now);
  }

  /** When to call `advance` next; early is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.#env.deadlines.earliest;
  }

  /** Gives what it holds to the next ones, waits for nobody, and answers nobody any more. */
  leave(now: Instant): void {
    this.#republisher.leave(now);
    this.#contacts.leave();
    this.#refresher.stop();
    this.#hasLeft = true;
  }

  /** The closest nodes to a place. */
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

  /** Open mode: what R of the N closest hold. */
  find(now: Instant, request: number, params: OverlayFindParams): void {
    const reply = this.#admit(request);
    if (reply !== undefined) this.#store.find(now, params, reply);
  }

  /** Open mode: a value, or a deletion, that W of the N closest hold. */
  store(now: Instant, request: number, params: OverlayStoreParams): void {
    const reply = this.#admit(request);
    if (reply !== undefined) this.#store.store(now, params, reply);
  }

  /**
   * In a cluster: an owner says who owns a partition by its layout, unless somebody already knows
   * better. To be repeated before the record's lifetime is over.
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

  /** In a cluster: whom to ask for the keys of a partition, at a `placeOfPartition`. */
  ownersOf(now: Instant, request: number, keyId: OverlayId, wallMs: number): void {
    const reply = this.#admit(request);
    if (reply === undefined) return;
    this.#store.find(now, { keyId, needed: 1, wallMs }, (outcome) => {
      const announcement =
        outcome.kind === "found" ? newestAnnouncement(outcome.siblings) : undefined;
      reply(announcement === undefined ? outcome : { kind: "owners", announcement });
    });
  }

  /** The one way to answer a request; undefined when it was refused. */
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

  #replyTo(now: Instant, sender: Contact, request: KademliaRequest): KademliaReply {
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
      case "store": {
        const { keyId, record, remainingMs } = request;
        const result = this.records.receive(now, keyId, record, remainingMs);
        if (result !== "ok") {
          this.#env.effects.emit({ kind: "record-rejected", keyId, from: sender.node });
        }
        return { kind: "stored", result };
      }
      default:
        return request satisfies never;
    }
  }

  #closest(target: OverlayId, without: Contact): readonly Contact[] {
    return this.table.closest(target, this.#env.config.bucketSize, without.id);
  }
}
