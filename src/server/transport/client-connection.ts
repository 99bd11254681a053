/**
 * The server side of a native client's connection. Responses are sent in the order in which they
 * become ready, each with the client's request id.
 *
 * If the client presented a token, every request is checked against it before it has any effect.
 *
 * Memory per client is bounded. With too many open requests or too many unread response bytes, the
 * node stops reading from the socket, and TCP flow control slows the client down. Requests in the
 * chunk that was already read are queued until a socket write completes. The rows that open
 * requests load count as response bytes, and all buffers count toward the node's `BufferBudget`.
 *
 * The node also stops reading while frames wait for the time slice.
 */
import { utf8Encode } from "../../core/base/utf8.ts";
import { layoutResponse } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { forwardResponse } from "../../core/protocol/messages.ts";
import { type Failed, failed, type Outcome } from "../../core/protocol/outcomes.ts";
import { heldBytes } from "../../core/protocol/request-memory.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import {
  type ClientRequest,
  isReadOnly,
  type OperationKind,
  withEnvelope,
} from "../../core/protocol/requests.ts";
import { laterOutcomesOf } from "../../core/protocol/run.ts";
import { FROM_NOW } from "../../core/journal/reads.ts";
import {
  type AdminFrame,
  decodeAdmin,
  decodeStatusRequest,
  encodeAdmin,
  encodeStatusResponse,
} from "../../core/wire/admin.ts";
import {
  type BulkResponse,
  type BulkRequest,
  decodeBulkRequest,
  encodeBulk,
} from "../../core/wire/bulk-codec.ts";
import { FRAME_KIND } from "../../core/wire/frame.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import { CLOSING, type ConnectionRejection, encodeRejection } from "../../core/wire/rejection.ts";
import { decodeRouting } from "../../core/wire/routing-codec.ts";
import {
  type AdminHandlers,
  type AdminMethod,
  type AdminParams,
  adminPermission,
  isAdminMethod,
  parseAdminParams,
} from "../../net/admin-methods.ts";
import type { FrameHandler, FrameSocket } from "../../net/tcp/frame-socket.ts";
import type { DialTarget } from "../../net/tcp/security.ts";
import { createShare, type Share } from "../../net/time-slice.ts";
import type { BulkRequester } from "../admin/bulk-data-service.ts";
import type { ServerLimits } from "../config/server-limits.ts";
import type { Requester } from "../runtime/host-requests.ts";
import { encodeAuth, type ForbiddenResponse, UNAUTHENTICATED } from "../../core/wire/auth-codec.ts";
import { FairLimit } from "../../net/auth/fair-limit.ts";
import { allows } from "../../net/auth/grant.ts";
import type { TokenAccess } from "../../net/auth/token-access.ts";
import { checkBulkPermission } from "../admin/bulk-permissions.ts";
import type { BufferAccount, BufferBudget } from "../runtime/buffer-budget.ts";
import { ClientRelay } from "./client-relay.ts";

const SLOW_RETRY_MS = 100;
/** A relayed connection can request another relay, so relays get only a share of the permits. */
const RELAY_SHARE = 1 / 4;
/** A mutation result up to this size is no larger than the failure that would replace it. */
const SMALL_RESULT_BYTES = 256;
/** This many small frames or queued requests may follow one reading of the clock. */
const REQUESTS_PER_CHECK = 16;

/**
 * A program names its own grants, and the gateway checks each command of a run. Only a gateway in a
 * node's process may therefore send them.
 */
const NO_TRANSACTIONS = failed("FORBIDDEN", "programs are available only on the Redis port");

/** The services that a client connection needs from its node. */
export interface ClientConnectionDelegate {
  readonly limits: ServerLimits;
  readonly buffers: BufferBudget;
  /** The timeout for requests that do not set their own. */
  readonly requestTimeoutMs: number;
  readonly admin: AdminHandlers;
  handleRequest(request: ClientRequest, requester: Requester, requestId: number): void;
  handleBulkRequest(handleRequest: BulkRequest, requester: BulkRequester): void;
  layout(): Layout;
  /** See `LayoutResponse.isProvisional`. */
  readonly isLayoutProvisional: boolean;
  /** Returns the node's status as JSON. Only an admin gets the names of keys. */
  status(isAdmin: boolean): string;
  /** Returns the target for a relay to a member, or a rejection. The close frees the permit. */
  reserveRelay(client: ClientConnection, member: NodeId): DialTarget | ConnectionRejection;
  onClientClosed(connection: ClientConnection, reason: string): void;
}

/** A request that arrived while the connection was paused, with its arrival time. */
interface QueuedRequest {
  readonly request: ClientRequest;
  readonly sinceMs: number;
}

/** A frame that arrived after the end of the time slice. Its body is a view of a chunk. */
type DeferredFrame = readonly [kind: number, bytes: Uint8Array, start: number, end: number];

export class ClientConnection implements FrameHandler, Requester, BulkRequester {
  readonly frames: FrameSocket;
  readonly client: RequestClient;
  readonly #delegate: ClientConnectionDelegate;
  readonly #queued: QueuedRequest[] = [];
  readonly #account: BufferAccount;
  readonly #share: Share;
  #deferred: DeferredFrame[] = [];
  #deferredBytes = 0;
  #isWaitingForSlice = false;
  /** The requests that may start without a check of the slice. */
  #uncheckedRequests = 0;
  #inFlightCount = 0;
  /** The size of the values of open and queued requests, and of the rows that open ones load. */
  #valueBytes = 0;
  #queuedBytes = 0;
  #rowBytes = 0;
  /** The size of the mutation results written since the output buffer became full. */
  #overflowBytes = 0;
  #isPaused = false;
  /** Once set, a `ClientRelay` owns the byte stream, and this node must not add frames to it. */
  #isRelayed = false;
  /**
   * The socket write that carries the last response. Repeated requests share it until it is sent.
   */
  #layoutSentInWrite = -1;
  #statusSentInWrite = -1;
  /** The last layout also answers the requests in these bytes, which later slices may reach. */
  #layoutCoversBytes = -1;

  constructor(frames: FrameSocket, delegate: ClientConnectionDelegate) {
    this.frames = frames;
    this.client = { protocol: "native", address: frames.remote, token: this.tokenName };
    this.#delegate = delegate;
    this.#share = createShare(this.tokenName);
    this.#account = delegate.buffers.open((reason) => frames.destroy(reason));
    frames.handler = this;
    frames.closeWhenIdle(delegate.limits.clientIdleMs);
  }

  get tokenName(): string | undefined {
    return this.frames.access?.tokenName;
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind === FRAME_KIND.relayRequest) return this.#onRelayRequest(bytes, start, end);
    if (this.#hasTime()) return this.#handleFrame(kind, bytes, start, end);
    this.#deferred.push([kind, bytes, start, end]);
    this.#deferredBytes += end - start;
    return true;
  }

  /** Returns false if the connection has to wait for a later slice. */
  #hasTime(): boolean {
    if (this.#isWaitingForSlice) return false;
    if (--this.#uncheckedRequests > 0) return true;
    this.#uncheckedRequests = REQUESTS_PER_CHECK;
    if (this.#share.tryStart()) return true;
    this.#isWaitingForSlice = true;
    this.frames.pause();
    this.#share.wait(this.#onSlice);
    return false;
  }

  readonly #onSlice = (): void => {
    this.#isWaitingForSlice = false;
    this.onWritten();
    let handled = 0;
    while (handled < this.#deferred.length && this.frames.isOpen && this.#hasTime()) {
      const [kind, bytes, start, end] = this.#deferred[handled++]!;
      this.#deferredBytes -= end - start;
      this.#handleFrame(kind, bytes, start, end);
    }
    this.#deferred = this.#deferred.slice(handled);
    this.onRead();
    if (!this.#isPaused && !this.#isWaitingForSlice) this.frames.resume();
  };

  #handleFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind !== FRAME_KIND.clientRequest) this.#uncheckedRequests = 0;
    const isValid = this.#onMessage(kind, bytes, start, end);
    if (!isValid) this.frames.destroy(`malformed or unexpected frame of kind ${kind}`);
    return isValid;
  }

  /** Responses leave through socket writes, so capacity may have become available. */
  onWritten(): void {
    this.#updateAccount();
    if (!this.#isPaused) return;
    while (this.#queued.length > 0 && this.frames.isOpen && !this.#isFull(1) && this.#hasTime()) {
      this.#serveQueued(this.#queued.shift()!);
    }
    this.#uncheckedRequests = 0;
    // Resume only at half capacity, because pausing and resuming costs more than a request.
    if (this.#queued.length > 0 || this.#isFull(0.5)) return;
    this.#isPaused = false;
    if (!this.#isWaitingForSlice) this.frames.resume();
  }

  onRead(): void {
    this.#uncheckedRequests = 0;
    this.#pauseWhenFull();
  }

  onHeld(valueBytes: number, rowBytes: number): void {
    this.#valueBytes += valueBytes;
    this.#rowBytes += rowBytes;
  }

  onClose(reason: string): void {
    this.#account.close();
    this.#queued.length = this.#deferred.length = 0;
    this.#delegate.onClientClosed(this, reason);
  }

  onOutcome(requestId: number, outcome: Outcome, operation: OperationKind): void {
    this.#inFlightCount--;
    if (!this.frames.isOpen) return;
    const { frameBytesMax } = this.#delegate.limits;
    const response = this.#guardSlowReader(outcome, operation);
    const writer = this.frames.writer;
    const start = writer.length;
    encodeMessage(writer, forwardResponse(requestId, response));
    const length = writer.length - start;
    if (length > frameBytesMax) {
      writer.length = start;
      encodeMessage(
        writer,
        forwardResponse(requestId, oversizedOutcome(operation, length, frameBytesMax)),
      );
    }
    this.#pauseWhenFull();
  }

  /** Sends the response to a bulk request. */
  respond(response: BulkResponse): void {
    this.#inFlightCount--;
    if (!this.frames.isOpen) return;
    const { clientOutboundBytesMax } = this.#delegate.limits;
    const isFull = this.frames.outboundBytes >= clientOutboundBytesMax;
    // If the client is not reading, replace a large response with a rejection that it can retry.
    const isLong = response.kind !== "merge-response" && response.kind !== "bulk-rejected";
    encodeBulk(this.frames.writer, isLong && isFull ? this.#busy(response.id) : response);
    this.#pauseWhenFull();
  }

  /**
   * Closes the connection with a CLOSING frame. Every write that was started has a response by now,
   * so the frame proves to the client that its unanswered requests were not executed.
   */
  close(message: string): void {
    if (!this.frames.isOpen) return;
    if (!this.#isRelayed) encodeRejection(this.frames.writer, { code: CLOSING, message });
    this.frames.end(message);
  }

  /** Sends the layout, either on request or unsolicited. */
  sendLayout(): void {
    if (!this.frames.isOpen || this.#isRelayed) return;
    const invalid = this.frames.access?.checkToken();
    if (invalid !== undefined) {
      encodeRejection(this.frames.writer, { code: UNAUTHENTICATED, message: invalid.detail });
      return this.frames.end(invalid.detail);
    }
    this.#layoutSentInWrite = this.frames.writeCount;
    this.#layoutCoversBytes = this.frames.receivedBytes;
    encodeMessage(
      this.frames.writer,
      layoutResponse(this.#delegate.layout(), this.#delegate.isLayoutProvisional),
    );
  }

  /**
   * Replaces an outcome that carries data while the output buffer is full. A read can safely be
   * retried. A mutation cannot, so its result is replaced only after as many bytes again.
   */
  #guardSlowReader(outcome: Outcome, operation: OperationKind): Outcome {
    const { clientOutboundBytesMax } = this.#delegate.limits;
    if (this.frames.outboundBytes < clientOutboundBytesMax) {
      this.#overflowBytes = 0;
      return outcome;
    }
    const bytes = laterOutcomesOf(outcome).reduce(
      (sum, each) => sum + dataBytes(each),
      dataBytes(outcome),
    );
    if (isReadOnly(operation)) return bytes > 0 ? slowReaderOutcome() : outcome;
    if (bytes <= SMALL_RESULT_BYTES) return outcome;
    if (this.#overflowBytes >= clientOutboundBytesMax) return droppedResultOutcome();
    this.#overflowBytes += bytes;
    return outcome;
  }

  #onMessage(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind === FRAME_KIND.statusRequest) {
      this.#sendStatus();
      return decodeStatusRequest(start, end);
    }
    if (kind === FRAME_KIND.adminRequest) {
      const request = decodeAdmin("adminRequest", bytes, start, end);
      if (request === undefined || !isAdminMethod(request.method)) return false;
      return this.#handleAdmin(request.method, request);
    }
    const copy = decodeBulkRequest(kind, bytes, start, end);
    if (copy !== undefined) {
      this.#handleBulkRequest(copy);
      return true;
    }
    const message = decodeMessage(kind, bytes, start, end);
    if (message?.kind === "forward-request") {
      const { request } = message;
      if (this.#isPaused) {
        this.#queued.push({ request, sinceMs: performance.now() });
        this.#queuedBytes += heldBytes(request);
      } else {
        this.#serve(request);
      }
      return true;
    }
    if (message?.kind !== "layout-request") return false;
    const { writeCount, receivedBytes } = this.frames;
    const isAnswered =
      this.#layoutSentInWrite === writeCount || this.#layoutCoversBytes === receivedBytes;
    if (!isAnswered) this.sendLayout();
    return true;
  }

  /** A relay needs no grant, because the member checks the client's token itself. */
  #onRelayRequest(bytes: Uint8Array, start: number, end: number): false {
    const { frames } = this;
    const request = decodeRouting(FRAME_KIND.relayRequest, bytes, start, end);
    const isBusy = this.#inFlightCount > 0 || this.#isPaused || this.#isWaitingForSlice;
    if (request?.kind !== "relay-request" || isBusy) {
      frames.destroy("malformed or unexpected relay request");
      return false;
    }
    const denial = frames.access?.checkRate();
    const member =
      denial === undefined
        ? this.#delegate.reserveRelay(this, request.member)
        : { code: denial.code === "FORBIDDEN" ? UNAUTHENTICATED : "BUSY", message: denial.detail };
    if ("code" in member) {
      encodeRejection(frames.writer, member);
      frames.end(member.message);
      return false;
    }
    this.#isRelayed = true;
    new ClientRelay(frames, {
      member,
      connectTimeoutMs: this.#delegate.limits.handshakeTimeoutMs,
      account: this.#account,
      onClose: (reason) => this.onClose(reason),
    });
    return false;
  }

  #sendStatus(): void {
    if (this.#statusSentInWrite === this.frames.writeCount) return;
    this.#statusSentInWrite = this.frames.writeCount;
    const denial = this.frames.access?.checkPermission("monitor", "", "status");
    if (denial !== undefined) return this.#forbid("status", 0, denial);
    const isAdmin = this.frames.access?.allows("admin") ?? true;
    encodeStatusResponse(this.frames.writer, utf8Encode(this.#delegate.status(isAdmin)));
  }

  /**
   * Returns false if the parameters are invalid. While the output buffer is full, the method still
   * runs but its response is dropped, so a client that does not read cannot fill our memory.
   */
  #handleAdmin<Method extends AdminMethod>(method: Method, request: AdminFrame): boolean {
    const params = parseAdminParams(method, request);
    if (params === undefined) return false;
    const { id } = request;
    const { access } = this.frames;
    const ownResult = access && this.#resultForToken(access, method, params);
    const denial = ownResult
      ? access.checkRate()
      : access && this.#checkAdmin(access, method, params);
    if (denial !== undefined) {
      this.#forbid("admin", id, denial);
      return true;
    }
    const respond = (result: object): void => {
      this.#inFlightCount--;
      const isFull = this.frames.outboundBytes >= this.#delegate.limits.clientOutboundBytesMax;
      if (!this.frames.isOpen || isFull) return;
      encodeAdmin(this.frames.writer, "adminResponse", {
        id,
        method,
        json: JSON.stringify(result),
      });
      this.#pauseWhenFull();
    };
    this.#inFlightCount++;
    const result = ownResult ?? this.#delegate.admin[method](params, this.client);
    if (result instanceof Promise) void result.then(respond);
    else respond(result);
    return true;
  }

  #checkAdmin(access: TokenAccess, method: AdminMethod, params: object): Failed | undefined {
    if (method === "bucket.change") {
      const request = params as AdminParams<typeof method>;
      return access.checkBucketChange(request, this.#delegate.layout().catalogue);
    }
    // A declaration waits for its move.
    const isOfDeclaration =
      method === "bucket.await" &&
      access.allows("declare", `${(params as AdminParams<typeof method>).bucket}/`);
    const permission = isOfDeclaration ? undefined : adminPermission(method, params);
    const isCounted = permission !== "admin" && permission !== "monitor";
    return (
      (permission && access.checkPermission(permission, "", method)) ??
      (isCounted ? access.checkRate() : undefined)
    );
  }

  /** Returns the result of a method, if it follows from the grants of the token. */
  #resultForToken(access: TokenAccess, method: AdminMethod, params: object): object | undefined {
    if (method === "access.read") {
      return { isAllowed: access.allows("read", (params as AdminParams<typeof method>).prefix) };
    }
    // A token without the admin grant may declare what a bucket has already. Nothing is proposed.
    if (method !== "bucket.change" || access.allows("admin")) return undefined;
    const { bucket, change } = params as AdminParams<typeof method>;
    const { catalogue, epoch } = this.#delegate.layout();
    return catalogue.satisfies(bucket, change) ? { kind: "unchanged", epoch } : undefined;
  }

  #serve(request: ClientRequest): void {
    this.#inFlightCount++;
    const isPlain = request.operation === "get" || request.operation === "put";
    if (!isPlain || request.later.length > 0) this.#uncheckedRequests = 0;
    const denial =
      request.operation === "transaction"
        ? NO_TRANSACTIONS
        : this.frames.access?.checkRequest(request, this.#delegate.layout().catalogue);
    if (denial !== undefined) return this.onOutcome(request.id, denial, request.operation);
    this.#delegate.handleRequest(request, this, request.id);
    this.#pauseWhenFull();
  }

  /**
   * Deducts the time spent in the queue from the timeout, and fails the request if none is left.
   */
  #serveQueued({ request, sinceMs }: QueuedRequest): void {
    this.#queuedBytes -= heldBytes(request);
    const budgetMs = request.timeoutMs === 0 ? this.#delegate.requestTimeoutMs : request.timeoutMs;
    const timeoutMs = Math.floor(budgetMs - (performance.now() - sinceMs));
    if (timeoutMs >= 1) return this.#serve(withEnvelope(request, { ...request, timeoutMs }));
    this.#inFlightCount++;
    this.onOutcome(request.id, queueTimeoutOutcome(budgetMs), request.operation);
  }

  #handleBulkRequest(request: BulkRequest): void {
    const { access } = this.frames;
    const denial = access && checkBulkPermission(access, request);
    if (denial !== undefined) return this.#forbid("bulk", request.id, denial);
    this.#inFlightCount++;
    if (this.#isPaused || (!continuesRead(request) && access?.checkRate() !== undefined)) {
      return this.respond(this.#busy(request.id));
    }
    const isRechecked = access !== undefined && hasLongPolls(request);
    const requester = isRechecked ? this.#rechecking(access, request) : this;
    this.#delegate.handleBulkRequest(request, requester);
  }

  /**
   * A long poll can outlast its token, so its response is checked again. The response of a journal
   * also names the grant, within which the client's watches can share their requests.
   */
  #rechecking(access: TokenAccess, request: BulkRequest): BulkRequester {
    return {
      tokenName: access.tokenName,
      respond: (response) => {
        const denial = checkBulkPermission(access, request);
        if (denial === undefined) return this.respond(withGrant(access, request, response));
        this.#inFlightCount--;
        this.#forbid("bulk", request.id, denial);
      },
    };
  }

  #forbid(call: ForbiddenResponse["call"], id: number, { code, detail }: Failed): void {
    if (!this.frames.isOpen) return;
    const isRateLimited = code === "OVERLOADED";
    encodeAuth(this.frames.writer, { kind: "forbidden", call, id, message: detail, isRateLimited });
    this.#pauseWhenFull();
  }

  #busy(id: number): BulkResponse {
    const { epoch } = this.#delegate.layout();
    return { kind: "bulk-rejected", id, reason: "busy", epoch };
  }

  #updateAccount(): void {
    const { outboundBytes, reader } = this.frames;
    const inputBytes = reader.bufferedBytes + this.#deferredBytes + this.#queuedBytes;
    this.#account.set(outboundBytes + inputBytes + this.#valueBytes);
  }

  #pauseWhenFull(): void {
    this.#updateAccount();
    if (this.#isPaused || !this.#isFull(1)) return;
    this.#isPaused = true;
    this.frames.pause();
  }

  #isFull(share: number): boolean {
    const { clientInFlightMax, clientOutboundBytesMax } = this.#delegate.limits;
    const bytesMax = Math.min(clientOutboundBytesMax, this.#account.budget.windowBytes);
    const bytes = this.frames.outboundBytes + this.#valueBytes + this.#rowBytes;
    return this.#inFlightCount >= clientInFlightMax * share || bytes >= bytesMax * share;
  }
}

/** Returns the limit on the client connections of a node, which all tokens share fairly. */
export function createClientLimit(limits: ServerLimits): FairLimit<ClientConnection> {
  return new FairLimit(
    () => limits.clientConnectionsMax,
    (connection) =>
      connection.frames.destroy(
        "limits.clientConnectionsMax is reached, and this token has the most connections",
      ),
  );
}

/** Returns the limit on relayed connections, each of which also counts as a client. */
export function createRelayLimit(limits: ServerLimits): FairLimit<ClientConnection> {
  return new FairLimit(
    () => Math.ceil(limits.clientConnectionsMax * RELAY_SHARE),
    (connection) =>
      connection.frames.destroy("the limit of relays is reached, and this token has the most"),
  );
}

/** As on the gateways, only the start of a change feed or a stream counts toward the rate limit. */
function continuesRead(request: BulkRequest): boolean {
  if (request.kind === "rows-request") return request.message.kind !== "stream-open";
  return request.kind === "journal-request" && request.after !== FROM_NOW;
}

function hasLongPolls({ kind }: BulkRequest): boolean {
  return kind === "journal-request" || kind === "pubsub-request";
}

function withGrant(access: TokenAccess, request: BulkRequest, answer: BulkResponse): BulkResponse {
  if (request.kind !== "journal-request" || answer.kind !== "journal-response") return answer;
  const prefix = request.prefix || `${request.journal}/`;
  const covering = access.grants.filter((grant) => allows([grant], "read", prefix));
  const [widest] = covering.sort((left, right) => left.prefix.length - right.prefix.length);
  return { ...answer, grantedPrefix: widest?.prefix ?? prefix };
}

/** Returns a positive size for every outcome that has data. */
function dataBytes(outcome: Outcome): number {
  if (outcome.kind === "reply") return 1 + (outcome.command.replyBytes?.(outcome.reply) ?? 0);
  if (outcome.kind === "result") return 1 + outcome.result.length;
  if (outcome.kind !== "found") return 0;
  return outcome.siblings.reduce((sum, { value }) => sum + value.length, 1);
}

function slowReaderOutcome(): Outcome {
  const detail = "the client is not reading the responses on this connection";
  return failed("OVERLOADED", detail, { retryAfterMs: SLOW_RETRY_MS });
}

/** Every other failure code would claim that the mutation had no effect. */
function droppedResultOutcome(): Outcome {
  const detail =
    "the mutation was executed, but its result was dropped because the client is not reading " +
    "the responses on this connection; read the key instead of repeating the mutation";
  return failed("OUTCOME_UNKNOWN", detail);
}

function queueTimeoutOutcome(timeoutMs: number): Outcome {
  const detail =
    `the request timed out after ${timeoutMs} ms in the connection's queue; send fewer ` +
    "concurrent requests on this connection";
  return failed("OVERLOADED", detail, { retryAfterMs: SLOW_RETRY_MS });
}

function oversizedOutcome(operation: OperationKind, got: number, needed: number): Outcome {
  const detail =
    `the response has ${got} bytes, which exceeds the frame limit of ${needed}; ` +
    "raise limits.frameBytesMax on all nodes";
  if (isReadOnly(operation)) return failed("TOO_MANY_SIBLINGS", detail, { needed, got });
  // Every other failure code would claim that the write had no effect.
  return { ...failed("OUTCOME_UNKNOWN", detail, { needed, got }), isSettled: true };
}
