/**
 * The TCP transport between overlay nodes. It reuses the frames, handshake and listener of cluster
 * nodes.
 *
 *     our requests  ──▶ outbound connection ──▶ replies return on the same connection
 *     our replies   ◀── inbound connection  ◀── their requests
 *
 * It uses TCP rather than UDP because a record can have 256 KiB, and because a reply on a dialed
 * connection proves the peer's address. This prevents address spoofing and traffic amplification.
 *
 * Idle connections are closed and dialed again on demand. A node has hundreds of contacts but uses
 * only a few at a time.
 */
import type { Contact, KademliaMessage } from "../core/kademlia/messages.ts";
import type { OverlayDestination } from "../core/kademlia/env.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import { FRAME_KIND } from "../core/wire/frame.ts";
import type { HandshakeMessage } from "../core/wire/handshake.ts";
import { decodeKademlia } from "../core/wire/kademlia-codec.ts";
import type { ConnectionRejection } from "../core/wire/rejection.ts";
import { parseAddress } from "../net/tcp/address.ts";
import { dialNode } from "../net/tcp/dialer.ts";
import { Drain } from "../net/tcp/drain.ts";
import type { FrameSocket, SocketEnv } from "../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../net/tcp/handshake.ts";
import type { TransportEvent } from "../server/runtime/events.ts";
import type { NodeListener, ListenerDelegate } from "../server/transport/listener.ts";
import { emitHandshakeFailure } from "../server/transport/peer.ts";
import { OverlayConnection, type OverlayConnectionDelegate } from "./overlay-connection.ts";

/** Receives the transport's messages and events. */
export interface OverlayTransportDelegate {
  localHandshake(): HandshakeMessage;
  /** Receives a message. A reply must be sent on `connection`. */
  onMessage(from: NodeId, message: KademliaMessage, connection: OverlayConnection): void;
  /** Called when an outbound connection closes. Its pending requests will get no reply. */
  onUnreachable(address: string): void;
  /**
   * Receives a client frame that is not a Kademlia message. Returning false closes the connection.
   */
  onClientFrame(connection: OverlayConnection, kind: number, bytes: Uint8Array): boolean;
  emit(event: TransportEvent): void;
}

export const HANDSHAKE_TIMEOUT_MS = 3_000;
/**
 * The dialing side times out first, so that it never sends on a connection that the peer is
 * closing.
 */
const OUTBOUND_IDLE_MS = 30_000;
const INBOUND_IDLE_MS = 60_000;
/** At this limit, the least recently used idle connection is closed. */
const OUTBOUND_MAX = 256;
/** At this limit, new connections are rejected with BUSY. */
const INBOUND_MAX = 512;

export class OverlayTransport implements ListenerDelegate, OverlayConnectionDelegate {
  readonly #delegate: OverlayTransportDelegate;
  readonly #socketEnv: SocketEnv;
  readonly #listener: NodeListener | undefined;
  /** Connections by address, least recently used first. */
  readonly #outbound: Map<string, OverlayConnection> = new Map();
  readonly #inbound: Set<OverlayConnection> = new Set();
  readonly #drain: Drain = new Drain();

  constructor(
    delegate: OverlayTransportDelegate,
    socketEnv: SocketEnv,
    listener: NodeListener | undefined,
  ) {
    this.#delegate = delegate;
    this.#socketEnv = socketEnv;
    this.#listener = listener;
    listener?.serve(this);
  }

  send({ node, address }: OverlayDestination, message: KademliaMessage): void {
    const connection = this.#outbound.get(address) ?? this.#dial(address);
    if (connection === undefined) return;
    this.#outbound.delete(address);
    this.#outbound.set(address, connection);
    connection.send(node, message);
  }

  /** Resolves when all outbound messages are written, or after the timeout. */
  async flush(timeoutMs: number): Promise<void> {
    if (!this.#isIdle) await this.#drain.wait(timeoutMs);
  }

  async close(): Promise<void> {
    const stopped = this.#listener?.stop();
    for (const connection of [...this.#outbound.values(), ...this.#inbound]) {
      connection.frames.end("the node is shutting down");
    }
    await stopped;
  }

  // ListenerDelegate

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  /** Peers must name their overlay. A cluster client without a cluster id gets WRONG_CLUSTER. */
  validatePeer({ clusterId }: HandshakeMessage): ConnectionRejection | undefined {
    if (clusterId === "") {
      const message = `this node belongs to ${this.localHandshake().clusterId}, not to a cluster`;
      return { code: "WRONG_CLUSTER", message };
    }
    if (this.#inbound.size < INBOUND_MAX) return undefined;
    return {
      code: "BUSY",
      message: `the node has reached its limit of ${INBOUND_MAX} Kademlia overlay connections`,
    };
  }

  onNode(frames: FrameSocket, { nodeId }: HandshakeMessage): void {
    this.#accept(frames, nodeId as NodeId);
  }

  onProbe(frames: FrameSocket): void {
    frames.handler = DISCARD_HANDLER;
    frames.end("met");
  }

  onClient(frames: FrameSocket): void {
    this.#accept(frames, undefined);
  }

  emit(event: TransportEvent): void {
    this.#delegate.emit(event);
  }

  // OverlayConnectionDelegate

  onFrame(
    connection: OverlayConnection,
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    // Copy the frame, because a lookup reads its replies after the buffer has been reused.
    const body = bytes.slice(start, end);
    if (kind !== FRAME_KIND.overlayMessage) {
      return connection.node === undefined && this.#delegate.onClientFrame(connection, kind, body);
    }
    const message = decodeKademlia(body, 0, body.length);
    if (message === undefined) return false;
    const from = connection.node ?? clientIdOf(message.sender);
    if (from === undefined) return false;
    // Drop messages from a peer that is not reading its replies.
    if (!connection.isFull) this.#delegate.onMessage(from, message, connection);
    return true;
  }

  onIdle(): void {
    if (this.#isIdle) this.#drain.finish();
  }

  onClosed(connection: OverlayConnection, failure: HandshakeFailure): void {
    this.#inbound.delete(connection);
    if (this.#outbound.get(connection.address) === connection) {
      this.#outbound.delete(connection.address);
      this.#delegate.onUnreachable(connection.address);
    }
    if (failure.kind === "refused") emitHandshakeFailure(this, connection.address, failure);
    this.onIdle();
  }

  get #isIdle(): boolean {
    for (const connection of this.#outbound.values()) if (!connection.isIdle) return false;
    return true;
  }

  #accept(frames: FrameSocket, node: NodeId | undefined): void {
    const connection = new OverlayConnection(() => frames, "", this, INBOUND_IDLE_MS);
    this.#inbound.add(connection);
    connection.open(node);
  }

  /** Returns undefined for an invalid address, which an untrusted peer may have supplied. */
  #dial(text: string): OverlayConnection | undefined {
    const address = parseAddress(text);
    if ("problem" in address || address.port === 0) return undefined;
    if (this.#outbound.size >= OUTBOUND_MAX) this.#closeOldest();
    const dial = (connection: OverlayConnection): FrameSocket =>
      dialNode(this.#socketEnv, address, connection, HANDSHAKE_TIMEOUT_MS);
    return new OverlayConnection(dial, text, this, OUTBOUND_IDLE_MS);
  }

  /** Skips connections with unsent messages, which may carry the records of a leaving node. */
  #closeOldest(): void {
    for (const connection of this.#outbound.values()) {
      if (connection.isIdle) {
        return connection.frames.end("closed to stay within the connection limit");
      }
    }
  }
}

/**
 * Accepts the id that a client claims. This is harmless, because a client has no address and never
 * becomes a contact.
 */
function clientIdOf({ node, address }: Contact): NodeId | undefined {
  return address === "" ? node : undefined;
}
