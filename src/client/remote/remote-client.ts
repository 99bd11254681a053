/**
 * A cluster elsewhere, as a door: it knows the layout and sends each request straight to a node
 * that owns the key.
 *
 *     submit ─▶ the first owner that is connected, home first; else any node; else wait for one
 *     answer ─▶ settle; refused for an old layout: ask for the new one and send it again
 *     loss   ─▶ a read goes elsewhere; of a write nobody knows whether it happened: we say so,
 *               unless its node was closed in order: that has answered whatever it had begun
 *     slow   ─▶ a read goes elsewhere; a write waits
 *
 * Connections are dialled when a request would like to use them; until then it takes what is there,
 * and the node that it reaches sends it on. Only a read, or what was refused without effect, is
 * ever sent again, and only a few times: to repeat a write whose answer was lost is for the caller,
 * who knows what the write means.
 */
import { assert } from "../../core/base/assert.ts";
import { type DeadlineTarget, Deadline } from "../../core/base/deadlines.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { type Outcome, failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { type CallFailure, unavailable } from "../../core/retry/call-outcome.ts";
import { Throttle } from "../../core/retry/throttle.ts";
import type { AdminFrame } from "../../core/wire/admin.ts";
import type { BulkResponse, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import { type HandshakeMessage, clientHandshake } from "../../core/wire/handshake.ts";
import {
  type AdminMethod,
  type AdminParams,
  type AdminResult,
  parseAdminResult,
} from "../../net/admin-methods.ts";
import { formatAddress, type Address, parseAddress } from "../../net/tcp/address.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { TransportSecurity } from "../../net/tcp/security.ts";
import { type TickTask, Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import type { OutcomeCallback, Backend } from "../request/backend.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { OVERLOADED_RETRY_MS } from "./admission.ts";
import { ConnectError } from "./connect-error.ts";
import { ConnectionPool, type PoolDelegate } from "./connection-pool.ts";
import type { Connection } from "./connection.ts";
import { LayoutCache } from "./layout-cache.ts";
import { type RemoteOptions, DEFAULT_REMOTE_OPTIONS } from "./remote-options.ts";
import { CLIENT_CLOSED, type PendingRequest, RequestTable } from "./request-table.ts";
import { withTimeout } from "./with-timeout.ts";

/** A node that is down fails again and again, and moves seldom. */
const ADDRESS_REFRESH_INTERVAL_MS = 1_000;

export class RemoteClient implements Backend, PoolDelegate, DeadlineTarget, TickTask {
  readonly socketEnv: SocketEnv;
  readonly limits: RemoteOptions;
  readonly #requests: RequestTable;
  readonly #throttle: Throttle = new Throttle();
  readonly #cache: LayoutCache = new LayoutCache();
  readonly #pool: ConnectionPool;
  readonly #reconnectTimer: Deadline = new Deadline(this);
  readonly #newlySlow: Connection[] = [];
  #onStart: ((problem: ConnectError | undefined) => void) | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #addressesRequestedAt = Number.NEGATIVE_INFINITY;

  /** Resolves when a seed has told the layout. Rejects with a ConnectError when none does. */
  static async connect(
    addresses: readonly string[],
    options: Partial<RemoteOptions> = {},
    nodeSecurity?: SocketEnv["security"],
  ): Promise<RemoteClient> {
    const seeds = addresses.map(parseSeed);
    const security = options.tls ? await clientSecurity(options.tls) : nodeSecurity;
    const socketEnv = { tick: new Tick(), pool: new WriterPool(), ...(security && { security }) };
    const client = new RemoteClient(seeds, { ...DEFAULT_REMOTE_OPTIONS, ...options }, socketEnv);
    await client.#start();
    return client;
  }

  private constructor(seeds: readonly Address[], options: RemoteOptions, socketEnv: SocketEnv) {
    this.limits = options;
    this.socketEnv = socketEnv;
    this.#requests = new RequestTable(options, socketEnv.tick, onRequestTimeout);
    this.socketEnv.tick.first = this;
    this.#pool = new ConnectionPool(seeds, this.#cache, this);
  }

  layout(): Layout {
    const { layout } = this.#cache;
    assert(layout !== undefined, "a client is handed out when it has a layout");
    return layout;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const now = performance.now();
    const rejection =
      this.#requests.rejection(request) ?? this.#throttle.rejection(now, Math.random);
    if (rejection !== undefined) return this.#requests.reject(settle, rejection);
    const pending = this.#requests.add(request, settle, undefined, now);
    this.#dispatch(pending, undefined, now);
    return pending.id;
  }

  cancel(id: number): void {
    this.#requests.get(id)?.connection?.latencyTracker.onAbandoned();
    this.#requests.cancel(id);
  }

  /** How a node is; without an id, any. A node that cannot be asked is an outcome like others. */
  async status(node?: NodeId): Promise<NodeStatus | CallFailure> {
    const connection = node === undefined ? this.#pool.anyReady() : this.#pool.connectionTo(node);
    if (connection === undefined) return unavailable(`no way to ${node ?? "any node"} is known`);
    const json = await this.#statusJson(connection);
    if (json !== undefined) return JSON.parse(json) as NodeStatus;
    const isOpen = connection.retryAt === undefined;
    const reason = isOpen ? "no answer in time" : connection.lossReason;
    return unavailable(`${formatAddress(connection.address)}: ${reason}`);
  }

  /** What a backup reads and a restore writes, from and to one node. */
  async copy(
    node: NodeId,
    request: BulkRequestBody,
    timeoutMs: number,
  ): Promise<BulkResponse | CallFailure> {
    const connection = this.#pool.connectionTo(node);
    if (connection === undefined) return unavailable(`no way to ${node} is known`);
    const response = await withTimeout<BulkResponse>(timeoutMs, (settle) =>
      connection.requestCopy(request, settle),
    );
    if (response === undefined) return noResponse(connection, timeoutMs);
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
    timeoutMs: number,
  ): Promise<AdminResult<Method> | CallFailure> {
    const connection = node === undefined ? this.#pool.anyReady() : this.#pool.connectionTo(node);
    if (connection === undefined) return unavailable(`no way to ${node ?? "any node"} is known`);
    const response = await withTimeout<AdminFrame>(timeoutMs, (settle) =>
      connection.requestAdmin({ method, json: JSON.stringify(params) }, settle),
    );
    if (response === undefined) return noResponse(connection, timeoutMs);
    const result = parseAdminResult(method, response);
    if (result === undefined) {
      return unavailable(`${formatAddress(connection.address)}: invalid response to ${method}`);
    }
    if ("epoch" in result && this.#cache.isBehind(result.epoch)) connection.requestLayout();
    return result;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // What connections report

  localHandshake(): HandshakeMessage {
    const { layout } = this.#cache;
    // Once it is known, an address that moved to another cluster is refused.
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
    this.#pool.onReady(connection);
    if (this.#cache.isBehind(peerHello.layoutEpoch)) connection.requestLayout();
    this.#dispatchWaiting();
  }

  onResponse(connection: Connection, id: number, outcome: Outcome): void {
    const pending = this.#requests.get(id);
    // What was sent elsewhere since is answered there.
    if (pending?.connection !== connection) return;
    this.#recordLatency(connection, pending, outcome);
    const isRejected = outcome.kind === "failed" && outcome.code === "OVERLOADED";
    if (isRejected) this.#throttle.onRejected();
    else this.#throttle.onAccepted();
    if (outcome.kind !== "failed" && outcome.receipt.needed > 1) connection.onQuorumResult(true);
    if (outcome.kind === "failed") {
      const { code } = outcome;
      if (code === "QUORUM_NOT_MET" || code === "OUTCOME_UNKNOWN") connection.onQuorumResult(false);
      if (code === "UNAVAILABLE") {
        connection.onLeaving();
        return this.#dispatch(pending, connection, performance.now());
      }
      if (code === "STALE_EPOCH" || code === "NOT_OWNER") {
        connection.requestLayout();
        if (pending.canResend) return this.#wait(pending);
      }
    } else if (this.#cache.isBehind(outcome.receipt.epoch)) {
      connection.requestLayout();
    }
    this.#requests.complete(pending, outcome);
  }

  onLayout(layout: Layout): void {
    if (this.#cache.adopt(layout)) this.#pool.onLayout();
    this.#onStart?.(undefined);
    this.#dispatchWaiting();
  }

  /** Where a node is that cannot be found, others may know by now. */
  onAddressUnknown(): void {
    const now = performance.now();
    if (now < this.#addressesRequestedAt + ADDRESS_REFRESH_INTERVAL_MS) return;
    this.#addressesRequestedAt = now;
    this.#pool.anyReady()?.requestLayout();
  }

  /** In the middle of sending: what follows waits until that is done. */
  onSlow(connection: Connection): void {
    this.#newlySlow.push(connection);
  }

  onLost(connection: Connection, reason: string): void {
    this.#pool.onLost(connection);
    if (this.#onStart !== undefined) return this.#checkStart();
    this.onAddressUnknown();
    const now = performance.now();
    for (const pending of this.#requests.onLost(connection, reason)) {
      this.#dispatch(pending, connection, now);
    }
    this.#dispatchWaiting();
  }

  // Deadlines

  /** Some requests have nowhere to go: time to dial again. */
  onDeadline(): void {
    this.#dispatchWaiting();
  }

  onTickEnd(): void {
    if (this.#newlySlow.length > 0) this.#rerouteReads(this.#newlySlow.splice(0));
    this.#requests.onTickEnd();
  }

  /** One that refuses says itself how long it would take. */
  #recordLatency(
    { latencyTracker }: Connection,
    { sentAt }: PendingRequest,
    outcome: Outcome,
  ): void {
    const now = performance.now();
    const retryAfterMs = outcome.kind === "failed" ? outcome.retryAfterMs : 0;
    latencyTracker.onResponse(now, Math.max(now - sentAt, retryAfterMs));
  }

  #start(): Promise<void> {
    return new Promise((resolve, reject) => {
      const abandon = (): void => this.#onStart?.(this.#connectError());
      const timer = setTimeout(abandon, this.limits.connectTimeoutMs);
      this.#onStart = (problem) => {
        this.#onStart = undefined;
        clearTimeout(timer);
        if (problem === undefined) return resolve();
        this.#closing = Promise.resolve();
        for (const connection of this.#pool.values()) connection.destroy("connecting failed");
        reject(problem);
      };
      this.#pool.dialAll();
    });
  }

  /** All seeds have been tried and none is left: waiting longer would not help. */
  #checkStart(): void {
    for (const { retryAt } of this.#pool.values()) if (retryAt === undefined) return;
    this.#onStart?.(this.#connectError());
  }

  #connectError(): ConnectError {
    const attempts = [...this.#pool.values()].map(({ address, lossReason, retryAt }) => {
      const reason = retryAt === undefined ? "no answer in time" : lossReason;
      return { address: formatAddress(address), reason };
    });
    const rejected = [...this.#pool.values()].find(
      ({ rejectionCode }) => rejectionCode !== undefined,
    );
    return new ConnectError(rejected?.rejectionCode ?? "UNAVAILABLE", attempts);
  }

  async #close(): Promise<void> {
    await this.#requests.close();
    for (const connection of this.#pool.values()) connection.end(CLIENT_CLOSED);
  }

  #dispatch(pending: PendingRequest, avoided: Connection | undefined, now: number): void {
    const connection = this.#pool.pick(pending.request.key, avoided, now);
    if (connection === undefined) return this.#wait(pending);
    const { inFlightBytesMax } = this.limits;
    if (connection.outboundBytes >= inFlightBytesMax) {
      const numbers = { needed: 1, got: 0, retryAfterMs: OVERLOADED_RETRY_MS };
      const detail = "the node does not take what waits for it";
      return this.#requests.fail(pending, failed("OVERLOADED", detail, numbers));
    }
    const timeoutMs = Math.max(1, Math.round(pending.respondBy - now));
    if (!this.#requests.send(pending, connection, timeoutMs)) return;
    pending.sentAt = now;
    connection.latencyTracker.onSent(now);
    pending.receivedBytesBefore = connection.receivedBytes;
  }

  #wait(pending: PendingRequest): void {
    this.#requests.wait(pending);
    if (this.#requests.waitingCount === 1) this.#dialForWaiting();
  }

  /** Reads that wait for nodes that are slow. */
  #rerouteReads(slow: readonly Connection[]): void {
    const now = performance.now();
    for (const pending of this.#requests.values()) {
      const { connection } = pending;
      if (connection === undefined || !slow.includes(connection)) continue;
      if (!pending.isRead || !pending.canResend) continue;
      connection.latencyTracker.onAbandoned();
      this.#dispatch(pending, connection, now);
    }
    this.socketEnv.tick.schedule();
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

  #statusJson(connection: Connection): Promise<string | undefined> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, this.limits.connectTimeoutMs, undefined);
      connection.requestStatus((json) => {
        clearTimeout(timer);
        resolve(json);
      });
    });
  }
}

/** A live node responds before the client's deadline, so the connection may be dead. */
function onRequestTimeout(pending: PendingRequest, connection: Connection): void {
  const now = performance.now();
  connection.latencyTracker.onTimeout(now, now - pending.sentAt);
  connection.suspect(pending.receivedBytesBefore);
}

function parseSeed(text: string): Address {
  const address = parseAddress(text);
  if (!("problem" in address) && address.port > 0) return address;
  const reason = "problem" in address ? address.problem : "port 0 cannot be dialled";
  throw new ConnectError("INVALID_ADDRESS", [{ address: text, reason }]);
}

function noResponse(connection: Connection, timeoutMs: number): CallFailure {
  const isOpen = connection.retryAt === undefined;
  const reason = isOpen ? `no answer within ${timeoutMs} ms` : connection.lossReason;
  return unavailable(`${formatAddress(connection.address)}: ${reason}`);
}

/**
 * TLS for a client, loaded only where it is asked for: a command that lives for a moment should not
 * wait for what it does not use.
 */

/** Rejects with INVALID_ARGUMENT for a file that cannot be used. */
async function clientSecurity(files: TlsFiles): Promise<TransportSecurity> {
  const { Credentials, CredentialsError } = await import("../../net/tls/credentials.ts");
  const { TlsSecurity } = await import("../../net/tls/tls-security.ts");
  try {
    return new TlsSecurity(new Credentials(files), {});
  } catch (error) {
    if (!(error instanceof CredentialsError)) throw error;
    const hint = "gramme certs client makes one: see docs/reference/security.md";
    const { message } = error;
    throw new GrammeError("INVALID_ARGUMENT", `tls.${error.field}: ${message}`, {
      hint,
      cause: error,
    });
  }
}
