/**
 * A cluster elsewhere, as a door for who holds no layout: whom to ask for a key is looked up in an
 * overlay, where the owners say it.
 *
 *     submit ─▶ partition of the key ─▶ its notice, kept or looked up ─▶ the first owner there is
 *     answer ─▶ settle; of a later epoch than the notice: the next request looks it up anew
 *     loss   ─▶ a read goes to another owner; of a write nobody knows whether it happened
 *     nobody ─▶ the notice is looked up anew, once
 *
 * What it keeps does not grow with the cluster: contacts, the notices that it used last, and
 * connections to their owners. Whoever is asked by an old notice hands the request on.
 */
import { Numbered } from "../core/base/numbered.ts";
import type { DoorOutcome } from "../core/retry/door-outcome.ts";
import { ofLoss, unanswered, unavailable } from "../core/retry/door-outcome.ts";
import type { OwnersNotice } from "../core/kademlia/owners-notice.ts";
import { ask } from "../core/protocol/messages.ts";
import type { Outcome } from "../core/protocol/outcomes.ts";
import { failed } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import { onlyReads, withEnvelope } from "../core/protocol/requests.ts";
import type { Key } from "../core/model/ring/key.ts";
import { Partitioner } from "../core/model/ring/slot.ts";
import type { Greeting } from "../core/wire/greeting.ts";
import { clientGreeting } from "../core/wire/greeting.ts";
import { Admission } from "../client/remote/admission.ts";
import { Connection, type ConnectionOwner } from "../client/remote/connection.ts";
import type { RequestDoor, Settle } from "../client/request/door.ts";
import { DEFAULT_REMOTE_OPTIONS } from "../client/remote/remote-options.ts";
import { parseAddress } from "../net/tcp/address.ts";
import { CallbackQueue } from "../net/tcp/callback-queue.ts";
import { Drain } from "../net/tcp/drain.ts";
import type { Plant } from "../net/tcp/frame-socket.ts";
import { throwLater } from "../net/tcp/throw-later.ts";
import { Turn, type TurnTask } from "../net/tcp/turn.ts";
import { WriterPool } from "../net/tcp/writer-pool.ts";
import type { OverlayHost } from "./overlay-host.ts";

/** One request, and where it is. */
interface Pending {
  readonly request: ClientRequest;
  readonly settle: Settle;
  readonly answerBy: number;
  readonly timer: NodeJS.Timeout;
  readonly partition: number;
  /** Where it has left for. */
  connection: Connection | undefined;
  sendCount: number;
  isLookedUpAgain: boolean;
}

/** For a request that does not say: a look-up, and then what a node allows it. */
const TIMEOUT_MS = 10_000;
/** The node answers in time by itself, and says more. */
const GRACE_MS = 100;
const NOTICES_MAX = 4_096;
const CONNECTIONS_MAX = 256;
/** A read whose owner is lost goes elsewhere so often, and no request is refused more often. */
const SEND_COUNT_MAX = 3;
const CLOSED = "the client is closed";

export class RoutedClient implements RequestDoor, ConnectionOwner, TurnTask {
  readonly plant: Plant = { turn: new Turn(), pool: new WriterPool() };
  readonly limits: typeof DEFAULT_REMOTE_OPTIONS = DEFAULT_REMOTE_OPTIONS;
  readonly #clusterId: string;
  readonly #partitioner: Partitioner;
  /** Any member hands on what it does not own: for partitions of which nobody says anything. */
  readonly #first: OwnersNotice;
  readonly #overlay: OverlayHost;
  /** The one that was used last is the last. */
  readonly #notices: Map<number, OwnersNotice> = new Map();
  readonly #lookUps: Map<number, Promise<OwnersNotice | undefined>> = new Map();
  readonly #connections: Map<string, Connection> = new Map();
  readonly #pending: Numbered<Pending> = new Numbered(0, 2 ** 30);
  /** Those that no owner can take yet, since it is still being dialled. */
  readonly #waiting: Set<number> = new Set();
  readonly #admission: Admission = new Admission(this.limits);
  readonly #answers: CallbackQueue<DoorOutcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  #closing: Promise<void> | undefined = undefined;

  /** Undefined when none of its members has said anything. */
  static async find(overlay: OverlayHost, clusterId: string): Promise<RoutedClient | undefined> {
    const notice = await overlay.ownersOf(clusterId, 0);
    return notice && new RoutedClient(overlay, clusterId, notice);
  }

  private constructor(overlay: OverlayHost, clusterId: string, first: OwnersNotice) {
    this.#overlay = overlay;
    this.#clusterId = clusterId;
    this.#partitioner = new Partitioner(first.partitions);
    this.#first = first;
    this.#notices.set(0, first);
    this.plant.turn.first = this;
  }

  /** As far as it was looked up already. */
  ownersOf(key: Key): readonly string[] {
    const notice = this.#notices.get(this.#partitioner.of(key));
    return notice?.owners.map(({ node }) => node) ?? [];
  }

  submit(request: ClientRequest, settle: Settle): number {
    const id = this.#pending.next();
    const refusal =
      this.#closing === undefined ? this.#admission.refusal(request) : unavailable(CLOSED);
    if (refusal !== undefined) {
      this.#settle(id, settle, refusal);
      return id;
    }
    const waitMs = request.timeoutMs || TIMEOUT_MS;
    const pending: Pending = {
      request,
      settle,
      answerBy: performance.now() + waitMs,
      timer: setTimeout(() => this.#expire(id, waitMs), waitMs + GRACE_MS),
      partition: this.#partitioner.of(request.key),
      connection: undefined,
      sendCount: 0,
      isLookedUpAgain: false,
    };
    this.#pending.set(id, pending);
    this.#admission.add(request);
    void this.#route(id, pending);
    return id;
  }

  cancel(id: number): void {
    this.#take(id);
    this.#answers.cancel(id);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // What connections report

  greeting(): Greeting {
    return clientGreeting(this.#clusterId);
  }

  onReady(): void {
    this.#routeWaiting();
  }

  onAnswer(connection: Connection, id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id);
    // What was sent elsewhere since is answered there.
    if (pending?.connection !== connection) return;
    if (outcome.kind !== "failed") {
      this.#onEpoch(pending.partition, outcome.receipt.epoch);
    } else if (outcome.code === "STALE_EPOCH" || outcome.code === "NOT_OWNER") {
      this.#notices.delete(pending.partition);
      if (pending.sendCount < SEND_COUNT_MAX) return void this.#route(id, pending);
    }
    this.#take(id);
    // Now: its bytes are those of the frame.
    try {
      pending.settle(outcome);
    } catch (error) {
      throwLater(error);
    }
  }

  /** Nobody asks for it here. */
  onLayout(): void {}

  onLost(connection: Connection, reason: string): void {
    for (const id of this.#pending.numbers()) {
      const pending = this.#pending.get(id);
      if (pending?.connection !== connection) continue;
      const isRead = onlyReads(pending.request.operation);
      if (isRead && pending.sendCount < SEND_COUNT_MAX) {
        void this.#route(id, pending);
      } else {
        const detail = `the connection to ${connection.node ?? "an owner"} was lost: ${reason}`;
        this.#finish(id, ofLoss(unanswered(isRead, detail)));
      }
    }
    this.#routeWaiting();
  }

  endTurn(): void {
    this.#answers.run();
    if (!this.#answers.isEmpty) this.plant.turn.wake();
  }

  #routeWaiting(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const id of waiting) void this.#route(id, this.#pending.get(id));
  }

  /** To the first owner that is connected; the others are dialled meanwhile. */
  async #route(id: number, pending: Pending | undefined): Promise<void> {
    if (pending === undefined) return;
    const { partition } = pending;
    pending.connection = undefined;
    const notice = (await this.#noticeOf(partition)) ?? this.#first;
    if (this.#pending.get(id) !== pending) return;
    let isDialling = false;
    for (const { address } of notice.owners) {
      const connection = this.#connectionTo(address);
      if (connection?.isReady === true) return this.#send(id, pending, connection);
      connection?.connect();
      isDialling ||= connection !== undefined && connection.retryAt === undefined;
    }
    if (isDialling) {
      this.#waiting.add(id);
    } else if (!pending.isLookedUpAgain) {
      pending.isLookedUpAgain = true;
      this.#notices.delete(partition);
      await this.#route(id, pending);
    } else {
      const detail = `no owner of partition ${partition} of ${this.#clusterId} can be reached`;
      this.#finish(id, unavailable(detail));
    }
  }

  #onEpoch(partition: number, epoch: number): void {
    const notice = this.#notices.get(partition);
    if (notice !== undefined && notice.epoch < epoch) this.#notices.delete(partition);
  }

  /** One look-up at a time for a partition, however many wait for it. */
  async #noticeOf(partition: number): Promise<OwnersNotice | undefined> {
    const kept = this.#notices.get(partition);
    if (kept !== undefined) return this.#keep(partition, kept);
    const open = this.#lookUps.get(partition);
    if (open !== undefined) return open;
    const lookUp = this.#overlay.ownersOf(this.#clusterId, partition);
    this.#lookUps.set(partition, lookUp);
    const notice = await lookUp;
    this.#lookUps.delete(partition);
    return notice && this.#keep(partition, notice);
  }

  #keep(partition: number, notice: OwnersNotice): OwnersNotice {
    this.#notices.delete(partition);
    this.#notices.set(partition, notice);
    if (this.#notices.size > NOTICES_MAX) {
      this.#notices.delete(this.#notices.keys().next().value!);
    }
    return notice;
  }

  /** Nothing for an address that nobody can dial. The one that was used last is the last. */
  #connectionTo(text: string): Connection | undefined {
    let connection = this.#connections.get(text);
    if (connection === undefined) {
      const address = parseAddress(text);
      if ("problem" in address || address.port === 0) return undefined;
      if (this.#connections.size >= CONNECTIONS_MAX) this.#endOldest();
      connection = new Connection(address, this);
    }
    this.#connections.delete(text);
    this.#connections.set(text, connection);
    return connection;
  }

  #endOldest(): void {
    const used = new Set(this.#pending.numbers().map((id) => this.#pending.get(id)!.connection));
    for (const [address, connection] of this.#connections) {
      if (used.has(connection)) continue;
      this.#connections.delete(address);
      return connection.end("not used for long");
    }
  }

  #send(id: number, pending: Pending, connection: Connection): void {
    const { request, answerBy } = pending;
    const leftMs = Math.max(1, Math.round(answerBy - performance.now()));
    const timeoutMs = request.timeoutMs === 0 ? 0 : leftMs;
    try {
      connection.send(ask(withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false })));
    } catch (error) {
      const detail = error instanceof Error ? error.message : String(error);
      return this.#finish(id, failed("INVALID_REQUEST", detail));
    }
    pending.connection = connection;
    pending.sendCount++;
  }

  #expire(id: number, waitedMs: number): void {
    this.#giveUp(id, `no answer within ${waitedMs} ms`);
  }

  /** What has not left, or only reads, has changed nothing. */
  #giveUp(id: number, reason: string): void {
    const { connection, request } = this.#pending.get(id)!;
    const isHarmless = onlyReads(request.operation) || connection === undefined;
    this.#finish(id, unanswered(isHarmless, reason));
  }

  #finish(id: number, outcome: DoorOutcome): void {
    const pending = this.#take(id);
    if (pending !== undefined) this.#settle(id, pending.settle, outcome);
  }

  #take(id: number): Pending | undefined {
    const pending = this.#pending.take(id);
    if (pending === undefined) return undefined;
    clearTimeout(pending.timer);
    this.#waiting.delete(id);
    this.#admission.remove(pending.request);
    if (this.#admission.isEmpty) this.#drain.finish();
    return pending;
  }

  #settle(id: number, settle: Settle, outcome: DoorOutcome): void {
    this.#answers.push(id, settle, outcome);
    this.plant.turn.wake();
  }

  async #close(): Promise<void> {
    if (!this.#admission.isEmpty) await this.#drain.wait(this.limits.drainMs);
    for (const id of this.#pending.numbers()) this.#giveUp(id, CLOSED);
    for (const connection of this.#connections.values()) connection.end(CLOSED);
  }
}
