/**
 * A client's connection to one address: dialled when somebody wants it, dialled again when somebody
 * wants it later.
 *
 *     idle ──connect──▶ dialling ──greeted──▶ ready ──closed──▶ idle, until retryAt at least
 *
 * It keeps no requests and no timers of its own. Whoever sends decides what a loss means for what
 * was sent, and asks `connect` again when it would like to use it; between two failures that is
 * answered with patience (backoff).
 */
import { utf8Decode } from "../../core/base/utf8.ts";
import { LAYOUT_REQUEST } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import {
  type AdminFrame,
  decodeAdmin,
  decodeStatusResponse,
  encodeAdmin,
  encodeStatusRequest,
} from "../../core/wire/admin.ts";
import {
  type BulkResponse,
  type BulkRequestBody,
  decodeBulkResponse,
  encodeBulk,
} from "../../core/wire/bulk-codec.ts";
import { FRAME_KIND } from "../../core/wire/frame.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import { type ConnectionRejection, CLOSING, decodeRejection } from "../../core/wire/rejection.ts";
import type { Address } from "../../net/tcp/address.ts";
import { type DialDelegate, Dialer, type DialLimits } from "../../net/tcp/dialer.ts";
import type { FrameHandler, FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { HandshakeFailure } from "../../net/tcp/handshake.ts";
import { type CallCodec, CallTable } from "./call-table.ts";
import { LatencyTracker } from "./latency-tracker.ts";

const COPY_CODEC: CallCodec<BulkRequestBody, BulkResponse> = {
  encode: (writer, id, request) => encodeBulk(writer, { ...request, id }),
  decode: decodeBulkResponse,
};

type AdminCall = Omit<AdminFrame, "id">;

const ADMIN_CODEC: CallCodec<AdminCall, AdminFrame> = {
  encode: (writer, id, call) => encodeAdmin(writer, "adminRequest", { ...call, id }),
  decode: (kind, bytes, start, end) =>
    kind === FRAME_KIND.adminResponse ? decodeAdmin("adminResponse", bytes, start, end) : undefined,
};

export interface ConnectionLimits extends DialLimits {
  readonly frameBytesMax: number;
}

export interface ConnectionDelegate {
  readonly socketEnv: SocketEnv;
  readonly limits: ConnectionLimits;
  localHandshake(): HandshakeMessage;
  onReady(connection: Connection, peerHello: HandshakeMessage): void;
  onResponse(connection: Connection, id: number, outcome: Outcome): void;
  onLayout(layout: Layout): void;
  /** Once for each end of a dial or of a connection that was ready. */
  onLost(connection: Connection, reason: string): void;
}

/** Bytes that wait so long without any coming back wait for nobody. */
const STUCK_MS = 10_000;

/** A node without its peers is left alone for so long, then tried again, and longer each time. */
const ISOLATED_MS_MIN = 500;
const ISOLATED_MS_MAX = 8_000;

export class Connection implements FrameHandler, DialDelegate {
  readonly address: Address;
  /** Who answered there last. */
  node: NodeId | undefined = undefined;
  /** Why it ended last. */
  lossReason = "not tried yet";
  /** The name of the refusal, if the last end was one. */
  rejectionCode: string | undefined = undefined;
  readonly latencyTracker: LatencyTracker = new LatencyTracker();
  readonly #delegate: ConnectionDelegate;
  readonly #dialer: Dialer;
  readonly #statusWaiters: ((json: string | undefined) => void)[] = [];
  readonly #copies: CallTable<BulkRequestBody, BulkResponse> = new CallTable(COPY_CODEC);
  readonly #adminCalls: CallTable<AdminCall, AdminFrame> = new CallTable(ADMIN_CODEC);
  #frames: FrameSocket | undefined = undefined;
  #isReady = false;
  #isLeaving = false;
  #isLayoutRequested = false;
  #isolatedUntil = 0;
  #isolatedMs = ISOLATED_MS_MIN;
  #suspectBytes = -1;
  #suspectAt = 0;
  #timedOut = false;
  #hasClosed = false;

  constructor(address: Address, delegate: ConnectionDelegate) {
    this.address = address;
    this.#delegate = delegate;
    this.#dialer = new Dialer(delegate.socketEnv, delegate.limits, this);
  }

  /** It was given up by this side: its node may be there, and have too much to do. */
  get timedOut(): boolean {
    return this.#timedOut;
  }

  /** Its node was closed in order: what it has not answered has changed nothing. */
  get hasClosed(): boolean {
    return this.#hasClosed;
  }

  /** Its node could not reach enough others lately: another owner may. */
  get isIsolated(): boolean {
    return performance.now() < this.#isolatedUntil;
  }

  /** A request was answered: did its node reach enough others? */
  onQuorumResult(isEnough: boolean): void {
    if (isEnough) {
      this.#isolatedMs = ISOLATED_MS_MIN;
      this.#isolatedUntil = 0;
    } else if (!this.isIsolated) {
      this.#isolatedUntil = performance.now() + this.#isolatedMs;
      this.#isolatedMs = Math.min(this.#isolatedMs * 2, ISOLATED_MS_MAX);
    }
  }

  get isReady(): boolean {
    return this.#isReady && this.#frames!.isOpen;
  }

  /** Whether its node takes requests. One that is being closed answers those that it has. */
  get isServing(): boolean {
    return this.isReady && !this.#isLeaving;
  }

  /** Its node has said that it is being closed. */
  onLeaving(): void {
    this.#isLeaving = true;
  }

  /**
   * When a `connect` would dial: at once, at some instant, or (undefined) not before this dial has
   * ended.
   */
  get retryAt(): number | undefined {
    return this.#frames === undefined ? this.#dialer.retryAt : undefined;
  }

  get outboundBytes(): number {
    return this.#frames?.outboundBytes ?? 0;
  }

  get receivedBytes(): number {
    return this.#frames?.receivedBytes ?? 0;
  }

  /** Dials, unless it is there, under way, or failed a moment ago. */
  connect(): void {
    if (this.#frames !== undefined || performance.now() < this.#dialer.retryAt) return;
    this.#frames = this.#dialer.dial(this.address);
  }

  /** Only when ready. What cannot be encoded throws, and leaves no trace in the buffer. */
  send(message: Message): void {
    const writer = this.#frames!.writer;
    const start = writer.length;
    try {
      encodeMessage(writer, message);
    } catch (error) {
      writer.length = start;
      throw error;
    }
  }

  requestLayout(): void {
    if (this.#isLayoutRequested || !this.isReady) return;
    this.#isLayoutRequested = true;
    this.send(LAYOUT_REQUEST);
  }

  /**
   * Connects if need be. Hands over the node's status, or undefined when the connection fails or
   * ends first.
   */
  requestStatus(waiter: (json: string | undefined) => void): void {
    this.connect();
    if (this.#frames === undefined) return waiter(undefined);
    this.#statusWaiters.push(waiter);
    if (this.isReady) encodeStatusRequest(this.#frames.writer);
  }

  /**
   * Connects if need be. Answers how to give the question up; the connection may have ended before
   * it was asked.
   */
  requestCopy(
    request: BulkRequestBody,
    onResponse: (response: BulkResponse | undefined) => void,
  ): () => void {
    return this.#call(this.#copies, request, onResponse);
  }

  /** Like `requestCopy`, for an admin method. */
  requestAdmin(
    call: AdminCall,
    onResponse: (response: AdminFrame | undefined) => void,
  ): () => void {
    return this.#call(this.#adminCalls, call, onResponse);
  }

  /**
   * A deadline has passed since so many bytes were received. If nothing came after it, the other
   * side is gone, whatever TCP believes; but while our own bytes still wait to leave, the way may
   * just be narrow, and it gets more time.
   */
  suspect(receivedBytesBefore: number): void {
    const { receivedBytes } = this;
    if (receivedBytes !== receivedBytesBefore) return;
    const now = performance.now();
    if (this.outboundBytes > 0 && this.#suspectBytes !== receivedBytes) {
      this.#suspectBytes = receivedBytes;
      this.#suspectAt = now;
    }
    if (this.outboundBytes > 0 && now - this.#suspectAt < STUCK_MS) return;
    this.#timedOut = true;
    this.destroy("it fell silent");
  }

  /** A dial that is still under way has nothing to say, and is not waited for. */
  end(reason: string): void {
    if (this.#isReady) this.#frames?.end(reason);
    else this.#frames?.destroy(reason);
  }

  destroy(reason: string): void {
    this.#frames?.destroy(reason);
  }

  // The handshake

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  onHandshakeComplete(frames: FrameSocket, peerHello: HandshakeMessage): void {
    frames.handler = this;
    frames.reader.limit = this.#delegate.limits.frameBytesMax;
    this.#isReady = true;
    this.#isLeaving = false;
    this.#isLayoutRequested = false;
    this.#suspectBytes = -1;
    this.#timedOut = false;
    this.#hasClosed = false;
    this.#dialer.resetBackoff();
    this.rejectionCode = undefined;
    this.node = peerHello.nodeId as NodeId;
    if (this.#statusWaiters.length > 0) encodeStatusRequest(frames.writer);
    this.#copies.sendAll(frames.writer);
    this.#adminCalls.sendAll(frames.writer);
    this.#delegate.onReady(this, peerHello);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    if (failure.kind === "ended") return this.#onLost(failure.reason);
    this.rejectionCode = failure.rejection.code;
    this.#onLost(reasonOf(failure.rejection));
  }

  // The connection

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind === FRAME_KIND.statusResponse) return this.#onStatus(bytes, start, end);
    const message = decodeMessage(kind, bytes, start, end);
    if (message?.kind === "forward-response") {
      this.#delegate.onResponse(this, message.id, message.outcome);
    } else if (message?.kind === "layout-response") {
      this.#isLayoutRequested = false;
      this.#delegate.onLayout(message.layout);
    } else if (!this.#isCallResponse(kind, bytes, start, end)) {
      const rejection =
        kind === FRAME_KIND.rejection ? decodeRejection(bytes, start, end) : undefined;
      this.#hasClosed = rejection?.code === CLOSING;
      this.destroy(
        rejection === undefined ? `a strange frame of kind ${kind}` : reasonOf(rejection),
      );
      return false;
    }
    return true;
  }

  onWritten(): void {}

  onClose(reason: string): void {
    this.#onLost(reason);
  }

  #isCallResponse(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    return (
      this.#copies.onFrame(kind, bytes, start, end) ||
      this.#adminCalls.onFrame(kind, bytes, start, end)
    );
  }

  #call<Request, Response extends { readonly id: number }>(
    calls: CallTable<Request, Response>,
    request: Request,
    onResponse: (response: Response | undefined) => void,
  ): () => void {
    this.connect();
    if (this.#frames === undefined) {
      onResponse(undefined);
      return () => {};
    }
    const id = calls.send(request, this.isReady ? this.#frames.writer : undefined, onResponse);
    return () => calls.abandon(id);
  }

  #onStatus(bytes: Uint8Array, start: number, end: number): boolean {
    const document = decodeStatusResponse(bytes, start, end);
    const json = document === undefined ? undefined : utf8Decode(document, 0, document.length);
    // One answer tells all who asked before it.
    for (const waiter of this.#statusWaiters.splice(0)) waiter(json);
    return true;
  }

  #onLost(reason: string): void {
    this.#frames = undefined;
    this.#isReady = false;
    this.latencyTracker.onLost();
    this.lossReason = reason;
    this.#dialer.backOff();
    for (const waiter of this.#statusWaiters.splice(0)) waiter(undefined);
    this.#copies.onLost();
    this.#adminCalls.onLost();
    this.#delegate.onLost(this, reason);
  }
}

function reasonOf({ code, message }: ConnectionRejection): string {
  return `${code}: ${message}`;
}
