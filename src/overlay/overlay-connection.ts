/**
 * One connection of an overlay, dialled by this node or by the other.
 *
 *     messages ──▶ waiting ──(greeted)──▶ as much as the other side takes ──▶ socket
 *
 * Who is there shows in its greeting. A message for somebody else is then dropped: whoever was
 * asked by name is silent, and soon forgotten at this address.
 *
 * What waits are the messages themselves, not their bytes: a node that leaves gives away all that
 * it holds at once, and needs no second copy of it.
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
  /** A whole frame, a view. False for one that has no place here: the connection ends. */
  onFrame(
    connection: OverlayConnection,
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean;
  /** All that waited has left. */
  onIdle(): void;
  /** Once, whoever ended it, and whether they had greeted or not. */
  onClosed(connection: OverlayConnection, failure: HandshakeFailure): void;
}

interface QueuedMessage {
  /** Whoever is there, when it is nobody by name. */
  readonly to: NodeId | undefined;
  readonly message: KademliaMessage;
}

/** A record, with as many contacts as an answer may have and whatever else is around it. */
const FRAME_BYTES_MAX = OVERLAY_RECORD_BYTES_MAX + 32 * 1024;
/** Bytes on their way to one node; what follows waits. */
const OUTBOUND_BYTES_MAX: number = 1024 * 1024;
/** All that a node holds may go to one neighbour when it leaves. Beyond that messages are lost. */
const QUEUED_MAX = 65_536;

export class OverlayConnection implements DialDelegate, FrameHandler {
  readonly frames: FrameSocket;
  /** Where it was dialled; empty for one that came in. */
  readonly address: string;
  /** Undefined before the greeting, and for a client: it has no name that others could know. */
  node: NodeId | undefined = undefined;
  readonly #delegate: OverlayConnectionDelegate;
  readonly #idleMs: number;
  #queue: QueuedMessage[] = [];
  #isEstablished = false;

  /** `connect` returns the socket: an accepted one, or one that it dials for this connection. */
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

  /** The other side does not take what it asks for. */
  get isFull(): boolean {
    return this.frames.outboundBytes >= OUTBOUND_BYTES_MAX;
  }

  send(to: NodeId | undefined, message: KademliaMessage): void {
    if (!this.frames.isOpen || this.#queue.length === QUEUED_MAX) return;
    this.#queue.push({ to, message });
    this.#flush();
  }

  // The handshake of one that was dialled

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

  // After it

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
    if (!isValid) this.frames.destroy(`a frame of kind ${kind} is malformed, or has no place here`);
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
