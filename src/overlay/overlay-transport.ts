/**
 * How the nodes of an overlay reach each other: by TCP, with the frames, the greeting and the
 * listener of a cluster's nodes.
 *
 *     our questions ──▶ dialled by us    ──▶ and their answers come back on it
 *     our answers   ◀── dialled by them  ◀── their questions
 *
 * Not by UDP, though most messages are small: a record may have 256 KiB, and who answers on a
 * connection that was dialled is at that address. So nobody can speak in the name of another
 * address, nor have this node send more to somebody than it was sent from there.
 *
 * A connection lives as long as it is used. Whoever is asked now and then is dialled anew: a node
 * knows hundreds, and talks to a few at a time.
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

/** Whom the connections serve. */
export interface OverlayTransportDelegate {
  localHandshake(): HandshakeMessage;
  /** `link` is where an answer to it goes. */
  onMessage(from: NodeId, message: KademliaMessage, connection: OverlayConnection): void;
  /** No answer comes from there to what was asked before. */
  onUnreachable(address: string): void;
  /** What a client asks that is no talk of an overlay; false when nobody may ask that. */
  onClientFrame(connection: OverlayConnection, kind: number, bytes: Uint8Array): boolean;
  emit(event: TransportEvent): void;
}

export const HANDSHAKE_TIMEOUT_MS = 3_000;
/** Who dials closes first, so that nobody asks on a connection that is just being closed. */
const OUTBOUND_IDLE_MS = 30_000;
const INBOUND_IDLE_MS = 60_000;
/** Beyond that the idle one that was used the longest ago is ended. */
const OUTBOUND_MAX = 256;
/** Beyond that whoever comes is refused by name. */
const INBOUND_MAX = 512;

export class OverlayTransport implements ListenerDelegate, OverlayConnectionDelegate {
  readonly #delegate: OverlayTransportDelegate;
  readonly #socketEnv: SocketEnv;
  readonly #listener: NodeListener | undefined;
  /** By address; the one that was used last is the last. */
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

  /** When everything has left, or the time is over. */
  async flush(timeoutMs: number): Promise<void> {
    if (!this.#isIdle) await this.#drain.wait(timeoutMs);
  }

  async close(): Promise<void> {
    const stopped = this.#listener?.stop();
    for (const connection of [...this.#outbound.values(), ...this.#inbound]) {
      connection.frames.end("the node is being closed");
    }
    await stopped;
  }

  // What the listener needs

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  /** Whoever speaks here says of which overlay it is: a client of clusters is told by name. */
  validatePeer({ clusterId }: HandshakeMessage): ConnectionRejection | undefined {
    if (clusterId === "") {
      const message = `this is no node of a cluster, but of ${this.localHandshake().clusterId}`;
      return { code: "WRONG_CLUSTER", message };
    }
    if (this.#inbound.size < INBOUND_MAX) return undefined;
    return { code: "BUSY", message: `the node has its ${INBOUND_MAX} connections` };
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

  // What the links need

  onFrame(
    connection: OverlayConnection,
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    // Answers are looked at when a look-up is over, long after the frame.
    const body = bytes.slice(start, end);
    if (kind !== FRAME_KIND.overlayMessage) {
      return connection.node === undefined && this.#delegate.onClientFrame(connection, kind, body);
    }
    const message = decodeKademlia(body, 0, body.length);
    if (message === undefined) return false;
    const from = connection.node ?? clientIdOf(message.sender);
    if (from === undefined) return false;
    // Whoever asks and does not listen is not answered.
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

  /** Nothing for an address that a stranger made up. */
  #dial(text: string): OverlayConnection | undefined {
    const address = parseAddress(text);
    if ("problem" in address || address.port === 0) return undefined;
    if (this.#outbound.size >= OUTBOUND_MAX) this.#closeOldest();
    const dial = (connection: OverlayConnection): FrameSocket =>
      dialNode(this.#socketEnv, address, connection, HANDSHAKE_TIMEOUT_MS);
    return new OverlayConnection(dial, text, this, OUTBOUND_IDLE_MS);
  }

  /** One that has something to say is left alone: it may be all that a node gives away. */
  #closeOldest(): void {
    for (const connection of this.#outbound.values()) {
      if (connection.isIdle) return connection.frames.end("not used for long");
    }
  }
}

/** A client goes by the name that it gives, since nobody can ask for it: it has no address. */
function clientIdOf({ node, address }: Contact): NodeId | undefined {
  return address === "" ? node : undefined;
}
