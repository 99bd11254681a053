/**
 * A cluster client that holds no layout. It sends a request to the closest nodes that a Kademlia
 * lookup of the key's partition finds.
 *
 *     submit           ─▶ partition ─▶ closest nodes (cached or looked up) ─▶ first connected one
 *     response         ─▶ settle; a new epoch of the partition removes it from the cache
 *     connection lost  ─▶ resend; a write without a call ID has an unknown outcome
 *     silence          ─▶ the same, once the `SilenceDetector` notices it
 *     slow lookup      ─▶ any connected node
 *     none is up       ─▶ look up the partition again, once
 *
 * A node that does not own the key forwards the request, so a wrong lookup costs only one hop.
 */
import { unavailable } from "../core/retry/call-outcome.ts";
import type { LookupResult } from "../core/kademlia/lookup.ts";
import type { Contact } from "../core/kademlia/messages.ts";
import { overlayIdOfPartition } from "../core/kademlia/overlay-id.ts";
import { batchKeysOf } from "../core/protocol/atomic-batch.ts";
import type { Outcome } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import { Catalogue } from "../core/model/buckets/catalogue.ts";
import type { Key } from "../core/model/keys/key.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import { isOneScope } from "../core/model/ring/scope.ts";
import { Partitioner } from "../core/model/ring/slot.ts";
import type { HandshakeMessage } from "../core/wire/handshake.ts";
import { clientHandshake } from "../core/wire/handshake.ts";
import { Connection, type ConnectionDelegate } from "../client/remote/connection.ts";
import type { RequestBackend, OutcomeCallback } from "../client/request/backend.ts";
import type { RemoteOptions } from "../client/remote/remote-options.ts";
import {
  CLIENT_CLOSED,
  type PendingRequest,
  RequestTable,
} from "../client/remote/request-table.ts";
import { SilenceDetector } from "../client/remote/silence-detector.ts";
import { withTimeout } from "../client/remote/with-timeout.ts";
import { parseAddress } from "../net/tcp/address.ts";
import type { SocketEnv } from "../net/tcp/frame-socket.ts";
import type { OverlayHost } from "../server/transport/overlay-host.ts";

interface RouteState {
  readonly partition: number;
  /** The result of the lookup, or an empty list while it runs. */
  closest: readonly Contact[];
  hasRetriedLookup: boolean;
}

interface Route {
  readonly closest: readonly Contact[];
  /** The epoch of the partition in the first response on this route. */
  epoch?: number;
}

/** The number of nodes that a lookup must find. */
export const CLOSEST_NODES = 3;
const CONNECTIONS_MAX = 256;
/** A lookup that queries a silent node takes seconds, so a request waits only this long for it. */
const LOOKUP_WAIT_MS = 200;

export class RoutedClient implements RequestBackend, ConnectionDelegate {
  readonly socketEnv: SocketEnv;
  readonly limits: RemoteOptions;
  readonly partitioner: Partitioner;
  /** The Dynamo buckets that the store has used, whose writes must not have call IDs. */
  catalogue: Catalogue = Catalogue.EMPTY;
  catalogueEpoch = 0;
  placements: RequestBackend["placements"] = undefined;
  readonly #overlay: OverlayHost;
  readonly #routes: Map<number, Route> = new Map();
  readonly #lookups: Map<number, Promise<LookupResult>> = new Map();
  readonly #connections: Map<string, Connection> = new Map();
  readonly #requests: RequestTable<RouteState>;
  readonly #silence: SilenceDetector<RouteState>;
  #closing: Promise<void> | undefined = undefined;

  /** A node must have responded to the overlay already. The client closes the overlay. */
  constructor(overlay: OverlayHost, socketEnv: SocketEnv, limits: RemoteOptions) {
    this.socketEnv = socketEnv;
    this.limits = limits;
    this.partitioner = new Partitioner(overlay.partitions);
    this.#overlay = overlay;
    this.#requests = new RequestTable(limits, socketEnv.tick);
    this.#requests.setToken(socketEnv.auth?.token);
    this.#silence = new SilenceDetector(this.#requests, {
      // This is a copy, because using a connection reorders the map.
      connections: () => [...this.#connections.values()],
      pickInsteadOf: (silent, { route }) =>
        this.#pick(route.closest, silent) ?? this.#anyResponsive(silent),
      send: (pending, connection, now) => this.#send(pending, connection, now),
    });
    socketEnv.tick.first = this.#requests;
  }

  /** Returns the closest nodes of a key from the cache, or an empty list. It starts no lookup. */
  ownersOf(key: Key): readonly string[] {
    return this.#routes.get(this.partitioner.of(key))?.closest.map(({ node }) => node) ?? [];
  }

  /** Concurrent calls for the same partition share one lookup. */
  findRoute(partition: number): Promise<LookupResult> {
    let lookup = this.#lookups.get(partition);
    if (lookup !== undefined) return lookup;
    const target = overlayIdOfPartition(partition, this.partitioner.count);
    lookup = this.#overlay.lookup({ kind: "find-node", target }, CLOSEST_NODES).then((result) => {
      this.#lookups.delete(partition);
      if (result.closest.length > 0) this.#routes.set(partition, { closest: result.closest });
      return result;
    });
    this.#lookups.set(partition, lookup);
    return lookup;
  }

  get callLimits(): RemoteOptions {
    return this.limits;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const rejection = this.#requests.rejection(request);
    if (rejection !== undefined) return this.#requests.reject(settle, rejection);
    const route = {
      partition: this.partitioner.of(request.key),
      closest: [],
      hasRetriedLookup: false,
    };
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
    return clientHandshake(this.limits.clusterId);
  }

  onReady(): void {
    this.#routeWaiting();
  }

  onResponse(connection: Connection, id: number, outcome: Outcome): void {
    const now = performance.now();
    const pending = this.#requests.onResponse(connection, id, outcome, now);
    if (pending === undefined) return;
    if (outcome.kind !== "failed") {
      this.#silence.onSuccess(now - pending.firstSentAt);
      this.#onEpoch(pending.route.partition, outcome.receipt.epoch);
    } else if (outcome.code === "UNAVAILABLE" && !outcome.isSettled) {
      connection.onLeaving();
      return void this.#route(pending);
    } else if (outcome.code === "NOT_OWNER") {
      this.#routes.delete(pending.route.partition);
      if (pending.hasSendsLeft) return void this.#route(pending);
    }
    this.#requests.complete(pending, outcome);
  }

  /** A transaction needs to know its scopes, to choose its home and to claim its turns. */
  onLayout({ epoch, partitioner }: Layout, isProvisional: boolean): void {
    if (isProvisional || epoch <= (this.placements?.epoch ?? 0)) return;
    this.placements = { epoch, partitioner };
  }

  onLost(connection: Connection, reason: string): void {
    for (const pending of this.#requests.onLost(connection, reason)) void this.#route(pending);
    this.#routeWaiting();
  }

  #routeWaiting(): void {
    for (const pending of this.#requests.takeWaiting()) void this.#route(pending);
  }

  async #route(pending: PendingRequest<RouteState>): Promise<void> {
    const { partition } = pending.route;
    pending.connection = undefined;
    let found: Route | undefined = this.#routes.get(partition);
    if (found === undefined) {
      const lookup = this.findRoute(partition);
      found = await withTimeout<Route>(LOOKUP_WAIT_MS, (settle) => {
        void lookup.then((result) => {
          pending.route.closest = result.closest;
          settle(result);
        });
        return () => {};
      });
      if (this.#anyResponsive() === undefined) found = await lookup;
    }
    if (this.#requests.get(pending.sentId) !== pending) return;
    const closest = (pending.route.closest = found?.closest ?? []);
    const connection = found === undefined ? this.#anyResponsive() : this.#pick(closest);
    if (connection !== undefined) return this.#send(pending, connection, performance.now());
    const isDialing = closest.some(({ address }) => {
      const each = this.#connections.get(address);
      return each !== undefined && each.retryAt === undefined;
    });
    if (isDialing) {
      this.#requests.wait(pending);
    } else if (!pending.route.hasRetriedLookup) {
      pending.route.hasRetriedLookup = true;
      this.#routes.delete(partition);
      await this.#route(pending);
    } else {
      const detail = `the lookup of partition ${partition} found no reachable node`;
      this.#requests.fail(pending, unavailable(detail));
    }
  }

  /** Returns the closest connected node, and dials the closer ones. Silent nodes come last. */
  #pick(closest: readonly Contact[], excluded?: Connection): Connection | undefined {
    let silent: Connection | undefined = undefined;
    for (const { address } of closest) {
      const connection = this.#connectionTo(address);
      if (connection === undefined || connection === excluded) continue;
      if (!connection.isServing) connection.connect();
      else if (connection.avoidedSince === undefined) return connection;
      // The nodes that fell silent later may only be waiting for the first.
      else if (connection.avoidedSince > (silent?.avoidedSince ?? 0)) silent = connection;
    }
    return silent && (this.#anyResponsive(excluded) ?? silent);
  }

  #anyResponsive(excluded?: Connection): Connection | undefined {
    return [...this.#connections.values()].findLast(
      (each) => each !== excluded && each.isServing && each.avoidedSince === undefined,
    );
  }

  #onEpoch(partition: number, epoch: number): void {
    const route = this.#routes.get(partition);
    if (route !== undefined && (route.epoch ??= epoch) < epoch) this.#routes.delete(partition);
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

  #send(pending: PendingRequest<RouteState>, connection: Connection, now: number): void {
    const { operation, body } = pending.request;
    // Only a client with such batches fetches the groups. The nodes send their changes unasked.
    const isUnknown = operation === "batch" && this.placements === undefined;
    if (isUnknown && !isOneScope(this.partitioner, batchKeysOf(body))) connection.requestLayout();
    if (this.#requests.send(pending, connection, now)) this.#silence.onSent(now);
  }

  async #close(): Promise<void> {
    await this.#requests.close();
    this.#silence.stop();
    this.#overlay.close();
    for (const connection of this.#connections.values()) connection.end(CLIENT_CLOSED);
  }
}
