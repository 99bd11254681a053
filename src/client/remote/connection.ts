/**
 * A client's connection to one address, which is dialed and redialed on demand.
 *
 *     idle ──connect──▶ dialing ──handshake──▶ ready ──closed──▶ idle, at least until retryAt
 *
 * It does not track key requests or redial by itself. The sender decides how to handle requests on
 * a lost connection, and calls `connect` when it needs the connection again. `connect` does nothing
 * during the backoff after a failure.
 */
import type { LookupFunction, Socket } from "node:net";
import { utf8Decode } from "../../core/base/utf8.ts";
import { ByteReader } from "../../core/base/bytes.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { ForwardRequest } from "../../core/protocol/messages.ts";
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
import { decodeAuth } from "../../core/wire/auth-codec.ts";
import { FRAME_KIND } from "../../core/wire/frame.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import {
  decodeResponse,
  encodeClientRequest,
  encodeLayoutRequest,
} from "../../core/wire/client-codec.ts";
import { type ConnectionRejection, CLOSING, decodeRejection } from "../../core/wire/rejection.ts";
import type { Address } from "../../net/tcp/address.ts";
import { type DialDelegate, Dialer, type DialLimits } from "../../net/tcp/dialer.ts";
import type { FrameHandler, FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { HandshakeFailure } from "../../net/tcp/handshake.ts";
import { type CallCodec, type CallResponse, CallTable } from "./call-table.ts";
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
  /** Resolves host names. The default is the system's resolver. */
  readonly lookup?: LookupFunction | undefined;
  localHandshake(): HandshakeMessage;
  onReady(connection: Connection, peerHello: HandshakeMessage): void;
  onResponse(connection: Connection, id: number, outcome: Outcome): void;
  onLayout(layout: Layout, isProvisional: boolean): void;
  /** Called once for each failed dial and each lost connection. */
  onLost(connection: Connection, reason: string): void;
}

/** A connection with unsent bytes is considered dead after receiving nothing for this long. */
const STUCK_MS = 10_000;

/** A node that misses a quorum is avoided for this long, doubling each time it happens again. */
const ISOLATED_MS_MIN = 500;
const ISOLATED_MS_MAX = 8_000;

export class Connection implements FrameHandler, DialDelegate {
  address: Address;
  /** The node that completed the latest handshake. */
  node: NodeId | undefined = undefined;
  dialedAt = 0;
  /** The reason for the latest disconnect. */
  lossReason = "not tried yet";
  /** The code of the latest handshake rejection, until a handshake succeeds. */
  rejectionCode: string | undefined = undefined;
  /** When requests for keys left the node because it was late. Its next response clears this. */
  lateSince: number | undefined = undefined;
  /** When the `SilenceDetector` found the node silent. Any frame or handshake clears this. */
  silentSince: number | undefined = undefined;
  /** The shortest time that the handshake or a call has taken on this connection. */
  roundTripMs = 0;
  readonly latencyTracker: LatencyTracker = new LatencyTracker();
  readonly #delegate: ConnectionDelegate;
  readonly #dialer: Dialer;
  readonly #statusWaiters: ((json: CallResponse<string>) => void)[] = [];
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
  #writeCountAtLoss = 0;
  #timedOut = false;
  #hasClosed = false;

  constructor(address: Address, delegate: ConnectionDelegate) {
    this.address = address;
    this.#delegate = delegate;
    this.#dialer = new Dialer(delegate.socketEnv, delegate.limits, this);
  }

  get isSilent(): boolean {
    return this.silentSince !== undefined;
  }

  /** Set while requests for keys prefer any other node. */
  get avoidedSince(): number | undefined {
    return this.lateSince ?? this.silentSince;
  }

  /** False if a lack of responses says nothing about the node. */
  get canFallSilent(): boolean {
    return true;
  }

  /** Whether the client closed the connection after a timeout. The node may just be overloaded. */
  get timedOut(): boolean {
    return this.#timedOut;
  }

  /** Whether the node shut down gracefully, in which case unanswered requests had no effect. */
  get hasClosed(): boolean {
    return this.#hasClosed;
  }

  /** Whether the node recently missed a quorum. Another replica may reach more peers. */
  get isIsolated(): boolean {
    return performance.now() < this.#isolatedUntil;
  }

  /** Records whether the node reached a quorum for a request. */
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

  get isDialing(): boolean {
    return this.#frames !== undefined && !this.#isReady;
  }

  /** The IP address that the connection has reached. */
  get remoteHost(): string | undefined {
    return this.#frames?.remoteHost;
  }

  /**
   * Whether the node accepts new requests. A node that is shutting down only finishes pending ones.
   */
  get isServing(): boolean {
    return this.isReady && !this.#isLeaving;
  }

  /** Records that the node has reported that it is shutting down. */
  onLeaving(): void {
    this.#isLeaving = true;
  }

  /** The earliest time at which `connect` dials, or undefined while dialing or connected. */
  get retryAt(): number | undefined {
    return this.#frames === undefined ? this.#dialer.retryAt : undefined;
  }

  get outboundBytes(): number {
    return this.#frames?.outboundBytes ?? 0;
  }

  get receivedBytes(): number {
    return this.#frames?.receivedBytes ?? 0;
  }

  /** The number of the socket write that will carry the next message. */
  get nextWrite(): number {
    return this.#frames?.writeCount ?? 0;
  }

  /** Whether the node may have received a write of the connection that was just lost. */
  mayHaveSent(write: number): boolean {
    return write < this.#writeCountAtLoss;
  }

  /** Dials, unless the connection is open, being dialed, or backing off. */
  connect(): void {
    if (this.#frames !== undefined || performance.now() < this.#dialer.retryAt) return;
    this.dial();
  }

  /** Starts a handshake on a new TCP connection, or on the open connection `socket`. */
  protected dial(socket?: Socket): void {
    const { host, port } = this.address;
    const { lookup } = this.#delegate;
    this.dialedAt = performance.now();
    this.#frames = this.#dialer.dial({
      host,
      port,
      ...(lookup && { lookup }),
      ...(socket && { socket }),
    });
    this.#frames.unref();
  }

  /**
   * Requires a ready connection. If encoding throws, the partial frame is removed from the buffer.
   */
  send(message: ForwardRequest): void {
    const writer = this.#frames!.writer;
    const start = writer.length;
    try {
      encodeClientRequest(writer, message);
    } catch (error) {
      writer.length = start;
      throw error;
    }
  }

  requestLayout(): void {
    if (this.#isLayoutRequested || !this.isReady) return;
    this.#isLayoutRequested = true;
    encodeLayoutRequest(this.#frames!.writer);
  }

  /** Requires a ready connection. The waiter gets undefined on a disconnect. */
  requestStatus(waiter: (json: CallResponse<string>) => void): void {
    this.#statusWaiters.push(waiter);
    encodeStatusRequest(this.#frames!.writer);
  }

  /** Sends a bulk request on a ready connection, and returns a function that abandons it. */
  requestCopy(
    request: BulkRequestBody,
    onResponse: (response: CallResponse<BulkResponse>) => void,
  ): () => void {
    return this.#call(this.#copies, request, onResponse);
  }

  /** Like `requestCopy`, for an admin method. */
  requestAdmin(
    call: AdminCall,
    onResponse: (response: CallResponse<AdminFrame>) => void,
  ): () => void {
    return this.#call(this.#adminCalls, call, onResponse);
  }

  /**
   * Handles a request timeout. If nothing was received since the request was sent, the peer is
   * considered dead, regardless of the TCP state. While outbound bytes are still queued, the
   * network may just be slow, so the connection gets `STUCK_MS` more.
   */
  suspect(receivedBytesBefore: number): void {
    const { receivedBytes } = this;
    if (receivedBytes !== receivedBytesBefore || !this.canFallSilent) return;
    const now = performance.now();
    if (this.outboundBytes > 0 && this.#suspectBytes !== receivedBytes) {
      this.#suspectBytes = receivedBytes;
      this.#suspectAt = now;
    }
    if (this.outboundBytes > 0 && now - this.#suspectAt < STUCK_MS) return;
    this.#timedOut = true;
    this.destroy("the node stopped responding");
  }

  /** Closes gracefully. A dial in progress has nothing to flush and is closed immediately. */
  end(reason: string): void {
    if (this.#isReady) this.#frames?.end(reason);
    else this.#frames?.destroy(reason);
  }

  destroy(reason: string): void {
    this.#frames?.destroy(reason);
  }

  // Handshake callbacks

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
    this.silentSince = undefined;
    this.roundTripMs = performance.now() - this.dialedAt;
    this.#dialer.resetBackoff();
    this.rejectionCode = undefined;
    this.node = peerHello.nodeId as NodeId;
    this.#delegate.onReady(this, peerHello);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    if (failure.kind === "ended") return this.#onLost(failure.reason);
    this.rejectionCode = failure.rejection.code;
    this.#onLost(reasonOf(failure.rejection));
  }

  // Frame callbacks

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    this.silentSince = undefined;
    if (kind === FRAME_KIND.statusResponse) return this.#onStatus(bytes, start, end);
    const message = decodeResponse(kind, new ByteReader(bytes, start, end));
    if (message?.kind === "forward-response") {
      this.lateSince = undefined;
      this.#delegate.onResponse(this, message.id, message.outcome);
    } else if (message?.kind === "layout-response") {
      this.#isLayoutRequested = false;
      this.#delegate.onLayout(message.layout, message.isProvisional);
    } else if (!this.#isCallResponse(kind, bytes, start, end)) {
      const rejection =
        kind === FRAME_KIND.rejection ? decodeRejection(bytes, start, end) : undefined;
      this.#hasClosed = rejection?.code === CLOSING;
      this.destroy(
        rejection === undefined ? `unexpected frame of kind ${kind}` : reasonOf(rejection),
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
    const denial = decodeAuth(kind, bytes, start, end);
    if (denial?.kind === "forbidden") {
      if (denial.call === "bulk") this.#copies.settle(denial);
      else if (denial.call === "admin") this.#adminCalls.settle(denial);
      else for (const waiter of this.#statusWaiters.splice(0)) waiter(denial);
      return true;
    }
    return (
      this.#copies.onFrame(kind, bytes, start, end) ||
      this.#adminCalls.onFrame(kind, bytes, start, end)
    );
  }

  #call<Request, Response extends { readonly id: number }>(
    calls: CallTable<Request, Response>,
    request: Request,
    onResponse: (response: CallResponse<Response>) => void,
  ): () => void {
    const sentAt = performance.now();
    const id = calls.send(request, this.#frames!.writer, (response) => {
      if (response) this.roundTripMs = Math.min(this.roundTripMs, performance.now() - sentAt);
      onResponse(response);
    });
    return () => calls.abandon(id);
  }

  #onStatus(bytes: Uint8Array, start: number, end: number): boolean {
    const document = decodeStatusResponse(bytes, start, end);
    const json = document === undefined ? undefined : utf8Decode(document, 0, document.length);
    // One response serves all current waiters.
    for (const waiter of this.#statusWaiters.splice(0)) waiter(json);
    return true;
  }

  #onLost(reason: string): void {
    this.#writeCountAtLoss = this.nextWrite;
    this.#frames = undefined;
    this.#isReady = false;
    this.lateSince = undefined;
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
