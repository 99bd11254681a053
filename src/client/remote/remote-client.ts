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
 *
 * The node answers in time by itself and says more than we could, so our own deadline comes a
 * little after the one we ask it for. All deadlines are rows of one wheel behind one timer, and all
 * bounds are counted here (law 7).
 */
import { assert } from "../../core/base/assert.ts";
import { type DeadlineTarget, Deadline, DeadlineWheel } from "../../core/base/deadlines.ts";
import { IdTable } from "../../core/base/id-table.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { forwardRequest } from "../../core/protocol/messages.ts";
import { type Outcome, failed } from "../../core/protocol/outcomes.ts";
import { type ClientRequest, isReadOnly, withEnvelope } from "../../core/protocol/requests.ts";
import {
  type CallFailure,
  unavailable,
  type CallOutcome,
  asConnectionLoss,
  lostResponse,
} from "../../core/retry/call-outcome.ts";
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
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import { CallbackQueue } from "../../net/tcp/callback-queue.ts";
import { Drain } from "../../net/tcp/drain.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { TransportSecurity } from "../../net/tcp/security.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import { type TickTask, Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import type { OutcomeCallback, Backend } from "../request/backend.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { ClientAdmission, OVERLOADED_RETRY_MS } from "./admission.ts";
import { ConnectError } from "./connect-error.ts";
import { ConnectionPool, type PoolDelegate } from "./connection-pool.ts";
import type { Connection } from "./connection.ts";
import { LayoutCache } from "./layout-cache.ts";
import { type RemoteOptions, DEFAULT_REMOTE_OPTIONS } from "./remote-options.ts";
import { withTimeout } from "./with-timeout.ts";

/**
 * A request of a remote client from `submit` to its outcome: what was asked, who waits, where it
 * was sent.
 *
 * `connection` is where it may have taken effect: set while an answer can come, and unset when it
 * is known that none was carried out, because it was refused or never left. That decides what a
 * loss or a deadline means for a write.
 */

interface PendingDelegate {
  onExpired(pending: PendingRequest): void;
}

class PendingRequest implements DeadlineTarget {
  readonly id: number;
  readonly request: ClientRequest;
  readonly settle: OutcomeCallback;
  readonly deadline: Deadline = new Deadline(this);
  /** When the node should have answered; the deadline is a little later. */
  readonly respondBy: number;
  connection: Connection | undefined = undefined;
  sendCount = 0;
  /** The last time. */
  sentAt = 0;
  /** Of the connection, when it was sent there: if that stays, nothing at all came back. */
  receivedBytesBefore = 0;
  readonly #delegate: PendingDelegate;

  constructor(
    id: number,
    request: ClientRequest,
    settle: OutcomeCallback,
    delegate: PendingDelegate,
    respondBy: number,
  ) {
    this.id = id;
    this.request = request;
    this.settle = settle;
    this.#delegate = delegate;
    this.respondBy = respondBy;
  }

  get isRead(): boolean {
    return isReadOnly(this.request.operation);
  }

  onDeadline(): void {
    this.#delegate.onExpired(this);
  }
}

/** A request is sent at most so often: where it failed first, elsewhere, and once more. */
const SEND_COUNT_MAX = 3;
/** How much later than the node we give up ourselves. */
const GRACE_MS = 100;
/** A node that is down fails again and again, and moves seldom. */
const ADDRESS_REFRESH_INTERVAL_MS = 1_000;
const REQUEST_ID_END = 2 ** 30;
const CLOSED = "the client is closed";

export class RemoteClient
  implements Backend, PoolDelegate, PendingDelegate, DeadlineTarget, TickTask
{
  readonly socketEnv: SocketEnv;
  readonly limits: RemoteOptions;
  readonly #admission: ClientAdmission;
  readonly #throttle: Throttle = new Throttle();
  readonly #cache: LayoutCache = new LayoutCache();
  readonly #pool: ConnectionPool;
  readonly #wheel: DeadlineWheel = new DeadlineWheel();
  readonly #alarm: DeadlineTimer = new DeadlineTimer(() => this.#onAlarm());
  readonly #reconnectTimer: Deadline = new Deadline(this);
  readonly #pending: IdTable<PendingRequest> = new IdTable(0, REQUEST_ID_END);
  /** Those of them that no connection could take. */
  readonly #waiting: Set<PendingRequest> = new Set();
  readonly #callbacks: CallbackQueue<CallOutcome> = new CallbackQueue();
  readonly #newlySlow: Connection[] = [];
  readonly #drain: Drain = new Drain();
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
    this.#admission = new ClientAdmission(options);
    this.socketEnv.tick.first = this;
    this.#pool = new ConnectionPool(seeds, this.#cache, this);
  }

  layout(): Layout {
    const { layout } = this.#cache;
    assert(layout !== undefined, "a client is handed out when it has a layout");
    return layout;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const id = this.#pending.nextId();
    const now = performance.now();
    const rejection = this.#rejection(request, now);
    if (rejection !== undefined) {
      this.#settleLater(id, settle, rejection);
      return id;
    }
    const respondBy = now + (request.timeoutMs || this.limits.requestTimeoutMs);
    const pending = new PendingRequest(id, request, settle, this, respondBy);
    this.#pending.set(id, pending);
    this.#admission.add(request);
    this.#wheel.set(pending.deadline, respondBy + GRACE_MS);
    this.#dispatch(pending, undefined, now);
    this.socketEnv.tick.schedule();
    return id;
  }

  cancel(id: number): void {
    const pending = this.#pending.get(id);
    pending?.connection?.latencyTracker.onAbandoned();
    if (pending !== undefined) this.#remove(pending);
    this.#callbacks.cancel(id);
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
    if (this.#closing !== undefined && this.#admission.isEmpty) return connection.end(CLOSED);
    this.#pool.onReady(connection);
    if (this.#cache.isBehind(peerHello.layoutEpoch)) connection.requestLayout();
    this.#dispatchWaiting();
  }

  onResponse(connection: Connection, id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id);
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
        if (pending.sendCount < SEND_COUNT_MAX) return this.#wait(pending);
      }
    } else if (this.#cache.isBehind(outcome.receipt.epoch)) {
      connection.requestLayout();
    }
    this.#remove(pending);
    try {
      pending.settle(outcome);
    } catch (error) {
      throwLater(error);
    }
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
    const name = connection.node ?? formatAddress(connection.address);
    for (const id of this.#pending.ids()) {
      const pending = this.#pending.get(id);
      if (pending?.connection !== connection) continue;
      const isRepeated = pending.isRead && pending.sendCount < SEND_COUNT_MAX;
      if (connection.hasClosed || isRepeated) {
        pending.connection = undefined;
        this.#dispatch(pending, connection, now);
      } else {
        const detail = `the connection to ${name} was lost: ${reason}`;
        const failure = lostResponse(pending.isRead, detail);
        this.#finish(pending, connection.timedOut ? failure : asConnectionLoss(failure));
      }
    }
    this.#dispatchWaiting();
  }

  // Deadlines

  onExpired(pending: PendingRequest): void {
    const { connection, receivedBytesBefore, request } = pending;
    const waitedMs = request.timeoutMs || this.limits.requestTimeoutMs;
    if (connection === undefined) {
      this.#finish(pending, unavailable(`no node took the request within ${waitedMs} ms`));
      return;
    }
    const now = performance.now();
    connection.latencyTracker.onTimeout(now, now - pending.sentAt);
    const name = connection.node ?? formatAddress(connection.address);
    const detail = `${name} did not answer within ${waitedMs} ms`;
    this.#finish(pending, lostResponse(pending.isRead, detail));
    // A node answers in time, if only to say that it could not.
    connection.suspect(receivedBytesBefore);
  }

  /** Some requests have nowhere to go: time to dial again. */
  onDeadline(): void {
    this.#dispatchWaiting();
  }

  onTickEnd(): void {
    if (this.#newlySlow.length > 0) this.#rerouteReads(this.#newlySlow.splice(0));
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.socketEnv.tick.schedule();
    this.#alarm.schedule(this.#wheel.earliest);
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

  #rejection(request: ClientRequest, now: number): CallOutcome | undefined {
    if (this.#closing !== undefined) return unavailable(CLOSED);
    return this.#admission.rejection(request) ?? this.#throttle.rejection(now, Math.random);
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
    if (!this.#admission.isEmpty) await this.#drain.wait(this.limits.drainMs);
    for (const id of this.#pending.ids()) {
      const pending = this.#pending.get(id)!;
      const wasSent = pending.connection !== undefined;
      this.#finish(pending, lostResponse(pending.isRead || !wasSent, CLOSED));
    }
    for (const connection of this.#pool.values()) connection.end(CLOSED);
    this.#alarm.stop();
  }

  #dispatch(pending: PendingRequest, avoided: Connection | undefined, now: number): void {
    const { id, request } = pending;
    const connection = this.#pool.pick(request.key, avoided, now);
    if (connection === undefined) return this.#wait(pending);
    const { inFlightBytesMax } = this.limits;
    if (connection.outboundBytes >= inFlightBytesMax) {
      const numbers = { needed: 1, got: 0, retryAfterMs: OVERLOADED_RETRY_MS };
      const detail = "the node does not take what waits for it";
      return this.#finish(pending, failed("OVERLOADED", detail, numbers));
    }
    const timeoutMs = Math.max(1, Math.round(pending.respondBy - now));
    try {
      connection.send(
        forwardRequest(withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false })),
      );
    } catch (error) {
      const detail = error instanceof Error ? error.message : String(error);
      return this.#finish(pending, failed("INVALID_REQUEST", detail));
    }
    pending.connection = connection;
    pending.sendCount++;
    pending.sentAt = now;
    connection.latencyTracker.onSent(now);
    pending.receivedBytesBefore = connection.receivedBytes;
  }

  #wait(pending: PendingRequest): void {
    pending.connection = undefined;
    this.#waiting.add(pending);
    if (this.#waiting.size === 1) this.#dialForWaiting();
  }

  /** Reads that wait for nodes that are slow. */
  #rerouteReads(slow: readonly Connection[]): void {
    const now = performance.now();
    for (const id of this.#pending.ids()) {
      const pending = this.#pending.get(id);
      const connection = pending?.connection;
      if (connection === undefined || !slow.includes(connection)) continue;
      if (!pending!.isRead || pending!.sendCount >= SEND_COUNT_MAX) continue;
      connection.latencyTracker.onAbandoned();
      this.#dispatch(pending!, connection, now);
    }
    this.socketEnv.tick.schedule();
  }

  #dispatchWaiting(): void {
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    const now = performance.now();
    for (const pending of waiting) this.#dispatch(pending, undefined, now);
    this.socketEnv.tick.schedule();
  }

  #dialForWaiting(): void {
    this.#pool.dialAll();
    const { retryAt } = this.#pool;
    if (retryAt !== undefined) this.#wheel.set(this.#reconnectTimer, retryAt);
    this.socketEnv.tick.schedule();
  }

  #finish(pending: PendingRequest, outcome: CallOutcome): void {
    this.#remove(pending);
    this.#settleLater(pending.id, pending.settle, outcome);
  }

  #remove(pending: PendingRequest): void {
    this.#pending.take(pending.id);
    this.#waiting.delete(pending);
    this.#admission.remove(pending.request);
    this.#wheel.cancel(pending.deadline);
    if (this.#admission.isEmpty) this.#drain.finish();
  }

  #settleLater(id: number, settle: OutcomeCallback, outcome: CallOutcome): void {
    this.#callbacks.push(id, settle, outcome);
    this.socketEnv.tick.schedule();
  }

  #onAlarm(): void {
    this.#wheel.advance(performance.now());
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
