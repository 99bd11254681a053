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
import { IdTable } from "../core/base/id-table.ts";
import type { CallOutcome } from "../core/retry/call-outcome.ts";
import { asConnectionLoss, lostResponse, unavailable } from "../core/retry/call-outcome.ts";
import type { OwnerAnnouncement } from "../core/kademlia/owner-announcement.ts";
import { forwardRequest } from "../core/protocol/messages.ts";
import type { Outcome } from "../core/protocol/outcomes.ts";
import { failed } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import { isReadOnly, withEnvelope } from "../core/protocol/requests.ts";
import type { Key } from "../core/model/ring/key.ts";
import { Partitioner } from "../core/model/ring/slot.ts";
import type { HandshakeMessage } from "../core/wire/handshake.ts";
import { clientHandshake } from "../core/wire/handshake.ts";
import { ClientAdmission } from "../client/remote/admission.ts";
import { Connection, type ConnectionDelegate } from "../client/remote/connection.ts";
import type { RequestBackend, OutcomeCallback } from "../client/request/backend.ts";
import { DEFAULT_REMOTE_OPTIONS } from "../client/remote/remote-options.ts";
import { parseAddress } from "../net/tcp/address.ts";
import { CallbackQueue } from "../net/tcp/callback-queue.ts";
import { Drain } from "../net/tcp/drain.ts";
import type { SocketEnv } from "../net/tcp/frame-socket.ts";
import { throwLater } from "../net/tcp/throw-later.ts";
import { Tick, type TickTask } from "../net/tcp/tick.ts";
import { WriterPool } from "../net/tcp/writer-pool.ts";
import type { OverlayHost } from "./overlay-host.ts";

/** One request, and where it is. */
interface PendingRequest {
  readonly request: ClientRequest;
  readonly settle: OutcomeCallback;
  readonly deadlineAt: number;
  readonly timer: NodeJS.Timeout;
  readonly partition: number;
  /** Where it has left for. */
  connection: Connection | undefined;
  sendCount: number;
  hasRetriedLookup: boolean;
}

/** For a request that does not say: a look-up, and then what a node allows it. */
const TIMEOUT_MS = 10_000;
/** The node answers in time by itself, and says more. */
const GRACE_MS = 100;
const CACHED_ANNOUNCEMENTS_MAX = 4_096;
const CONNECTIONS_MAX = 256;
/** A read whose owner is lost goes elsewhere so often, and no request is refused more often. */
const SEND_COUNT_MAX = 3;
const CLOSED = "the client is closed";

export class RoutedClient implements RequestBackend, ConnectionDelegate, TickTask {
  readonly socketEnv: SocketEnv = { tick: new Tick(), pool: new WriterPool() };
  readonly limits: typeof DEFAULT_REMOTE_OPTIONS = DEFAULT_REMOTE_OPTIONS;
  readonly #clusterId: string;
  readonly #partitioner: Partitioner;
  /** Any member hands on what it does not own: for partitions of which nobody says anything. */
  readonly #fallback: OwnerAnnouncement;
  readonly #overlay: OverlayHost;
  /** The one that was used last is the last. */
  readonly #announcements: Map<number, OwnerAnnouncement> = new Map();
  readonly #lookups: Map<number, Promise<OwnerAnnouncement | undefined>> = new Map();
  readonly #connections: Map<string, Connection> = new Map();
  readonly #pending: IdTable<PendingRequest> = new IdTable(0, 2 ** 30);
  /** Those that no owner can take yet, since it is still being dialled. */
  readonly #waiting: Set<number> = new Set();
  readonly #admission: ClientAdmission = new ClientAdmission(this.limits);
  readonly #callbacks: CallbackQueue<CallOutcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  #closing: Promise<void> | undefined = undefined;

  /** Undefined when none of its members has said anything. */
  static async find(overlay: OverlayHost, clusterId: string): Promise<RoutedClient | undefined> {
    const announcement = await overlay.ownersOf(clusterId, 0);
    return announcement && new RoutedClient(overlay, clusterId, announcement);
  }

  private constructor(overlay: OverlayHost, clusterId: string, fallback: OwnerAnnouncement) {
    this.#overlay = overlay;
    this.#clusterId = clusterId;
    this.#partitioner = new Partitioner(fallback.partitions);
    this.#fallback = fallback;
    this.#announcements.set(0, fallback);
    this.socketEnv.tick.first = this;
  }

  /** As far as it was looked up already. */
  ownersOf(key: Key): readonly string[] {
    const announcement = this.#announcements.get(this.#partitioner.of(key));
    return announcement?.owners.map(({ node }) => node) ?? [];
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const id = this.#pending.nextId();
    const rejection =
      this.#closing === undefined ? this.#admission.rejection(request) : unavailable(CLOSED);
    if (rejection !== undefined) {
      this.#settle(id, settle, rejection);
      return id;
    }
    const waitMs = request.timeoutMs || TIMEOUT_MS;
    const pending: PendingRequest = {
      request,
      settle,
      deadlineAt: performance.now() + waitMs,
      timer: setTimeout(() => this.#expire(id, waitMs), waitMs + GRACE_MS),
      partition: this.#partitioner.of(request.key),
      connection: undefined,
      sendCount: 0,
      hasRetriedLookup: false,
    };
    this.#pending.set(id, pending);
    this.#admission.add(request);
    void this.#route(id, pending);
    return id;
  }

  cancel(id: number): void {
    this.#removePending(id);
    this.#callbacks.cancel(id);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // What connections report

  localHandshake(): HandshakeMessage {
    return clientHandshake(this.#clusterId);
  }

  onReady(): void {
    this.#routeWaiting();
  }

  onResponse(connection: Connection, id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id);
    // What was sent elsewhere since is answered there.
    if (pending?.connection !== connection) return;
    if (outcome.kind !== "failed") {
      this.#onEpoch(pending.partition, outcome.receipt.epoch);
    } else if (outcome.code === "STALE_EPOCH" || outcome.code === "NOT_OWNER") {
      this.#announcements.delete(pending.partition);
      if (pending.sendCount < SEND_COUNT_MAX) return void this.#route(id, pending);
    }
    this.#removePending(id);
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
    for (const id of this.#pending.ids()) {
      const pending = this.#pending.get(id);
      if (pending?.connection !== connection) continue;
      const isRead = isReadOnly(pending.request.operation);
      if (isRead && pending.sendCount < SEND_COUNT_MAX) {
        void this.#route(id, pending);
      } else {
        const detail = `the connection to ${connection.node ?? "an owner"} was lost: ${reason}`;
        this.#finish(id, asConnectionLoss(lostResponse(isRead, detail)));
      }
    }
    this.#routeWaiting();
  }

  onTickEnd(): void {
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.socketEnv.tick.schedule();
  }

  #routeWaiting(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const id of waiting) void this.#route(id, this.#pending.get(id));
  }

  /** To the first owner that is connected; the others are dialled meanwhile. */
  async #route(id: number, pending: PendingRequest | undefined): Promise<void> {
    if (pending === undefined) return;
    const { partition } = pending;
    pending.connection = undefined;
    const announcement = (await this.#announcementOf(partition)) ?? this.#fallback;
    if (this.#pending.get(id) !== pending) return;
    let isDialing = false;
    for (const { address } of announcement.owners) {
      const connection = this.#connectionTo(address);
      if (connection?.isReady === true) return this.#send(id, pending, connection);
      connection?.connect();
      isDialing ||= connection !== undefined && connection.retryAt === undefined;
    }
    if (isDialing) {
      this.#waiting.add(id);
    } else if (!pending.hasRetriedLookup) {
      pending.hasRetriedLookup = true;
      this.#announcements.delete(partition);
      await this.#route(id, pending);
    } else {
      const detail = `no owner of partition ${partition} of ${this.#clusterId} can be reached`;
      this.#finish(id, unavailable(detail));
    }
  }

  #onEpoch(partition: number, epoch: number): void {
    const announcement = this.#announcements.get(partition);
    if (announcement !== undefined && announcement.epoch < epoch) {
      this.#announcements.delete(partition);
    }
  }

  /** One look-up at a time for a partition, however many wait for it. */
  async #announcementOf(partition: number): Promise<OwnerAnnouncement | undefined> {
    const cached = this.#announcements.get(partition);
    if (cached !== undefined) return this.#cache(partition, cached);
    const inFlight = this.#lookups.get(partition);
    if (inFlight !== undefined) return inFlight;
    const lookup = this.#overlay.ownersOf(this.#clusterId, partition);
    this.#lookups.set(partition, lookup);
    const announcement = await lookup;
    this.#lookups.delete(partition);
    return announcement && this.#cache(partition, announcement);
  }

  #cache(partition: number, announcement: OwnerAnnouncement): OwnerAnnouncement {
    this.#announcements.delete(partition);
    this.#announcements.set(partition, announcement);
    if (this.#announcements.size > CACHED_ANNOUNCEMENTS_MAX) {
      this.#announcements.delete(this.#announcements.keys().next().value!);
    }
    return announcement;
  }

  /** Nothing for an address that nobody can dial. The one that was used last is the last. */
  #connectionTo(text: string): Connection | undefined {
    let connection = this.#connections.get(text);
    if (connection === undefined) {
      const address = parseAddress(text);
      if ("problem" in address || address.port === 0) return undefined;
      if (this.#connections.size >= CONNECTIONS_MAX) this.#closeOldest();
      connection = new Connection(address, this);
    }
    this.#connections.delete(text);
    this.#connections.set(text, connection);
    return connection;
  }

  #closeOldest(): void {
    const used = new Set(this.#pending.ids().map((id) => this.#pending.get(id)!.connection));
    for (const [address, connection] of this.#connections) {
      if (used.has(connection)) continue;
      this.#connections.delete(address);
      return connection.end("not used for long");
    }
  }

  #send(id: number, pending: PendingRequest, connection: Connection): void {
    const { request, deadlineAt } = pending;
    const remainingMs = Math.max(1, Math.round(deadlineAt - performance.now()));
    const timeoutMs = request.timeoutMs === 0 ? 0 : remainingMs;
    try {
      connection.send(
        forwardRequest(withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false })),
      );
    } catch (error) {
      const detail = error instanceof Error ? error.message : String(error);
      return this.#finish(id, failed("INVALID_REQUEST", detail));
    }
    pending.connection = connection;
    pending.sendCount++;
  }

  #expire(id: number, waitedMs: number): void {
    this.#abort(id, `no answer within ${waitedMs} ms`);
  }

  /** What has not left, or only reads, has changed nothing. */
  #abort(id: number, reason: string): void {
    const { connection, request } = this.#pending.get(id)!;
    const hasNoEffect = isReadOnly(request.operation) || connection === undefined;
    this.#finish(id, lostResponse(hasNoEffect, reason));
  }

  #finish(id: number, outcome: CallOutcome): void {
    const pending = this.#removePending(id);
    if (pending !== undefined) this.#settle(id, pending.settle, outcome);
  }

  #removePending(id: number): PendingRequest | undefined {
    const pending = this.#pending.take(id);
    if (pending === undefined) return undefined;
    clearTimeout(pending.timer);
    this.#waiting.delete(id);
    this.#admission.remove(pending.request);
    if (this.#admission.isEmpty) this.#drain.finish();
    return pending;
  }

  #settle(id: number, settle: OutcomeCallback, outcome: CallOutcome): void {
    this.#callbacks.push(id, settle, outcome);
    this.socketEnv.tick.schedule();
  }

  async #close(): Promise<void> {
    if (!this.#admission.isEmpty) await this.#drain.wait(this.limits.drainMs);
    for (const id of this.#pending.ids()) this.#abort(id, CLOSED);
    for (const connection of this.#connections.values()) connection.end(CLOSED);
  }
}
