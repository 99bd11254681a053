/**
 * The connection to one other node: its address, reconnection, send queue and liveness check.
 *
 *     down ──dial──▶ connecting ──handshake──▶ connected ──closed──▶ down ──backoff──▶ …
 *       └────────────── the peer dials ───────────▲
 *
 * The node with the smaller id dials, so each pair has one connection and no race for it. A new
 * connection replaces the old one, because the peer dials only if it considers the old one dead.
 * The core receives `hello` on connect and `goodbye` on disconnect, in strict alternation.
 *
 * DNS caches can return an old IP address for a restarted peer. When a probe finds the peer, the
 * next dial therefore uses the IP address of that probe instead of the name.
 */
import { isIP, type LookupFunction } from "node:net";
import { type ByteWriter, UNCOPIED_BYTES_MIN } from "../../core/base/bytes.ts";
import { LAYOUT_REQUEST } from "../../core/cluster/rebalance/messages.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { PeerState, LaneName } from "../../core/node/reports/status.ts";
import { GOODBYE, hello, type WriteMessage } from "../../core/protocol/messages.ts";
import {
  decodeFormatVersion,
  encodeFormatVersion,
  FORMAT_MAX,
} from "../../core/wire/format-version.ts";
import { FRAME_KIND, FRAME_HEADER_BYTES } from "../../core/wire/frame.ts";
import { checkFormat, commonProtocol, type HandshakeMessage } from "../../core/wire/handshake.ts";
import { decodeMessage, encodeMessage, encodeWriteHead } from "../../core/wire/message-codec.ts";
import {
  type ConnectionRejection,
  decodeRejection,
  OLDER_BOOT,
} from "../../core/wire/rejection.ts";
import {
  decodeRouting,
  encodeRouting,
  type MemberEndpoint,
} from "../../core/wire/routing-codec.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import { type DialDelegate, Dialer } from "../../net/tcp/dialer.ts";
import type { FrameHandler, FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import type { ServerLimits } from "../config/server-limits.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { TrafficStats } from "../runtime/traffic-stats.ts";
import { expiryOf, laneOf, OutboundLanes } from "./outbound-lanes.ts";

const REMOVAL_GRACE_MS = 2_000;

/** The services that a peer connection needs from the local node. */
export interface PeerDelegate {
  readonly id: NodeId;
  readonly limits: ServerLimits;
  readonly socketEnv: SocketEnv;
  /** Resolves a host name to its current addresses. */
  readonly lookup: LookupFunction;
  localHandshake(): HandshakeMessage;
  /** Returns the connected peer that has this address, if any. */
  connectedAt(address: string): NodeId | undefined;
  /** Returns the latest boot of the peer that gossip has reported. */
  gossipedBoot(id: NodeId): KnownBoot | undefined;
  /** Receives the handshake of a new connection, which contains the advertised address. */
  onPeerConnected(peer: Peer, remote: HandshakeMessage): void;
  /** Receives the endpoints at which a peer is connected to other members. */
  onEndpoints(endpoints: readonly MemberEndpoint[]): void;
  /** Receives the format version of a peer. This node supports it. */
  onFormatVersion(version: number): void;
  readonly traffic: TrafficStats;
  /** See `JournalSubsystem.clusterTime`. */
  readonly clusterTime: number;
  receive(from: NodeId, message: Message): void;
  emit(event: NodeEvent): void;
}

interface KnownBoot {
  readonly generation: number;
  /** A time at which this node already knew the boot. */
  readonly sinceMs: number;
}

export class Peer implements FrameHandler, DialDelegate {
  readonly id: NodeId;
  /** Empty until the address is known. */
  address = "";
  /** Messages dropped because there was no connection or they did not fit. */
  droppedCount = 0;
  /** The endpoint at which a peer that has dialed this node listens. A new connection clears it. */
  verifiedEndpoint: Promise<Address | undefined> | undefined = undefined;
  readonly #delegate: PeerDelegate;
  readonly #dialer: Dialer;
  readonly #lanes: OutboundLanes;
  #problem = "";
  #connection: FrameSocket | undefined = undefined;
  /** The protocol version of the connection, and the peer's highest format version. */
  #versions: { readonly protocol: number; readonly formatMax: number } | undefined = undefined;
  #attempt: FrameSocket | undefined = undefined;
  /** The endpoint for the next dial, at which a probe has just found the peer. */
  #foundAt: Address | undefined = undefined;
  #isMember = false;
  #isDropping = false;
  /** The newest boot of this peer that has connected. */
  #boot: KnownBoot = { generation: 0, sinceMs: 0 };
  #connectedAt = 0;
  #lastReceivedBytes = 0;
  #lastReceivedAt = 0;
  /** Unlike `#lastReceivedAt`, this is not reset while the connection is idle. */
  #lastSeenAt: number | undefined = undefined;
  #hasSent = false;
  /** The cluster time that was last sent on this connection. */
  #sentTime = 0;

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

  /** The last known reason that the peer is not connected. Empty while it is connected. */
  get problem(): string {
    if (this.state === "connected") return "";
    if (this.#problem !== "") return this.#problem;
    if (this.address === "") return "no address is known yet";
    return this.#delegate.id < this.id ? "not dialed yet" : "waiting for the peer to connect";
  }

  /** Time since data last arrived, to within one liveness check. Null if none ever has. */
  get lastSeenMs(): number | null {
    if (this.#hasNewData) return 0;
    return this.#lastSeenAt === undefined ? null : Math.round(performance.now() - this.#lastSeenAt);
  }

  /** Whether data has arrived since the last liveness check. */
  get #hasNewData(): boolean {
    const connection = this.#connection;
    return connection !== undefined && connection.receivedBytes !== this.#lastReceivedBytes;
  }

  /** The negotiated protocol version, or null without a connection. */
  get protocol(): number | null {
    return this.#versions?.protocol ?? null;
  }

  /** The highest format version that the peer supports, or undefined without a connection. */
  get formatMax(): number | undefined {
    return this.#versions?.formatMax;
  }

  get isMember(): boolean {
    return this.#isMember;
  }

  get generation(): number {
    return this.#boot.generation;
  }

  /** The IP address of the connection with the advertised port, if the peer advertises a name. */
  get endpoint(): Address | undefined {
    return endpointOf(this.address, this.#connection?.remoteHost);
  }

  get outboundBytes(): number {
    return this.#connection === undefined ? 0 : this.#connection.outboundBytes + this.#lanes.bytes;
  }

  /** The part of `outboundBytes` that is queued, by lane. */
  get queuedBytes(): Readonly<Partial<Record<LaneName, number>>> {
    return this.#lanes.queuedBytes();
  }

  /** Requests that timed out in the send queue and were never sent. */
  get expiredCount(): number {
    return this.#lanes.expiredCount;
  }

  /** Marks the peer as a member of the layout, and maintains a connection to it from now on. */
  addAsMember(address: string): void {
    if (this.address === "") this.address = address;
    this.#isMember = true;
    if (this.#connection === undefined && this.#dialer.isIdle) this.#connect();
  }

  /** Sets a new address. If the peer is a disconnected member, it is redialed immediately. */
  updateAddress(address: string): void {
    if (this.address === address) return;
    this.address = address;
    this.#foundAt = undefined;
    this.#problem = "";
    if (!this.#isMember || this.state === "connected") return;
    this.#dialer.reset("the peer's address has changed");
    this.#connect();
  }

  /** Dials the endpoint at which a probe has found the peer, unless a dial has reached a host. */
  onFoundAt(endpoint: Address): void {
    if (!this.#isMember || this.state === "connected" || !(this.#delegate.id < this.id)) return;
    this.#foundAt = endpoint;
    if (this.#dialer.isDialing && this.#attempt?.remoteHost !== undefined) return;
    this.#dialer.reset("the peer was found at another IP address");
    this.#connect();
  }

  /**
   * Closes the connection to an earlier boot at the same address, which may be half open. Without
   * one, it dials at once, because the peer cannot take its keys back until it is connected.
   */
  onBootSeen({ generation, address }: HandshakeMessage): void {
    if (generation <= this.generation || address !== this.address) return;
    if (this.#connection !== undefined) return this.#connection.destroy("the peer has restarted");
    if (!this.#isMember || this.#dialer.isDialing) return;
    this.#dialer.reset("the peer has restarted");
    this.#connect();
  }

  sendEndpoints(endpoints: readonly MemberEndpoint[]): void {
    if (endpoints.length === 0 || this.#connection?.isOpen !== true) return;
    encodeRouting(this.#connection.writer, { kind: "endpoints", endpoints });
  }

  /** Bypasses the lanes, so that no later message can overtake the announcement. */
  sendFormatVersion(version: number): void {
    if (this.#connection?.isOpen === true) encodeFormatVersion(this.#connection.writer, version);
  }

  /** Records why seed discovery could not reach this peer. An empty text means that it could. */
  onProbed(problem: string): void {
    if (this.state !== "connected") this.#problem = problem;
  }

  /**
   * Closes the connection and stops redialing, because the peer has left the layout or this node is
   * shutting down. An incoming connection from the peer may still be accepted.
   */
  disconnect(reason: string): void {
    this.#isMember = false;
    this.#dialer.cancel(reason);
    const connection = this.#connection;
    if (connection?.isOpen === true) {
      this.#sendTime(connection);
      this.#lanes.flushEssential(performance.now(), connection.writer);
    }
    connection?.end(reason);
  }

  /** Disconnects once the peer has had time to finish the requests that it forwards. */
  removeAsMember(): void {
    const [reason, connection] = ["no longer a member", this.#connection];
    if (!this.#isMember || connection === undefined) return this.disconnect(reason);
    this.#isMember = false;
    this.#dialer.cancel(reason);
    setTimeout(() => {
      if (!this.#isMember && this.#connection === connection) this.disconnect(reason);
    }, REMOVAL_GRACE_MS).unref();
  }

  abort(reason: string): void {
    this.disconnect(reason);
    this.#connection?.destroy(reason);
  }

  /** Sends or queues a message. `isLowPriority` means that no client is waiting for it. */
  send(message: Message, isLowPriority = false): void {
    const connection = this.#connection;
    if (connection === undefined || !connection.isOpen) {
      this.droppedCount++;
      return;
    }
    // Bypass the lanes if no write is in progress and little has been buffered in this tick.
    const isFree = !connection.isWriting && connection.pendingBytes < this.#lanes.writeBytes;
    if (!isFree) return this.#enqueue(connection, message, isLowPriority);
    this.#sendTime(connection);
    if (message.kind === "write" && message.delta.length >= UNCOPIED_BYTES_MIN) {
      this.#sendUncopied(connection, message);
    } else this.#encode(connection.writer, message);
  }

  /** Call this before any message enters the connection. The time never waits in a lane. */
  #sendTime(connection: FrameSocket): void {
    const time = this.#delegate.clusterTime;
    if (time === this.#sentTime) return;
    this.#sentTime = time;
    this.#encode(connection.writer, { kind: "clock", time });
  }

  /** The delta exceeds `writeBytes`, so later messages wait in the lanes for the next write. */
  #sendUncopied(connection: FrameSocket, message: WriteMessage): void {
    const { writer } = connection;
    const start = writer.length;
    encodeWriteHead(writer, message);
    if (this.#commit(writer, start, message, message.delta.length)) {
      connection.attach(message.delta);
    }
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

  /** Returns false, and drops the message, if it exceeds the frame limit. */
  #encode(writer: ByteWriter, message: Message): boolean {
    const start = writer.length;
    encodeMessage(writer, message);
    return this.#commit(writer, start, message, 0);
  }

  /** Counts the frame that begins at `start`, or removes it and returns false if it is too long. */
  #commit(writer: ByteWriter, start: number, message: Message, trailingBytes: number): boolean {
    this.#hasSent = true;
    const bytes = writer.length + trailingBytes - start;
    if (bytes <= this.#delegate.limits.frameBytesMax) {
      this.#delegate.traffic.onSent(message.kind, bytes);
      return true;
    }
    // The peer would close the connection on an oversized frame, so drop only this message.
    writer.length = start;
    this.#drop(this.outboundBytes);
    return false;
  }

  /**
   * Closes the connection if the peer is unresponsive. With unacknowledged data, TCP alone takes
   * about 15 minutes to detect a dead machine. `isStalled` means that this process was paused, so
   * the lack of traffic proves nothing.
   */
  checkLiveness(now: number, isStalled: boolean): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    if (this.#hasNewData) this.#lastSeenAt = now;
    if (isStalled || !this.#hasSent || this.#hasNewData) {
      this.#lastReceivedBytes = connection.receivedBytes;
      this.#lastReceivedAt = now;
      this.#hasSent = false;
      return;
    }
    const idleMs = now - this.#lastReceivedAt;
    const { peerTimeoutMs } = this.#delegate.limits;
    if (idleMs >= 2 * peerTimeoutMs) {
      connection.destroy(`unresponsive for ${Math.round(idleMs)} ms`);
    } else if (idleMs >= peerTimeoutMs) {
      // Not every message gets a response. A layout request does, so it serves as a ping.
      this.send(LAYOUT_REQUEST);
    }
  }

  // Handshake

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  /** Checks the peer's id and rejects older boots, for both outgoing and incoming connections. */
  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined {
    if (remote.nodeId !== this.id) {
      const message = `expected ${this.id} at ${this.address}, found ${remote.nodeId}`;
      return { code: "WRONG_NODE", message };
    }
    // Gossip counts too. The failure detector would otherwise ignore a boot that is connected.
    const gossiped = this.#delegate.gossipedBoot(this.id) ?? this.#boot;
    const { generation, sinceMs } = gossiped.generation > this.generation ? gossiped : this.#boot;
    if (remote.generation >= generation) return undefined;
    const boots = `generation ${remote.generation}, but ${generation} is known`;
    const message = `an older boot of ${this.id}: ${boots}`;
    const knownForMs = Math.floor(performance.now() - sinceMs);
    return { code: OLDER_BOOT, message, knownGeneration: generation, knownForMs };
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    if (this.#connection !== undefined) {
      const old = this.#connection;
      this.#onDisconnected("replaced by a newer connection");
      old.handler = DISCARD_HANDLER;
      old.destroy("replaced by a newer connection");
    }
    this.#connection = frames;
    const local = this.localHandshake();
    this.#versions = { protocol: commonProtocol(local, remote)!, formatMax: remote.formatMax };
    this.verifiedEndpoint = undefined;
    this.#attempt = undefined;
    this.#foundAt = undefined;
    this.#problem = "";
    if (remote.generation !== this.generation) {
      this.#boot = { generation: remote.generation, sinceMs: performance.now() };
    }
    this.#connectedAt = performance.now();
    this.#lastReceivedAt = this.#connectedAt;
    this.#lastSeenAt = this.#connectedAt;
    this.#lastReceivedBytes = frames.receivedBytes;
    this.#hasSent = false;
    this.#isDropping = false;
    frames.handler = this;
    frames.reader.limit = this.#delegate.limits.frameBytesMax;
    if (local.formatVersion > remote.formatVersion) this.sendFormatVersion(local.formatVersion);
    this.#sentTime = 0;
    this.#sendTime(frames);
    this.#delegate.onPeerConnected(this, remote);
    this.#delegate.receive(
      this.id,
      hello(remote.generation, remote.layoutEpoch, remote.gcEpoch, remote.clock),
    );
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    this.#problem = formatHandshakeFailure(failure);
    emitHandshakeFailure(this.#delegate, `${this.id} at ${this.address}`, failure);
    this.#scheduleReconnect();
  }

  // Established connection

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const message = decodeMessage(kind, bytes, start, end);
    if (message === undefined) return this.#onTransportFrame(kind, bytes, start, end);
    this.#delegate.traffic.onReceived(message.kind, FRAME_HEADER_BYTES + end - start);
    this.#delegate.receive(this.id, message);
    return true;
  }

  onWritten(): void {
    const connection = this.#connection;
    const lanes = this.#lanes;
    if (connection?.isOpen === true && lanes.frames > 0) {
      this.#sendTime(connection);
      lanes.drainInto(performance.now(), connection.writer);
    }
    if (this.outboundBytes === 0) this.#isDropping = false;
  }

  onClose(reason: string): void {
    // Keep backing off after a short-lived connection: the peer probably rejected this node right
    // after the handshake.
    const { reconnectDelayMsMax } = this.#delegate.limits;
    if (performance.now() - this.#connectedAt >= reconnectDelayMsMax) this.#dialer.resetBackoff();
    this.#onDisconnected(reason);
    this.#scheduleReconnect();
  }

  #onTransportFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const routing = decodeRouting(kind, bytes, start, end);
    if (routing?.kind === "endpoints") {
      this.#delegate.onEndpoints(routing.endpoints);
      return true;
    }
    const version =
      kind === FRAME_KIND.formatVersion ? decodeFormatVersion(bytes, start, end) : undefined;
    if (version !== undefined) return this.#onFormatVersion(version);
    const rejection =
      kind === FRAME_KIND.rejection ? decodeRejection(bytes, start, end) : undefined;
    if (rejection === undefined) {
      this.#connection?.destroy(`malformed frame of kind ${kind}`);
    } else {
      emitHandshakeFailure(this.#delegate, this.id, { kind: "refused", by: "them", rejection });
      this.#connection?.end(`rejected: ${rejection.code}`);
    }
    return false;
  }

  /** The version can be too high if the upgrade was finalized during the handshake. */
  #onFormatVersion(version: number): boolean {
    const unsupported = checkFormat(version, this.#delegate.id, FORMAT_MAX);
    if (unsupported === undefined) this.#delegate.onFormatVersion(version);
    else this.#connection?.destroy(unsupported.message);
    return unsupported === undefined;
  }

  #onDisconnected(reason: string): void {
    if (this.#hasNewData) this.#lastSeenAt = performance.now();
    this.#connection = undefined;
    this.#versions = undefined;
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
    // Only the smaller id dials. If the address is unknown, `updateAddress` connects later.
    if (!(this.#delegate.id < this.id) || this.address === "") return;
    const address = parseAddress(this.address);
    if ("problem" in address) {
      // Report an invalid address instead of throwing, because it came from another node's layout.
      this.#problem = address.problem;
      return emitHandshakeFailure(this.#delegate, this.id, {
        kind: "ended",
        reason: address.problem,
      });
    }
    const other = this.#delegate.connectedAt(this.address);
    if (other !== undefined) {
      // Do not dial an address at which another peer is connected. That peer would treat the
      // handshake as a newer connection and close the existing one.
      this.#problem = `${other} is at ${this.address}`;
      return this.#scheduleReconnect();
    }
    const target = this.#foundAt ?? address;
    this.#foundAt = undefined;
    this.#attempt = this.#dialer.dial({ ...target, lookup: this.#delegate.lookup });
  }

  #scheduleReconnect(): void {
    if (!this.#isMember || this.#connection !== undefined || !this.#dialer.isIdle) return;
    this.#dialer.backOff(() => {
      if (this.#connection === undefined) this.#connect();
    });
  }
}

/** Combines an IP address with the advertised port. Undefined unless the node advertises a name. */
export function endpointOf(advertised: string, host: string | undefined): Address | undefined {
  const address = parseAddress(advertised);
  if (host === undefined || "problem" in address || isIP(address.host) !== 0) return undefined;
  return { host, port: address.port };
}

/** Describes a handshake failure for status output and logs. */
export function formatHandshakeFailure(failure: HandshakeFailure): string {
  if (failure.kind === "ended") return failure.reason;
  const { code, message } = failure.rejection;
  return `rejected by ${failure.by === "us" ? "this node" : "the peer"}: ${code}: ${message}`;
}

/** Emits the event for a failed handshake, unless the node merely connected to itself. */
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
