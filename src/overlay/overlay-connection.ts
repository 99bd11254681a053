/**
 * One inbound or outbound connection between two nodes of the Kademlia overlay.
 *
 *     messages ──▶ queue ──(after the handshake)──▶ up to the outbound limit ──▶ socket
 *
 * The handshake identifies the peer. If another node now listens at the address, messages for the
 * expected node are dropped. Those requests time out, which removes the stale contact.
 *
 * The queue holds message objects rather than encoded bytes. A leaving node sends all its records
 * at once, and this avoids a second copy of them.
 */
import type { KademliaMessage } from "../core/kademlia/messages.ts";
import { OVERLAY_RECORD_BYTES_MAX } from "../core/kademlia/messages.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import type { HandshakeMessage } from "../core/wire/handshake.ts";
import { encodeKademlia } from "../core/wire/kademlia-codec.ts";
import type { DialDelegate } from "../net/tcp/dialer.ts";
import type { FrameHandler, FrameSocket } from "../net/tcp/frame-socket.ts";
import type { HandshakeFailure } from "../net/tcp/handshake.ts";

export interface OverlayConnectionDelegate {
  localHandshake(): HandshakeMessage;
  /** Receives a view of one complete frame. Returning false closes the connection. */
  onFrame(
    connection: OverlayConnection,
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean;
  /** Called when all queued messages have been written. */
  onIdle(): void;
  /** Called once, regardless of which side closed and whether the handshake completed. */
  onClosed(connection: OverlayConnection, failure: HandshakeFailure): void;
}

interface QueuedMessage {
  /** The intended recipient, or undefined for any peer. */
  readonly to: NodeId | undefined;
  readonly message: KademliaMessage;
}

/** The largest record, plus space for the contacts and the envelope. */
const FRAME_BYTES_MAX = OVERLAY_RECORD_BYTES_MAX + 32 * 1024;
/** Limit on the unsent bytes per connection. Further messages stay in the queue. */
const OUTBOUND_BYTES_MAX: number = 1024 * 1024;
/**
 * Messages beyond this limit are dropped. A leaving node may send all its records to one neighbor.
 */
const QUEUED_MAX = 65_536;

export class OverlayConnection implements DialDelegate, FrameHandler {
  readonly frames: FrameSocket;
  /** The dialed address. Empty for an inbound connection. */
  readonly address: string;
  /** The peer's node id. Undefined before the handshake, and for clients. */
  node: NodeId | undefined = undefined;
  readonly #delegate: OverlayConnectionDelegate;
  readonly #idleMs: number;
  #queue: QueuedMessage[] = [];
  #isEstablished = false;

  /**
   * `connect` returns the socket, either an accepted one or one that it dials for this connection.
   */
  constructor(
    connect: (connection: OverlayConnection) => FrameSocket,
    address: string,
    delegate: OverlayConnectionDelegate,
    idleMs: number,
  ) {
    this.address = address;
    this.#delegate = delegate;
    this.#idleMs = idleMs;
    this.frames = connect(this);
  }

  get isIdle(): boolean {
    return this.#queue.length === 0 && this.frames.outboundBytes === 0;
  }

  /** True if the peer is not reading fast enough. */
  get isFull(): boolean {
    return this.frames.outboundBytes >= OUTBOUND_BYTES_MAX;
  }

  send(to: NodeId | undefined, message: KademliaMessage): void {
    if (!this.frames.isOpen || this.#queue.length === QUEUED_MAX) return;
    this.#queue.push({ to, message });
    this.#flush();
  }

  // Handshake of an outbound connection

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  onHandshakeComplete(_frames: FrameSocket, { nodeId }: HandshakeMessage): void {
    this.open(nodeId === "" ? undefined : nodeId);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    this.#queue = [];
    this.#delegate.onClosed(this, failure);
  }

  // Established connection

  open(node: NodeId | undefined): void {
    this.node = node;
    this.#isEstablished = true;
    this.frames.handler = this;
    this.frames.reader.limit = FRAME_BYTES_MAX;
    this.frames.closeWhenIdle(this.#idleMs);
    this.#flush();
    if (this.isIdle) this.#delegate.onIdle();
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const isValid = this.#delegate.onFrame(this, kind, bytes, start, end);
    if (!isValid) this.frames.destroy(`malformed or unexpected frame of kind ${kind}`);
    return isValid;
  }

  onWritten(): void {
    this.#flush();
    if (this.isIdle) this.#delegate.onIdle();
  }

  onClose(reason: string): void {
    this.onFailed(this.frames, { kind: "ended", reason });
  }

  #flush(): void {
    if (!this.#isEstablished) return;
    let taken = 0;
    while (taken < this.#queue.length && !this.isFull) {
      const { to, message } = this.#queue[taken++]!;
      if (to === undefined || to === this.node) encodeKademlia(this.frames.writer, message);
    }
    if (taken > 0) this.#queue = this.#queue.slice(taken);
  }
}
