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
 *                      `store` ask R and W of them. docs/kademlia.md says what is weaker about that
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import type { ActorId } from "../model/causality/actor.ts";
import { siblingsOf } from "../model/causality/register.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { ContactKeeper } from "./contact-keeper.ts";
import { LookUp } from "./look-up.ts";
import { type Contact, type KademliaMessage, type Question, type Reply, isReply, PONG } from "./messages.ts";
import { type FindOrder, type StoreOrder, OpenStore } from "./open-store.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import { type OverlayId, placeOfNode } from "./overlay-id.ts";
import type { OverlayOutcome } from "./overlay-outcomes.ts";
import { type EpochSource, OwnDots } from "./own-dots.ts";
import { type OwnersNotice, encodeNotice, newestNotice } from "./owners-notice.ts";
import { RecordStore } from "./record-store.ts";
import { Refresher } from "./refresher.ts";
import { Republisher } from "./republisher.ts";
import { RoutingTable } from "./routing-table.ts";
import { type OverlayEffects, type Seat, isClient } from "./seat.ts";

export interface OverlaySetup {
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

export interface LookUpOptions {
  /** How many of the closest; k of them otherwise. */
  readonly wanted?: number;
  /** Ways that have no node in common: more than one where some of the nodes may lie. */
  readonly paths?: number;
}

export class Overlay {
  readonly table: RoutingTable;
  readonly records: RecordStore;
  readonly #seat: Seat;
  readonly #keeper: ContactKeeper;
  readonly #refresher: Refresher;
  readonly #republisher: Republisher;
  readonly #store: OpenStore;
  #requests = 0;
  #hasLeft = false;

  constructor(setup: OverlaySetup) {
    const { node, address, config, random, effects, seeds } = setup;
    const self: Contact = { id: placeOfNode(node), node, address };
    this.table = new RoutingTable(self.id, config);
    this.records = new RecordStore(config, random);
    const deadlines = new DeadlineWheel();
    this.#seat = { config, random, effects, deadlines, self, table: this.table };
    this.#keeper = new ContactKeeper(this.#seat);
    const { calls } = this.#keeper;
    this.#refresher = new Refresher(this.#seat, calls, seeds);
    this.#republisher = new Republisher(this.#seat, calls, this.records);
    const dots = new OwnDots(setup.identity, setup.epochs);
    this.#store = new OpenStore(this.#seat, calls, this.records, dots);
    this.#keeper.onMet = (now, contact) => this.#republisher.onMet(now, contact);
  }

  /**
   * Contacts that answered in an earlier boot, a moment ago, need not be found again. Without any,
   * the seeds are asked.
   */
  start(now: Instant, known: readonly Contact[] = []): void {
    for (const contact of known) this.table.admit(now, contact);
    this.#keeper.start(now);
    this.#republisher.start(now);
    if (known.length > 0) this.#refresher.postpone(now);
    else this.#refresher.start(now);
  }

  /** `from` is who the transport knows it to be. */
  receive(now: Instant, from: NodeId, message: KademliaMessage): void {
    const { id, speaker, body } = message;
    if (this.#hasLeft || speaker.node !== from || from === this.#seat.self.node) return;
    if (isReply(body)) return this.#keeper.calls.onReply(now, message, body);
    if (body.kind === "farewell") return this.#keeper.onFarewell(speaker.id);
    if (isClient(this.#seat)) return;
    const reply = this.#replyTo(now, speaker, body);
    this.#seat.effects.send(speaker, { id, speaker: this.#seat.self, body: reply });
    this.#keeper.onQuestion(now, speaker);
  }

  /** Nobody is at this address now: whatever was asked there has no answer. */
  unreached(now: Instant, address: string): void {
    if (!this.#hasLeft) this.#keeper.calls.onUnreached(now, address);
  }

  advance(now: Instant): void {
    this.#seat.deadlines.advance(now);
  }

  /** When to call `advance` next; early is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.#seat.deadlines.earliest;
  }

  /** Gives what it holds to the next ones, waits for nobody, and answers nobody any more. */
  leave(now: Instant): void {
    this.#republisher.leave(now);
    this.#keeper.leave();
    this.#refresher.stop();
    this.#hasLeft = true;
  }

  /** The closest nodes to a place. */
  lookUp(now: Instant, request: number, target: OverlayId, options: LookUpOptions = {}): void {
    const reply = this.#admit(request);
    if (reply === undefined) return;
    const { wanted = this.#seat.config.bucketSize, paths = 1 } = options;
    const order = { question: { kind: "find-node", target } as const, wanted, paths };
    new LookUp(this.#seat, this.#keeper.calls, order, (_now, { answered, hops, asked }) => {
      const closest = answered.slice(0, wanted).map(({ contact }) => contact);
      reply({ kind: "located", closest, hops, asked });
    }).start(now);
  }

  /** Open mode: what R of the N closest hold. */
  find(now: Instant, request: number, order: FindOrder): void {
    const reply = this.#admit(request);
    if (reply !== undefined) this.#store.find(now, order, reply);
  }

  /** Open mode: a value, or a deletion, that W of the N closest hold. */
  store(now: Instant, request: number, order: StoreOrder): void {
    const reply = this.#admit(request);
    if (reply !== undefined) this.#store.store(now, order, reply);
  }

  /**
   * In a cluster: an owner says who owns a partition by its layout, unless somebody already knows
   * better. To be repeated before the record's lifetime is over.
   */
  announce(
    now: Instant,
    request: number,
    order: { readonly place: OverlayId; readonly notice: OwnersNotice; readonly wallMs: number },
  ): void {
    const { place, notice, wallMs } = order;
    this.store(now, request, {
      place,
      wallMs,
      needed: 1,
      value: encodeNotice(notice),
      context: undefined,
      isWanted: (held) => (newestNotice(siblingsOf(held, wallMs))?.epoch ?? 0) <= notice.epoch,
    });
  }

  /** In a cluster: whom to ask for the keys of a partition, at a `placeOfPartition`. */
  ownersOf(now: Instant, request: number, place: OverlayId, wallMs: number): void {
    const reply = this.#admit(request);
    if (reply === undefined) return;
    this.#store.find(now, { place, needed: 1, wallMs }, (outcome) => {
      const notice = outcome.kind === "found" ? newestNotice(outcome.siblings) : undefined;
      reply(notice === undefined ? outcome : { kind: "owners", notice });
    });
  }

  /** The one way to answer a request; undefined when it was refused. */
  #admit(request: number): ((outcome: OverlayOutcome) => void) | undefined {
    const { config, effects } = this.#seat;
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

  #replyTo(now: Instant, speaker: Contact, question: Question): Reply {
    switch (question.kind) {
      case "ping":
        return PONG;
      case "find-node":
        return { kind: "nodes", contacts: this.#closest(question.target, speaker) };
      case "find-value": {
        const contacts = this.#closest(question.target, speaker);
        const held = this.records.get(now, question.target);
        const remainingMs = held === undefined ? 0 : Math.ceil(held.expiresAt - now);
        return { kind: "value", contacts, remainingMs, record: held?.bytes ?? EMPTY_BYTES };
      }
      case "store": {
        const { place, record, remainingMs } = question;
        const result = this.records.receive(now, place, record, remainingMs);
        if (result !== "held") {
          this.#seat.effects.note({ kind: "record-refused", place, from: speaker.node });
        }
        return { kind: "stored", result };
      }
      default:
        return question satisfies never;
    }
  }

  #closest(target: OverlayId, without: Contact): readonly Contact[] {
    return this.table.closest(target, this.#seat.config.bucketSize, without.id);
  }
}
