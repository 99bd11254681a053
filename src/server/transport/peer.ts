/**
 * Another node, as this one sees it: an address to dial, a connection while there is one, and what
 * was dropped.
 *
 *     down ──dial──▶ dialling ──both greeted──▶ linked ──closed──▶ down ──backoff──▶ dialling …
 *       └───────────── the peer dialled us ───────▲
 *
 * Of two nodes the one with the smaller id dials, so that there is one connection between them and
 * no race for it. A new connection replaces the old one: its dialler would not have made it if it
 * believed in the old. The node hears `hello` when the link is made and `goodbye` when it is gone,
 * never two of a kind in a row.
 */
import type { LookupFunction } from "node:net";
import type { ByteWriter } from "../../core/base/bytes.ts";
import { LAYOUT_REQUEST } from "../../core/cluster/rebalance/messages.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { PeerState, LaneName } from "../../core/node/status.ts";
import { forwardRequest, GOODBYE, hello } from "../../core/protocol/messages.ts";
import { withEnvelope } from "../../core/protocol/requests.ts";
import { FRAME_KIND, FRAME_HEADER_BYTES } from "../../core/wire/frame.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import {
  type ConnectionRejection,
  decodeRejection,
  OLDER_BOOT,
} from "../../core/wire/rejection.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { type DialDelegate, Dialer } from "../../net/tcp/dialer.ts";
import type { FrameHandler, FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import type { ServerLimits } from "../config/server-limits.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { TrafficStats } from "../runtime/traffic-stats.ts";
import { expiryOf, laneOf, OutboundLanes } from "./outbound-lanes.ts";

/** What a peer needs of the node it is connected to. */
export interface PeerDelegate {
  readonly id: NodeId;
  readonly limits: ServerLimits;
  readonly socketEnv: SocketEnv;
  /** Of a name, all the addresses it has now. */
  readonly lookup: LookupFunction;
  localHandshake(): HandshakeMessage;
  /** Who is there, if anybody whom we are connected with. */
  connectedAt(address: string): NodeId | undefined;
  /** It said in its greeting where it can be reached. */
  onPeerAddress(remote: HandshakeMessage): void;
  readonly traffic: TrafficStats;
  receive(from: NodeId, message: Message): void;
  emit(event: NodeEvent): void;
}

export class Peer implements FrameHandler, DialDelegate {
  readonly id: NodeId;
  /** Empty while nobody has told it. */
  address = "";
  /** Messages that found no connection or no room. */
  droppedCount = 0;
  readonly #delegate: PeerDelegate;
  readonly #dialer: Dialer;
  readonly #lanes: OutboundLanes;
  #problem = "";
  #connection: FrameSocket | undefined = undefined;
  #isMember = false;
  #isDropping = false;
  /** The youngest boot of this node that we met. */
  #generation = 0;
  #connectedAt = 0;
  #lastReceivedBytes = 0;
  #lastReceivedAt = 0;
  #hasSent = false;

  constructor(id: NodeId, delegate: PeerDelegate) {
    this.id = id;
    this.#delegate = delegate;
    const { limits, socketEnv } = delegate;
    this.#lanes = new OutboundLanes(socketEnv.pool, limits.outboundBytesMax);
    this.#dialer = new Dialer(socketEnv, limits, this);
  }

  get state(): PeerState {
    if (this.#connection !== undefined) return "connected";
    return this.#dialer.isDialing ? "connecting" : "down";
  }

  /** Why there is no link, as far as is known; empty when there is one. */
  get problem(): string {
    if (this.state === "connected") return "";
    if (this.#problem !== "") return this.#problem;
    if (this.address === "") return "no address is known yet";
    return this.#delegate.id < this.id
      ? "not dialled yet"
      : "it is the one to dial, and has not yet";
  }

  get isMember(): boolean {
    return this.#isMember;
  }

  get generation(): number {
    return this.#generation;
  }

  get outboundBytes(): number {
    return this.#connection === undefined ? 0 : this.#connection.outboundBytes + this.#lanes.bytes;
  }

  /** Of those, what waits for its turn. */
  get queuedBytes(): Readonly<Partial<Record<LaneName, number>>> {
    return this.#lanes.queuedBytes();
  }

  /** Requests that were not sent, since their time passed while they waited. */
  get expiredCount(): number {
    return this.#lanes.expiredCount;
  }

  /** The layout names this node: keep a connection with it. */
  addAsMember(address: string): void {
    if (this.address === "") this.address = address;
    this.#isMember = true;
    if (this.#connection === undefined && this.#dialer.isIdle) this.#connect();
  }

  /** It is said to be there now: whoever looks for it elsewhere looks there at once. */
  updateAddress(address: string): void {
    if (this.address === address) return;
    this.address = address;
    this.#problem = "";
    if (!this.#isMember || this.state === "connected") return;
    this.#dialer.reset("it has moved");
    this.#connect();
  }

  /** Somebody else's dial of it, in our name, came to nothing. */
  onProbeFailed(problem: string): void {
    if (this.state !== "connected") this.#problem = problem;
  }

  /** The layout does not name it, or we are closing. Its dial of us may still be answered. */
  disconnect(reason: string): void {
    this.#isMember = false;
    this.#dialer.cancel(reason);
    const connection = this.#connection;
    if (connection?.isOpen === true) {
      this.#lanes.flushEssential(performance.now(), connection.writer);
    }
    connection?.end(reason);
  }

  abort(reason: string): void {
    this.disconnect(reason);
    this.#connection?.destroy(reason);
  }

  /** `isPatient`: no client waits for this write. */
  send(message: Message, isLowPriority = false): void {
    const connection = this.#connection;
    if (connection === undefined || !connection.isOpen) {
      this.droppedCount++;
      return;
    }
    // While the connection takes what it is given, and this turn has not said much, nothing waits.
    const isFree = !connection.isWriting && connection.pendingBytes < this.#lanes.writeBytes;
    if (isFree) this.#encode(connection.writer, message);
    else this.#enqueue(connection, message, isLowPriority);
  }

  #enqueue(connection: FrameSocket, message: Message, isLowPriority: boolean): void {
    const lanes = this.#lanes;
    const { outboundBytes } = connection;
    const lane = lanes.laneFor(laneOf(message, isLowPriority), outboundBytes, (frames) => {
      this.droppedCount += frames;
    });
    if (lane === undefined) return this.#drop(this.outboundBytes);
    if (!this.#encode(lane.writer, message)) return;
    lane.push(expiryOf(message, performance.now()));
  }

  /** Answers whether it was a frame that the other side takes. */
  #encode(writer: ByteWriter, message: Message): boolean {
    const start = writer.length;
    encodeMessage(writer, message);
    this.#hasSent = true;
    const bytes = writer.length - start;
    if (bytes <= this.#delegate.limits.frameBytesMax) {
      this.#delegate.traffic.onSent(message.kind, bytes);
      return true;
    }
    // The other side would close the connection over it: it is this one message that cannot travel.
    writer.length = start;
    this.#drop(this.outboundBytes);
    return false;
  }

  /**
   * Looks whether the other side is still there. TCP alone takes a quarter of an hour to notice
   * that a machine is gone while bytes for it wait. `isStalled`: we were asleep ourselves, so that
   * its silence proves nothing.
   */
  checkLiveness(now: number, isStalled: boolean): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    const lastReceivedBytes = connection.receivedBytes;
    if (isStalled || !this.#hasSent || lastReceivedBytes !== this.#lastReceivedBytes) {
      this.#lastReceivedBytes = lastReceivedBytes;
      this.#lastReceivedAt = now;
      this.#hasSent = false;
      return;
    }
    const idleMs = now - this.#lastReceivedAt;
    const { peerTimeoutMs } = this.#delegate.limits;
    if (idleMs >= 2 * peerTimeoutMs) connection.destroy(`silent for ${Math.round(idleMs)} ms`);
    // Not all that we say is owed an answer; this is.
    else if (idleMs >= peerTimeoutMs) this.send(LAYOUT_REQUEST);
  }

  // The handshake

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  /**
   * Whoever dialled and whoever was dialled asks the same: is this the node, in its youngest boot?
   */
  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined {
    if (remote.nodeId !== this.id) {
      const message = `expected ${this.id} at ${this.address}, found ${remote.nodeId}`;
      return { code: "WRONG_NODE", message };
    }
    if (remote.generation < this.#generation) {
      const boots = `generation ${remote.generation}, but ${this.#generation} is known`;
      const message = `an older boot of ${this.id}: ${boots}`;
      return { code: OLDER_BOOT, message, knownGeneration: this.#generation };
    }
    return undefined;
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    if (this.#connection !== undefined) {
      const old = this.#connection;
      this.#onDisconnected("replaced by a newer connection");
      old.handler = DISCARD_HANDLER;
      old.destroy("replaced by a newer connection");
    }
    this.#connection = frames;
    this.#problem = "";
    this.#generation = remote.generation;
    this.#connectedAt = performance.now();
    this.#lastReceivedAt = this.#connectedAt;
    this.#lastReceivedBytes = frames.receivedBytes;
    this.#hasSent = false;
    this.#isDropping = false;
    frames.handler = this;
    frames.reader.limit = this.#delegate.limits.frameBytesMax;
    this.#delegate.onPeerAddress(remote);
    this.#delegate.receive(this.id, hello(remote.generation, remote.layoutEpoch, remote.gcEpoch));
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    this.#problem = formatHandshakeFailure(failure);
    emitHandshakeFailure(this.#delegate, `${this.id} at ${this.address}`, failure);
    this.#scheduleReconnect();
  }

  // The link

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const message = decodeMessage(kind, bytes, start, end);
    if (message === undefined) return this.#onUnexpectedFrame(kind, bytes, start, end);
    this.#delegate.traffic.onReceived(message.kind, FRAME_HEADER_BYTES + end - start);
    if (message.kind === "forward-request") {
      const { request } = message;
      const { id, timeoutMs, forwarded } = request;
      const envelope = { id, timeoutMs, wallMs: Date.now(), forwarded };
      this.#delegate.receive(this.id, forwardRequest(withEnvelope(request, envelope)));
    } else {
      this.#delegate.receive(this.id, message);
    }
    return true;
  }

  onWritten(): void {
    const connection = this.#connection;
    const lanes = this.#lanes;
    if (connection?.isOpen === true && lanes.frames > 0) {
      lanes.drainInto(performance.now(), connection.writer);
    }
    if (this.outboundBytes === 0) this.#isDropping = false;
  }

  onClose(reason: string): void {
    // A link that ends as soon as it was made is no success: the other side has refused us in its
    // second word.
    const { reconnectDelayMsMax } = this.#delegate.limits;
    if (performance.now() - this.#connectedAt >= reconnectDelayMsMax) this.#dialer.resetBackoff();
    this.#onDisconnected(reason);
    this.#scheduleReconnect();
  }

  #onUnexpectedFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const rejection =
      kind === FRAME_KIND.rejection ? decodeRejection(bytes, start, end) : undefined;
    if (rejection === undefined) {
      this.#connection?.destroy(`a malformed frame of kind ${kind}`);
    } else {
      emitHandshakeFailure(this.#delegate, this.id, { kind: "refused", by: "them", rejection });
      this.#connection?.end(`refused: ${rejection.code}`);
    }
    return false;
  }

  #onDisconnected(reason: string): void {
    this.#connection = undefined;
    this.#problem = `lost: ${reason}`;
    this.droppedCount += this.#lanes.clear();
    this.#delegate.emit({ kind: "peer-connection-closed", peer: this.id, reason });
    this.#delegate.receive(this.id, GOODBYE);
  }

  #drop(outboundBytes: number): void {
    this.droppedCount++;
    if (this.#isDropping) return;
    this.#isDropping = true;
    this.#delegate.emit({ kind: "sends-dropped", peer: this.id, outboundBytes });
  }

  #connect(): void {
    // Whoever is told the address later connects then.
    if (!(this.#delegate.id < this.id) || this.address === "") return;
    const address = parseAddress(this.address);
    if ("problem" in address) {
      // Of a layout that was made elsewhere: what cannot be dialled is only said.
      this.#problem = address.problem;
      return emitHandshakeFailure(this.#delegate, this.id, {
        kind: "ended",
        reason: address.problem,
      });
    }
    const other = this.#delegate.connectedAt(this.address);
    if (other !== undefined) {
      // It would take our greeting for a newer connection, and end the one that it has.
      this.#problem = `${other} is at ${this.address}`;
      return this.#scheduleReconnect();
    }
    this.#dialer.dial({ ...address, lookup: this.#delegate.lookup });
  }

  #scheduleReconnect(): void {
    if (!this.#isMember || this.#connection !== undefined || !this.#dialer.isIdle) return;
    this.#dialer.backOff(() => {
      if (this.#connection === undefined) this.#connect();
    });
  }
}

/** For a person who wonders why there is no connection. */
export function formatHandshakeFailure(failure: HandshakeFailure): string {
  if (failure.kind === "ended") return failure.reason;
  const { code, message } = failure.rejection;
  return `refused by ${failure.by === "us" ? "this node" : "it"}: ${code}: ${message}`;
}

/** A handshake that came to nothing, as a fact. */
export function emitHandshakeFailure(
  delegate: { emit(event: NodeEvent): void },
  remote: string,
  failure: HandshakeFailure,
): void {
  if (failure.kind === "ended") {
    delegate.emit({ kind: "handshake-failed", remote, reason: failure.reason });
  } else {
    const { by, rejection } = failure;
    if (rejection.code === "SELF") return;
    delegate.emit({ kind: "connection-rejected", by, remote, ...rejection });
  }
}
