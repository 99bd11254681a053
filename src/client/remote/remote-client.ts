/**
 * The `Backend` for a remote cluster. It caches the layout and sends each request directly to a
 * replica of the key.
 *
 *     submit     ─▶ the first connected replica; else any node; else wait for a connection
 *     response   ─▶ settle; if the layout was stale, fetch the new one and resend
 *     disconnect ─▶ resend; other writes fail with OUTCOME_UNKNOWN, unless the node shut
 *                   down gracefully and so responded to every write that it had started
 *     refusal    ─▶ if the token function has another token, reconnect and resend
 *     silence    ─▶ resend to another node; other writes fail with OUTCOME_UNKNOWN a little later
 *
 * Connections are dialed on demand. Until one is ready, requests use any connected node, which
 * forwards them. Only reads, writes with a call ID and requests that had no effect are resent.
 *
 * `status`, `copy` and `admin` address one node, directly or through a relay, and return a failure
 * if it is unavailable. They reject with FORBIDDEN if the token lacks a grant, because neither a
 * retry nor another node would help. A node that is silent counts as unavailable, unless the caller
 * passes a `timeoutMs` because it cannot do without that node.
 */
import type { LookupFunction } from "node:net";
import { assert } from "../../core/base/assert.ts";
import { type DeadlineTarget, Deadline } from "../../core/base/deadlines.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import { type Outcome, failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { RUN_BYTES_MAX } from "../../core/protocol/run.ts";
import { type CallFailure, unavailable } from "../../core/retry/call-outcome.ts";
import { DEADLINE_MS_DEFAULT } from "../../core/retry/retries.ts";
import { isOverload, Throttle } from "../../core/retry/throttle.ts";
import type { AdminFrame } from "../../core/wire/admin.ts";
import { type ForbiddenResponse, UNAUTHENTICATED } from "../../core/wire/auth-codec.ts";
import type { BulkResponse, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import { type HandshakeMessage, clientHandshake } from "../../core/wire/handshake.ts";
import type { AdminMethod, AdminParams, AdminResult } from "../../net/admin-methods.ts";
import { formatAddress, type Address, LOCAL_ADDRESS, parseAddress } from "../../net/tcp/address.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { TransportSecurity } from "../../net/tcp/security.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import type { OutcomeCallback, Backend } from "../request/backend.ts";
import { sleep } from "../request/clock.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { CallResponse } from "./call-table.ts";
import { readToken } from "./client-token.ts";
import { ConnectError, formatAttempt } from "./connect-error.ts";
import { ConnectionPool, type PoolDelegate } from "./connection-pool.ts";
import type { Connection } from "./connection.ts";
import { LayoutCache } from "./layout-cache.ts";
import type { OpenSocket } from "./local-connection.ts";
import { RelayedConnection } from "./relayed-connection.ts";
import { type RemoteOptions, DEFAULT_REMOTE_OPTIONS } from "./remote-options.ts";
import {
  CLIENT_CLOSED,
  type PendingRequest,
  RequestTable,
  TOKEN_REPLACED,
} from "./request-table.ts";
import { SilenceDetector } from "./silence-detector.ts";
import { withTimeout } from "./with-timeout.ts";

/** Roughly the time that a saturated connection needs to send some requests. */
const OVERLOADED_RETRY_MS = 50;
/** Limits address lookups, because a down node fails repeatedly but rarely changes its address. */
const ADDRESS_REFRESH_INTERVAL_MS = 1_000;
const CLOCK_TOLERANCE_MS = 50;
/** A connection with a replaced token is checked for unanswered requests at this interval. */
const DRAIN_CHECK_MS = 10;

/** The credentials and the resolver with which a node connects to other members as a client. */
export interface NodeDialEnv extends Pick<SocketEnv, "security" | "auth"> {
  readonly lookup?: LookupFunction | undefined;
}
/**
 * How long a client waits for the current layout if its seeds are still starting. It then connects
 * anyway, so that it can read their status. They refuse its requests until they know the layout.
 */
const PROVISIONAL_WAIT_MS = 1_000;

export class RemoteClient implements Backend, PoolDelegate, DeadlineTarget {
  readonly socketEnv: SocketEnv;
  readonly limits: RemoteOptions;
  readonly lookup: LookupFunction | undefined;
  readonly openSocket: OpenSocket | undefined;
  readonly #requests: RequestTable;
  readonly #throttle: Throttle = new Throttle();
  readonly #cache: LayoutCache = new LayoutCache();
  readonly #pool: ConnectionPool;
  readonly #reconnectTimer: Deadline = new Deadline(this);
  readonly #silence: SilenceDetector;
  #onStart: ((problem: ConnectError | undefined) => void) | undefined = undefined;
  #provisionalTimer: NodeJS.Timeout | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #renewingToken: Promise<boolean> | undefined = undefined;
  #clockOffsetMs = 0;
  #addressesRequestedAt = Number.NEGATIVE_INFINITY;

  /**
   * Resolves when a seed has returned the layout. Rejects with a ConnectError if none does. A node
   * passes its own credentials in `node`.
   */
  static async connect(
    addresses: readonly string[],
    options: Partial<RemoteOptions> = {},
    node?: NodeDialEnv,
  ): Promise<RemoteClient> {
    const seeds = addresses.map(parseSeed);
    const socketEnv = await clientSocketEnv(options, node);
    const client = new RemoteClient(seeds, { ...DEFAULT_REMOTE_OPTIONS, ...options }, socketEnv, {
      lookup: node?.lookup,
    });
    await client.#start();
    if (options.region !== undefined) await client.#enterRegion(options.region);
    return client;
  }

  /** Like `connect`, for an embedded node behind a local socket. */
  static async connectLocally(
    open: OpenSocket,
    options: Partial<RemoteOptions>,
  ): Promise<RemoteClient> {
    const openSocket: OpenSocket = () =>
      open().catch((error: Error) => {
        for (const pending of client.#requests.takeWaiting()) {
          client.#requests.fail(pending, { ...unavailable(error.message), isFinal: true });
        }
        throw error;
      });
    const limits = { ...DEFAULT_REMOTE_OPTIONS, ...options };
    const socketEnv = await clientSocketEnv(options);
    const client = new RemoteClient([LOCAL_ADDRESS], limits, socketEnv, { openSocket });
    await client.#start();
    return client;
  }

  /** The client has no layout yet, so use `connect`. The simulator passes one to `onLayout`. */
  constructor(
    seeds: readonly Address[],
    options: RemoteOptions,
    socketEnv: SocketEnv,
    { lookup, openSocket }: Pick<PoolDelegate, "lookup" | "openSocket"> = {},
  ) {
    this.openSocket = openSocket;
    this.lookup = lookup;
    this.limits = options;
    this.socketEnv = socketEnv;
    this.#requests = new RequestTable(options, socketEnv.tick);
    this.#requests.setToken(socketEnv.auth?.token);
    this.socketEnv.tick.first = this.#requests;
    this.#pool = new ConnectionPool(seeds, this.#cache, this);
    this.#silence = new SilenceDetector(this.#requests, {
      connections: () => this.#pool.values(),
      pickInsteadOf: (silent, { request }, now) => this.#pool.pickInsteadOf(silent, request, now),
      send: (pending, connection, now) => this.#send(pending, connection, now),
    });
  }

  layout(): Layout {
    const { layout } = this.#cache;
    assert(layout !== undefined, "a connected client must have a layout");
    return layout;
  }

  /** A node responds in order, so the layout has arrived when the result of the method does. */
  async refreshLayout(): Promise<void> {
    await this.#call<AdminFrame>(undefined, undefined, (to, settle) => {
      to.requestLayout();
      return to.requestAdmin({ method: "layout.await", json: '{"epoch":0}' }, settle);
    }).catch(() => undefined);
  }

  async mayRead(prefix: string): Promise<boolean> {
    if (this.limits.token === undefined) return true;
    const result = await this.admin(undefined, "access.read", { prefix });
    return "isAllowed" in result && result.isAllowed;
  }

  wallMs(): number {
    return Date.now() + this.#clockOffsetMs;
  }

  get isIdle(): boolean {
    return this.#requests.isEmpty;
  }

  get isConnected(): boolean {
    return this.#pool.anyReady() !== undefined;
  }

  /** The response to a run can be twice as large as its request may be. */
  get takesRuns(): boolean {
    return this.limits.frameBytesMax >= 4 * RUN_BYTES_MAX;
  }

  get callLimits(): RemoteOptions {
    return this.limits;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const now = performance.now();
    // A sole request is never dropped, so that a waiting call notices the end of an overload.
    const draw = this.#requests.isEmpty ? drawHighest : Math.random;
    const rejection = this.#requests.rejection(request) ?? this.#throttle.rejection(now, draw);
    if (rejection !== undefined) return this.#requests.reject(settle, rejection);
    const pending = this.#requests.add(request, settle, undefined, now);
    this.#dispatch(pending, undefined, now);
    return pending.id;
  }

  cancel(id: number): void {
    this.#requests.cancel(id);
  }

  /** Returns the status of a node, or of any connected node if `node` is undefined. */
  async status(
    node?: NodeId,
    timeoutMs: number = this.limits.connectTimeoutMs,
  ): Promise<NodeStatus | CallFailure> {
    const reply = await this.#call<string>(node, timeoutMs, (to, settle) => {
      const { receivedBytes } = to;
      to.requestStatus(settle);
      // A live node responds at once, so after a timeout the next call must dial again or relay.
      return () => to.suspect(receivedBytes);
    });
    return "response" in reply ? (JSON.parse(reply.response) as NodeStatus) : reply;
  }

  get region(): string {
    return this.#pool.region;
  }

  /** Sends a bulk request to one node. Scans, feeds, backups and restores use it. */
  async copy(
    node: NodeId,
    request: BulkRequestBody,
    timeoutMs?: number,
  ): Promise<BulkResponse | CallFailure> {
    const reply = await this.#call<BulkResponse>(node, timeoutMs, (to, settle) =>
      to.requestCopy(request, settle),
    );
    if (!("response" in reply)) return reply;
    const { connection, response } = reply;
    const isBehind = "epoch" in response && this.#cache.isBehind(response.epoch);
    if (
      isBehind ||
      (response.kind === "merge-response" && response.results.includes("stale-epoch"))
    ) {
      connection.requestLayout();
    }
    return response;
  }

  /** Calls an admin method on a node, or on any connected node if `node` is undefined. */
  async admin<Method extends AdminMethod>(
    node: NodeId | undefined,
    method: Method,
    params: AdminParams<Method>,
    timeoutMs?: number,
  ): Promise<AdminResult<Method> | CallFailure> {
    const reply = await this.#call<AdminFrame>(node, timeoutMs, (to, settle) =>
      to.requestAdmin({ method, json: JSON.stringify(params) }, settle),
    );
    if (!("response" in reply)) return reply;
    const { connection, response } = reply;
    // Most applications call no admin method, so the schemas and their library load on first use.
    const { parseAdminResult } = await import("../../net/admin-methods.ts");
    const result = parseAdminResult(method, response);
    if (result === undefined) {
      const problem = `invalid response to ${method}; check that the node runs the same version`;
      return unavailable(`${formatAddress(connection.address)}: ${problem}`);
    }
    if ("epoch" in result && this.#cache.isBehind(result.epoch)) connection.requestLayout();
    return result;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // Connection callbacks

  localHandshake(): HandshakeMessage {
    const { layout } = this.#cache;
    // Once the cluster ID is known, an address that now belongs to another cluster is rejected.
    const localHandshake = clientHandshake(layout?.clusterId ?? this.limits.clusterId);
    if (layout === undefined) return localHandshake;
    return {
      ...localHandshake,
      layoutEpoch: layout.epoch,
      layoutFingerprint: layout.fingerprint(),
    };
  }

  onReady(connection: Connection, peerHello: HandshakeMessage): void {
    if (this.#closing !== undefined && this.#requests.isEmpty) return connection.end(CLIENT_CLOSED);
    this.#correctClock(peerHello, performance.now() - connection.dialedAt);
    const isStarting = this.#onStart !== undefined;
    if (isStarting || this.#cache.isBehind(peerHello.layoutEpoch)) connection.requestLayout();
    // The waiting calls are sent only now, so that the layout arrives before their responses.
    this.#pool.onReady(connection, peerHello);
    this.#dispatchWaiting();
  }

  onResponse(connection: Connection, id: number, outcome: Outcome): void {
    if (outcome.kind !== "failed") {
      if (outcome.receipt.needed > 1) connection.onQuorumResult(true);
    } else if (outcome.code === "QUORUM_NOT_MET" || outcome.code === "OUTCOME_UNKNOWN") {
      connection.onQuorumResult(false);
    }
    const now = performance.now();
    const pending = this.#requests.onResponse(connection, id, outcome, now);
    if (pending === undefined) return;
    if (outcome.kind !== "failed") this.#silence.onSuccess(now - pending.firstSentAt);
    if (isOverload(outcome)) this.#throttle.onRejected();
    else this.#throttle.onAccepted();
    if (outcome.kind === "failed") {
      const { code } = outcome;
      if (code === "UNAVAILABLE" && !outcome.isSettled) {
        connection.onLeaving();
        return this.#dispatch(pending, connection, now);
      }
      if (code === "FORBIDDEN" && this.#hasTokenFunction) {
        return void this.#onForbidden(pending, connection, outcome);
      }
      if (code === "NOT_OWNER") {
        connection.requestLayout();
        if (pending.hasSendsLeft) return this.#wait(pending);
      }
    } else if (this.#cache.isBehind(outcome.receipt.epoch)) {
      connection.requestLayout();
    }
    this.#requests.complete(pending, outcome);
  }

  onLayout(layout: Layout, isProvisional = false): void {
    if (this.#cache.adopt(layout)) this.#pool.onLayout();
    if (!isProvisional) this.#onStart?.(undefined);
    else if (this.#onStart !== undefined) {
      this.#provisionalTimer ??= setTimeout(() => this.#onStart?.(undefined), PROVISIONAL_WAIT_MS);
    }
    this.#dispatchWaiting();
  }

  /** Refreshes the layout, because other nodes may know the missing node's current address. */
  onAddressUnknown(): void {
    const now = performance.now();
    if (now < this.#addressesRequestedAt + ADDRESS_REFRESH_INTERVAL_MS) return;
    this.#addressesRequestedAt = now;
    this.#pool.anyReady()?.requestLayout();
  }

  onLost(connection: Connection, reason: string): void {
    this.#pool.onLost(connection);
    if (this.#onStart !== undefined) return this.#checkStart();
    if (reason.startsWith(UNAUTHENTICATED)) {
      if (!this.#hasTokenFunction) this.#failIfLockedOut(reason);
      else void this.#renewToken().then((isNew) => isNew || this.#failIfLockedOut(reason));
    }
    this.onAddressUnknown();
    const now = performance.now();
    for (const pending of this.#requests.onLost(connection, reason)) {
      this.#dispatch(pending, connection, now);
    }
    this.#dispatchWaiting();
  }

  // Deadlines

  /** Redials for the requests that are waiting for a connection. */
  onDeadline(): void {
    this.#dispatchWaiting();
  }

  /**
   * The node has read its clocks at some moment of the handshake, and its agreed time is only an
   * estimate. This client's clock is corrected only as far as both readings contradict it.
   */
  #correctClock({ clock: { clockMs, agreedMs } }: HandshakeMessage, handshakeMs: number): void {
    if (agreedMs === 0) return;
    const min = Math.min(clockMs, agreedMs) - Date.now() - CLOCK_TOLERANCE_MS;
    const max = Math.max(clockMs, agreedMs) - Date.now() + CLOCK_TOLERANCE_MS + handshakeMs;
    this.#clockOffsetMs = Math.round(Math.min(Math.max(this.#clockOffsetMs, min), max));
  }

  /** Connects to the region first, so that early requests do not go to a seed in another one. */
  async #enterRegion(region: string): Promise<void> {
    const { regions, clusterId } = this.layout();
    if (regions.length === 0) return;
    if (regions.includes(region)) return this.#pool.reachRegion();
    await this.close();
    const remedy = `Use one of ${regions.join(", ")}`;
    throw new GrammeError("INVALID_ARGUMENT", `cluster ${clusterId} has no region ${region}`, {
      remedy,
    });
  }

  #start(): Promise<void> {
    return new Promise((resolve, reject) => {
      const abandon = (): void => this.#onStart?.(this.#connectError());
      const timer = setTimeout(abandon, this.limits.connectTimeoutMs);
      this.#onStart = (problem) => {
        this.#onStart = undefined;
        clearTimeout(timer);
        clearTimeout(this.#provisionalTimer);
        if (problem === undefined || this.#cache.layout !== undefined) return resolve();
        this.#closing = Promise.resolve();
        for (const connection of this.#pool.values()) connection.destroy("connecting failed");
        reject(problem);
      };
      this.#pool.dialAll();
    });
  }

  /** Fails the connection attempt early once every seed has failed. */
  #checkStart(): void {
    for (const { retryAt } of this.#pool.values()) if (retryAt === undefined) return;
    this.#onStart?.(this.#connectError());
  }

  /** Fails the waiting requests after a rejected token, unless another node may still accept it. */
  #failIfLockedOut(reason: string): void {
    // A dial that has not reached any host may be to an address that never responds.
    for (const { remoteHost } of this.#pool.values()) if (remoteHost !== undefined) return;
    for (const pending of this.#requests.takeWaiting()) {
      this.#requests.fail(pending, failed("FORBIDDEN", reason));
    }
  }

  get #hasTokenFunction(): boolean {
    return typeof this.limits.token === "function";
  }

  /** A refused request has had no effect, so it can be sent again with another token. */
  async #onForbidden(pending: PendingRequest, from: Connection, refusal: Outcome): Promise<void> {
    pending.connection = undefined;
    const isOutdated = await this.#isTokenOutdated(from);
    if (this.#requests.get(pending.sentId) !== pending) return;
    if (isOutdated && pending.hasSendsLeft) this.#dispatch(pending, undefined, performance.now());
    else this.#requests.complete(pending, refusal);
  }

  /** A connection stops serving as soon as its token has been replaced. */
  async #isTokenOutdated(connection: Connection): Promise<boolean> {
    return this.#hasTokenFunction && (!connection.isServing || this.#renewToken());
  }

  /** Calls the token function once for concurrent refusals. Returns whether the token is new. */
  #renewToken(): Promise<boolean> {
    return (this.#renewingToken ??= readToken(this.limits)
      .then(
        (token) => this.#replaceToken(token),
        (error: Error) => (process.emitWarning(error.message), false),
      )
      .finally(() => (this.#renewingToken = undefined)));
  }

  #replaceToken(token: string | undefined): boolean {
    const auth = this.socketEnv.auth!;
    if (token === auth.token) return false;
    auth.token = token;
    this.#requests.setToken(token);
    for (const connection of this.#pool.values()) void this.#drain(connection);
    return true;
  }

  /** Closes a connection once the requests that it has carried have their responses. */
  async #drain(connection: Connection): Promise<void> {
    connection.onLeaving();
    const isBusy = (): boolean =>
      [...this.#requests.values()].some((pending) => pending.connection === connection);
    while (isBusy()) {
      await sleep(DRAIN_CHECK_MS);
      // The node may have closed the connection, which then has the new token.
      if (!connection.isReady || connection.isServing) return;
    }
    connection.destroy(TOKEN_REPLACED);
  }

  #connectError(): ConnectError {
    const attempts = [...this.#pool.values()].map(({ address, lossReason, retryAt }) => {
      const reason = retryAt === undefined ? "no response in time" : lossReason;
      return { address: formatAddress(address), reason };
    });
    const rejected = [...this.#pool.values()].find(
      ({ rejectionCode }) => rejectionCode !== undefined,
    );
    return new ConnectError(rejected?.rejectionCode ?? "UNAVAILABLE", attempts);
  }

  async #close(): Promise<void> {
    await this.#requests.close();
    this.#silence.stop();
    this.#pool.close(CLIENT_CLOSED);
  }

  #dispatch(pending: PendingRequest, avoided: Connection | undefined, now: number): void {
    const connection = this.#pool.pick(pending.request, avoided, now);
    if (connection === undefined) return this.#wait(pending);
    this.#send(pending, connection, now);
  }

  #send(pending: PendingRequest, connection: Connection, now: number): void {
    const { inFlightBytesMax } = this.limits;
    if (connection.outboundBytes >= inFlightBytesMax) {
      const numbers = { needed: 1, got: 0, retryAfterMs: OVERLOADED_RETRY_MS };
      const detail = "the node is not reading requests fast enough";
      return this.#requests.fail(pending, failed("OVERLOADED", detail, numbers));
    }
    if (this.#requests.send(pending, connection, now)) this.#silence.onSent(now);
  }

  #wait(pending: PendingRequest): void {
    this.#requests.wait(pending);
    if (this.#requests.waitingCount === 1) this.#dialForWaiting();
  }

  #dispatchWaiting(): void {
    if (this.#requests.waitingCount === 0) return;
    const now = performance.now();
    for (const pending of this.#requests.takeWaiting()) this.#dispatch(pending, undefined, now);
    this.socketEnv.tick.schedule();
  }

  #dialForWaiting(): void {
    this.#pool.dialAll();
    const { retryAt } = this.#pool;
    if (retryAt !== undefined) this.#requests.wheel.set(this.#reconnectTimer, retryAt);
    this.socketEnv.tick.schedule();
  }

  /** Reaches a node and sends one call. `send` returns a function that abandons the call. */
  async #call<Response>(
    node: NodeId | undefined,
    timeoutMs: number | undefined,
    send: (to: Connection, settle: (response: CallResponse<Response>) => void) => () => void,
  ): Promise<{ readonly connection: Connection; readonly response: Response } | CallFailure> {
    const limitMs = timeoutMs ?? Math.max(DEADLINE_MS_DEFAULT, this.limits.requestTimeoutMs);
    const late = `no response ${timeoutMs === undefined ? "in time" : `within ${timeoutMs} ms`}`;
    let connection: Connection | undefined;
    let unwatch: (() => void) | undefined;
    const response = await withTimeout<Response | ForbiddenResponse>(limitMs, (settle) => {
      let abandon: (() => void) | undefined;
      const cancel = this.#pool.reach(node, (reached) => {
        if ((connection = reached) === undefined) return settle(undefined);
        if (timeoutMs === undefined && connection.isSilent) return settle(undefined);
        const [to, { receivedBytes }] = [connection, connection];
        const forget = send(to, settle);
        abandon = () => {
          forget();
          // No request for a key would reveal that the relay has died.
          if (to instanceof RelayedConnection) to.suspect(receivedBytes);
        };
      });
      const onCheck = (): void => {
        if (!(connection?.isSilent ?? this.#pool.isSilent(node))) return;
        (abandon ?? cancel)();
        settle(undefined);
      };
      if (timeoutMs === undefined) {
        unwatch = this.#silence.watch({ connection: () => connection, onCheck });
        onCheck();
      }
      return () => (abandon ?? cancel)();
    });
    unwatch?.();
    if (response === undefined && this.#closing !== undefined) {
      return { ...unavailable(CLIENT_CLOSED), isFinal: true };
    }
    if (connection === undefined) return unavailable(this.#pool.describeFailure(node, late));
    if (isForbidden(response)) {
      const isOutdated = !response.isRateLimited && (await this.#isTokenOutdated(connection));
      if (isOutdated) return unavailable(TOKEN_REPLACED);
      throw new GrammeError(response.isRateLimited ? "OVERLOADED" : "FORBIDDEN", response.message);
    }
    if (response !== undefined) return { connection, response };
    const reason = connection.retryAt === undefined ? late : connection.lossReason;
    return unavailable(formatAttempt(formatAddress(connection.address), reason));
  }
}

/** A client inside a node uses the credentials of that node. */
export async function clientSocketEnv(
  options: Partial<RemoteOptions>,
  node?: Pick<SocketEnv, "security" | "auth">,
): Promise<SocketEnv> {
  const security = options.tls ? await clientSecurity(options.tls) : node?.security;
  const token = await readToken({ ...DEFAULT_REMOTE_OPTIONS, ...options });
  const auth = node?.auth ?? { isNode: false, token };
  return { tick: new Tick(), pool: new WriterPool(), security, auth };
}

function drawHighest(): number {
  return 1 - Number.EPSILON;
}

function parseSeed(text: string): Address {
  const address = parseAddress(text);
  if (!("problem" in address) && address.port > 0) return address;
  const reason = "problem" in address ? address.problem : "cannot connect to port 0";
  throw new ConnectError("INVALID_ADDRESS", [{ address: text, reason }]);
}

/**
 * Sets up TLS. The modules are loaded on demand, which keeps short-lived commands without TLS fast.
 * Rejects with `INVALID_ARGUMENT` if a file is unusable.
 */
async function clientSecurity(files: TlsFiles): Promise<TransportSecurity> {
  if (globalThis.navigator?.userAgent === "Cloudflare-Workers") {
    const problem = "workerd cannot check a node's certificate, so it does not support tls";
    const remedy = "Connect over a private network without tls, or use the HTTP API over HTTPS";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
  const { Credentials, CredentialsError } = await import("../../net/tls/credentials.ts");
  const { TlsSecurity } = await import("../../net/tls/tls-security.ts");
  try {
    return new TlsSecurity(new Credentials(files), {});
  } catch (error) {
    if (!(error instanceof CredentialsError)) throw error;
    const remedy =
      "Check the path and the file, or create a new certificate with gramme certs client " +
      "(see docs/reference/security.md)";
    const { message } = error;
    throw new GrammeError("INVALID_ARGUMENT", `tls.${error.field}: ${message}`, {
      remedy,
      cause: error,
    });
  }
}

function isForbidden(response: unknown): response is ForbiddenResponse {
  return (response as Partial<ForbiddenResponse> | undefined)?.kind === "forbidden";
}
