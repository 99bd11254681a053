/**
 * One process of an overlay: gives the state machines of `core/kademlia` a clock and connections,
 * and a program its answers.
 *
 *     submit ──▶ order ──▶ overlay ──▶ links ──▶ other nodes
 *     settle ◀── end of turn ◀──────────────────────┘
 *
 * A throw from inside the overlay means that its state is unknown: it stops, and the process is
 * told (law 9).
 */
import { createHash, randomBytes } from "node:crypto";
import type { RequestDoor } from "../client/request/door.ts";
import type { Instant } from "../core/base/instant.ts";
import { Numbered } from "../core/base/numbered.ts";
import { Random } from "../core/base/random.ts";
import { sipKeyOf } from "../core/base/siphash.ts";
import { utf8Encode } from "../core/base/utf8.ts";
import type { KademliaFact } from "../core/kademlia/events.ts";
import { type Contact, type KademliaMessage, isReply } from "../core/kademlia/messages.ts";
import type { OverlayConfig } from "../core/kademlia/overlay-config.ts";
import { placeOfKey } from "../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../core/kademlia/overlay-outcomes.ts";
import { Overlay } from "../core/kademlia/overlay.ts";
import { type OwnersNotice, placeOfPartition } from "../core/kademlia/owners-notice.ts";
import type { Destination, OverlayEffects } from "../core/kademlia/seat.ts";
import type { Key } from "../core/model/ring/key.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import { answer } from "../core/protocol/messages.ts";
import { type Outcome, failed } from "../core/protocol/outcomes.ts";
import { type ClientRequest, onlyReads, withEnvelope } from "../core/protocol/requests.ts";
import { EpochLease } from "../core/model/causality/epochs.ts";
import { encodeStatusTold } from "../core/wire/admin.ts";
import { FRAME_KIND } from "../core/wire/frame-kind.ts";
import { type Greeting, clientGreeting } from "../core/wire/greeting.ts";
import { decodeMessage, encodeMessage } from "../core/wire/message-codec.ts";
import { Alarm } from "../net/tcp/alarm.ts";
import { CallbackQueue } from "../net/tcp/callback-queue.ts";
import { Drain } from "../net/tcp/drain.ts";
import type { Plant } from "../net/tcp/frame-socket.ts";
import { throwLater } from "../net/tcp/throw-later.ts";
import type { TurnTask } from "../net/tcp/turn.ts";
import { drawnActor } from "../server/disk/drawn-actor.ts";
import type { TransportFact } from "../server/runtime/host-fact.ts";
import { VERSION } from "../server/version.ts";
import type { Listener } from "../server/transport/listener.ts";
import type { OverlayLink } from "./overlay-link.ts";
import { type OverlayEars, OverlayLinks } from "./overlay-links.ts";
import { type OrderDesk, OverlayOrder } from "./overlay-order.ts";
import { clusterIdOf } from "./overlay-settings.ts";
import type { OverlayStatus } from "./overlay-status.ts";

export type OverlayFact = KademliaFact | TransportFact;

export interface OverlayHostSetup {
  /** Of the overlay. */
  readonly name: string;
  readonly node: NodeId;
  /** Where others reach it; empty for a process that only asks. */
  readonly address: string;
  readonly seeds: readonly string[];
  readonly config: OverlayConfig;
  readonly plant: Plant;
  readonly listener: Listener | undefined;
  readonly onFact: ((fact: OverlayFact) => void) | undefined;
  /** Once, when it has ended. */
  readonly onEnd: () => void;
}

type Settle = (outcome: Outcome) => void;

type Ask = (overlay: Overlay, now: Instant, number: number) => void;

/** What the overlay was asked. It gets an outcome, or none. */
interface Open {
  readonly timer?: NodeJS.Timeout | undefined;
  onOutcome(outcome: OverlayOutcome): void;
  onGivenUp(reason: string): void;
}

/** How long a process that leaves waits: for what is open, and for what it gives away. */
const DRAIN_MS = 5_000;
const CLOSED = "the overlay is being closed";

export class OverlayHost implements RequestDoor, OverlayEffects, OverlayEars, TurnTask {
  readonly #setup: OverlayHostSetup;
  readonly #overlay: Overlay;
  readonly #links: OverlayLinks;
  readonly #desk: OrderDesk;
  readonly #alarm: Alarm = new Alarm(() => this.#run((now) => this.#overlay.advance(now)));
  readonly #open: Numbered<Open> = new Numbered();
  readonly #answers: CallbackQueue<Outcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  readonly #startedAt: number = performance.now();
  /** Grows with every boot, as a greeting wants it. */
  readonly #generation: number = Date.now();
  #asked: OverlayLink | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #isOver = false;
  #onMet: () => void = () => {};

  constructor(setup: OverlayHostSetup) {
    const { name, node, config, plant } = setup;
    this.#setup = setup;
    // It detects accidents, and forgery by nobody who knows that name.
    const secret = createHash("sha256").update(`gramme overlay ${name}`).digest();
    const { ownersCount } = config;
    this.#desk = { node, ownersCount, secret: sipKeyOf(new Uint8Array(secret.subarray(0, 16))) };
    this.#overlay = new Overlay({
      ...setup,
      random: new Random(randomBytes(32).toString("hex")),
      identity: drawnActor(),
      epochs: EpochLease.forProcess(),
      effects: this,
    });
    this.#links = new OverlayLinks(this, plant, setup.listener);
    plant.turn.first = this;
  }

  /**
   * Resolves when somebody has answered, or the time is over: the first one has nobody to wait for.
   */
  start(metWithinMs: number): Promise<void> {
    this.#run((now) => this.#overlay.start(now));
    if (this.#setup.seeds.length === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, metWithinMs);
      this.#onMet = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  get recordLifetimeMs(): number {
    return this.#setup.config.recordLifetimeMs;
  }

  status(): OverlayStatus {
    const { name, node, address } = this.#setup;
    const { table, records } = this.#overlay;
    return {
      name,
      id: node,
      address,
      version: VERSION,
      pid: process.pid,
      contacts: [...table.acquaintances()].length,
      records: records.size,
      openRequests: this.#open.size,
      uptimeMs: Math.round(performance.now() - this.#startedAt),
    };
  }

  /** Who would hold this key, as far as this node knows without asking. */
  closestTo(key: Key): readonly string[] {
    return this.contactsNear(key).map(({ node }) => node);
  }

  /** The same, and where they are. */
  contactsNear(key: Key): readonly Contact[] {
    return this.#overlay.table.closest(placeOfKey(key), this.#setup.config.ownersCount);
  }

  // The door

  submit(request: ClientRequest, settle: Settle): number {
    const id = this.#open.next();
    const { timeoutMs } = request;
    const envelope = { id, timeoutMs, wallMs: Date.now(), forwarded: false };
    const order = OverlayOrder.of(this.#desk, withEnvelope(request, envelope));
    if (this.#closing !== undefined || this.#isOver) {
      this.#settle(id, settle, failed("QUORUM_NOT_MET", CLOSED, { needed: 1, got: 0 }));
    } else if ("kind" in order) {
      this.#settle(id, settle, order);
    } else {
      const timer = timeoutMs > 0 ? setTimeout(() => this.#expire(id), timeoutMs) : undefined;
      this.#ask(id, (overlay, now) => order.start(now, overlay, id), {
        timer,
        onOutcome: (outcome) => this.#settle(id, settle, order.outcomeOf(outcome)),
        onGivenUp: (reason) => this.#settle(id, settle, givenUp(request, reason)),
      });
    }
    return id;
  }

  cancel(id: number): void {
    this.#take(id);
    this.#answers.cancel(id);
  }

  /** Whom the layout of a cluster has made owners, if any of them has said it here. */
  ownersOf(clusterId: string, partition: number): Promise<OwnersNotice | undefined> {
    const place = placeOfPartition(clusterId, partition);
    return this.#outcome((overlay, now, number) =>
      overlay.ownersOf(now, number, place, Date.now()),
    ).then((outcome) => (outcome?.kind === "owners" ? outcome.notice : undefined));
  }

  /** Whether the notice is there now, or a later one. */
  announce(clusterId: string, partition: number, notice: OwnersNotice): Promise<boolean> {
    const place = placeOfPartition(clusterId, partition);
    return this.#outcome((overlay, now, number) =>
      overlay.announce(now, number, { place, notice, wallMs: Date.now() }),
    ).then((outcome) => outcome?.kind === "stored" || outcome?.kind === "superseded");
  }

  /** Waits for what is open, gives away what it holds, and ends. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // What the overlay does

  send(to: Destination, message: KademliaMessage): void {
    // An answer is given while its question is heard, and goes back the way that came.
    if (isReply(message.body)) this.#asked?.send(undefined, message);
    else this.#links.send(to, message);
  }

  reply(id: number, outcome: OverlayOutcome): void {
    this.#take(id)?.onOutcome(outcome);
  }

  note(fact: OverlayFact): void {
    if (fact.kind === "contact-met") this.#onMet();
    this.#setup.onFact?.(fact);
  }

  // What comes in

  greeting(): Greeting {
    const { name, node, address } = this.#setup;
    const greeting = clientGreeting(clusterIdOf(name));
    if (address === "") return greeting;
    return { ...greeting, role: "node", nodeId: node, generation: this.#generation, address };
  }

  onMessage(from: NodeId, message: KademliaMessage, link: OverlayLink): void {
    this.#asked = link;
    this.#run((now) => this.#overlay.receive(now, from, message));
    this.#asked = undefined;
  }

  onUnreached(address: string): void {
    this.#run((now) => this.#overlay.unreached(now, address));
  }

  onAsked({ frames, isFull }: OverlayLink, kind: number, bytes: Uint8Array): boolean {
    if (isFull) return false;
    if (kind === FRAME_KIND.statusAsk) {
      encodeStatusTold(frames.writer, utf8Encode(JSON.stringify(this.status())));
      return bytes.length === 0;
    }
    const message = decodeMessage(kind, bytes, 0, bytes.length);
    if (message?.kind !== "ask") return false;
    const { request } = message;
    this.submit(request, (outcome) => {
      if (frames.isOpen) encodeMessage(frames.writer, answer(request.id, outcome));
    });
    return true;
  }

  endTurn(): void {
    if (!this.#isOver) this.#alarm.at(this.#overlay.nextDeadline);
    this.#answers.run();
    if (!this.#answers.isEmpty) this.#setup.plant.turn.wake();
  }

  #run(input: (now: Instant) => void): void {
    if (this.#isOver) return;
    try {
      input(performance.now());
    } catch (error) {
      void this.#end();
      throwLater(error);
    }
    this.#setup.plant.turn.wake();
  }

  #ask(id: number, ask: Ask, open: Open): void {
    this.#open.set(id, open);
    this.#run((now) => ask(this.#overlay, now, id));
  }

  /** Undefined when it ends before. */
  #outcome(ask: Ask): Promise<OverlayOutcome | undefined> {
    if (this.#closing !== undefined || this.#isOver) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const onGivenUp = (): void => resolve(undefined);
      this.#ask(this.#open.next(), ask, { onOutcome: resolve, onGivenUp });
    });
  }

  #take(id: number): Open | undefined {
    const open = this.#open.take(id);
    clearTimeout(open?.timer);
    if (this.#open.size === 0) this.#drain.finish();
    return open;
  }

  #settle(id: number, settle: Settle, outcome: Outcome): void {
    this.#answers.push(id, settle, outcome);
    this.#setup.plant.turn.wake();
  }

  #expire(id: number): void {
    this.#take(id)?.onGivenUp("the time for the request is over");
  }

  async #close(): Promise<void> {
    if (this.#open.size > 0) await this.#drain.wait(DRAIN_MS);
    this.#run((now) => this.#overlay.leave(now));
    await this.#links.sent(DRAIN_MS);
    await this.#end();
  }

  async #end(): Promise<void> {
    this.#isOver = true;
    this.#alarm.stop();
    for (const id of this.#open.numbers()) this.#take(id)?.onGivenUp(CLOSED);
    await this.#links.close();
    this.#setup.onEnd();
  }
}

function givenUp({ operation }: ClientRequest, reason: string): Outcome {
  return onlyReads(operation)
    ? failed("QUORUM_NOT_MET", reason, { needed: 1, got: 0 })
    : failed("OUTCOME_UNKNOWN", reason);
}
