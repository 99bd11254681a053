/**
 * A cluster client that holds no layout. It finds a key's owners through their announcements in an
 * overlay.
 *
 *     submit           ─▶ partition ─▶ announcement (cached or looked up) ─▶ first connected owner
 *     response         ─▶ settle; a newer epoch invalidates the cached announcement
 *     connection lost  ─▶ a read goes to another owner; a write has an unknown outcome
 *     no owner is up   ─▶ look up the announcement again, once
 *
 * Its memory is bounded regardless of cluster size: it keeps the overlay contacts and the most
 * recently used announcements and connections. A node reached through a stale announcement forwards
 * the request.
 */
import { unavailable } from "../core/retry/call-outcome.ts";
import type { OwnerAnnouncement } from "../core/kademlia/owner-announcement.ts";
import type { Outcome } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import type { Key } from "../core/model/ring/key.ts";
import { Partitioner } from "../core/model/ring/slot.ts";
import type { HandshakeMessage } from "../core/wire/handshake.ts";
import { clientHandshake } from "../core/wire/handshake.ts";
import { Connection, type ConnectionDelegate } from "../client/remote/connection.ts";
import type { RequestBackend, OutcomeCallback } from "../client/request/backend.ts";
import { DEFAULT_REMOTE_OPTIONS, type RemoteOptions } from "../client/remote/remote-options.ts";
import {
  CLIENT_CLOSED,
  type PendingRequest,
  RequestTable,
} from "../client/remote/request-table.ts";
import { parseAddress } from "../net/tcp/address.ts";
import type { SocketEnv } from "../net/tcp/frame-socket.ts";
import { Tick } from "../net/tcp/tick.ts";
import { WriterPool } from "../net/tcp/writer-pool.ts";
import type { OverlayHost } from "./overlay-host.ts";

interface RouteState {
  readonly partition: number;
  hasRetriedLookup: boolean;
}

/** The default request timeout, which covers a lookup and the node's own timeout. */
const TIMEOUT_MS = 10_000;
const CACHED_ANNOUNCEMENTS_MAX = 4_096;
const CONNECTIONS_MAX = 256;

export class RoutedClient implements RequestBackend, ConnectionDelegate {
  readonly socketEnv: SocketEnv = { tick: new Tick(), pool: new WriterPool() };
  readonly limits: RemoteOptions = { ...DEFAULT_REMOTE_OPTIONS, requestTimeoutMs: TIMEOUT_MS };
  readonly #clusterId: string;
  readonly #partitioner: Partitioner;
  /**
   * Used for partitions without an announcement. Any member forwards requests for keys it does not
   * own.
   */
  readonly #fallback: OwnerAnnouncement;
  readonly #overlay: OverlayHost;
  /** Announcements by partition, least recently used first. */
  readonly #announcements: Map<number, OwnerAnnouncement> = new Map();
  readonly #lookups: Map<number, Promise<OwnerAnnouncement | undefined>> = new Map();
  readonly #connections: Map<string, Connection> = new Map();
  readonly #requests: RequestTable<RouteState> = new RequestTable(this.limits, this.socketEnv.tick);
  #closing: Promise<void> | undefined = undefined;

  /** Resolves to undefined if the overlay has no announcement for the cluster. */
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
    this.socketEnv.tick.first = this.#requests;
  }

  /** Returns a key's owners from the cache, or an empty list. It never starts a lookup. */
  ownersOf(key: Key): readonly string[] {
    const announcement = this.#announcements.get(this.#partitioner.of(key));
    return announcement?.owners.map(({ node }) => node) ?? [];
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const rejection = this.#requests.rejection(request);
    if (rejection !== undefined) return this.#requests.reject(settle, rejection);
    const route = { partition: this.#partitioner.of(request.key), hasRetriedLookup: false };
    const pending = this.#requests.add(request, settle, route, performance.now());
    void this.#route(pending);
    return pending.id;
  }

  cancel(id: number): void {
    this.#requests.cancel(id);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // ConnectionDelegate

  localHandshake(): HandshakeMessage {
    return clientHandshake(this.#clusterId);
  }

  onReady(): void {
    this.#routeWaiting();
  }

  onResponse(connection: Connection, id: number, outcome: Outcome): void {
    const pending = this.#requests.get(id);
    // Ignore the response if the request was resent on another connection.
    if (pending?.connection !== connection) return;
    if (outcome.kind !== "failed") {
      this.#onEpoch(pending.route.partition, outcome.receipt.epoch);
    } else if (outcome.code === "STALE_EPOCH" || outcome.code === "NOT_OWNER") {
      this.#announcements.delete(pending.route.partition);
      if (pending.canResend) return void this.#route(pending);
    }
    this.#requests.complete(pending, outcome);
  }

  /** This client never requests the layout. */
  onLayout(): void {}

  onLost(connection: Connection, reason: string): void {
    for (const pending of this.#requests.onLost(connection, reason)) void this.#route(pending);
    this.#routeWaiting();
  }

  #routeWaiting(): void {
    for (const pending of this.#requests.takeWaiting()) void this.#route(pending);
  }

  /** Sends the request to the first connected owner, and dials the owners listed before it. */
  async #route(pending: PendingRequest<RouteState>): Promise<void> {
    const { partition } = pending.route;
    pending.connection = undefined;
    const announcement = (await this.#announcementOf(partition)) ?? this.#fallback;
    if (this.#requests.get(pending.id) !== pending) return;
    let isDialing = false;
    for (const { address } of announcement.owners) {
      const connection = this.#connectionTo(address);
      if (connection?.isReady === true) return this.#send(pending, connection);
      connection?.connect();
      isDialing ||= connection !== undefined && connection.retryAt === undefined;
    }
    if (isDialing) {
      this.#requests.wait(pending);
    } else if (!pending.route.hasRetriedLookup) {
      pending.route.hasRetriedLookup = true;
      this.#announcements.delete(partition);
      await this.#route(pending);
    } else {
      const detail = `no owner of partition ${partition} in ${this.#clusterId} is reachable`;
      this.#requests.fail(pending, unavailable(detail));
    }
  }

  #onEpoch(partition: number, epoch: number): void {
    const announcement = this.#announcements.get(partition);
    if (announcement !== undefined && announcement.epoch < epoch) {
      this.#announcements.delete(partition);
    }
  }

  /** Concurrent requests for the same partition share one lookup. */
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

  /**
   * Returns the connection and marks it most recently used. Returns undefined for an invalid
   * address.
   */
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
    const used = new Set(this.#requests.values().map(({ connection }) => connection));
    for (const [address, connection] of this.#connections) {
      if (used.has(connection)) continue;
      this.#connections.delete(address);
      return connection.end("closed to stay within the connection limit");
    }
  }

  #send(pending: PendingRequest<RouteState>, connection: Connection): void {
    const remainingMs = Math.max(1, Math.round(pending.respondBy - performance.now()));
    this.#requests.send(pending, connection, pending.request.timeoutMs === 0 ? 0 : remainingMs);
  }

  async #close(): Promise<void> {
    await this.#requests.close();
    for (const connection of this.#connections.values()) connection.end(CLIENT_CLOSED);
  }
}
