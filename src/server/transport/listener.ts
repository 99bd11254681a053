/**
 * Accepts incoming connections. Nodes and native clients share one port and declare their role in
 * the handshake.
 *
 * The remote side is untrusted, so everything is bounded: the number of pending handshakes, their
 * duration, the bytes accepted before a handshake completes, and the number of clients.
 */
import { createServer, type Server, type Socket } from "node:net";
import type { FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { HandshakeDelegate, HandshakeFailure } from "../../net/tcp/handshake.ts";
import type { Address } from "../../net/tcp/address.ts";
import type { SecureAcceptor } from "../../net/tcp/security.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { DISCARD_HANDLER, Handshake } from "../../net/tcp/handshake.ts";
import { FrameSocket as Frames } from "../../net/tcp/frame-socket.ts";
import { assert } from "../../core/base/assert.ts";
import { encodeRejection } from "../../core/wire/rejection.ts";
import { emitHandshakeFailure } from "./peer.ts";

/** When a cluster restarts, all nodes and clients may be in their handshake at the same time. */
const PENDING_HANDSHAKES_MAX = 1_024;
const BACKLOG = 1_024;

export interface ListenerDelegate {
  localHandshake(): HandshakeMessage;
  /** Applies checks beyond those common to all handshakes. Returns undefined to accept. */
  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined;
  onNode(frames: FrameSocket, remote: HandshakeMessage): void;
  /** Handles a probe, which only exchanges ids and addresses. */
  onProbe(frames: FrameSocket, remote: HandshakeMessage): void;
  onClient(frames: FrameSocket): void;
  emit(event: NodeEvent): void;
}

export class NodeListener implements HandshakeDelegate {
  readonly #socketEnv: SocketEnv;
  readonly #handshakeTimeoutMs: number;
  readonly #server: Server;
  readonly #tlsAcceptor: SecureAcceptor | undefined;
  readonly #pendingHandshakes: Set<FrameSocket> = new Set();
  #delegate: ListenerDelegate | undefined = undefined;

  constructor(socketEnv: SocketEnv, handshakeTimeoutMs: number) {
    this.#socketEnv = socketEnv;
    this.#handshakeTimeoutMs = handshakeTimeoutMs;
    const onSocket = (socket: Socket): void => this.#onConnection(socket);
    const onFailure = (remote: string, reason: string): void =>
      this.#delegate?.emit({ kind: "handshake-failed", remote, reason });
    const tlsAcceptor = socketEnv.security?.createAcceptor(
      { onSocket, onFailure },
      handshakeTimeoutMs,
    );
    this.#tlsAcceptor = tlsAcceptor;
    this.#server = createServer(
      tlsAcceptor === undefined ? onSocket : (raw) => tlsAcceptor.accept(raw),
    );
  }

  /** Hands new connections to `delegate`. Before the first call, connections are dropped. */
  serve(delegate: ListenerDelegate): void {
    this.#delegate = delegate;
  }

  /** Resolves to the address with the port that was bound, or rejects with the system's error. */
  listen(address: Address): Promise<Address> {
    return new Promise((resolve, reject) => {
      this.#server.once("error", reject);
      this.#server.listen({ host: address.host, port: address.port, backlog: BACKLOG }, () => {
        this.#server.off("error", reject);
        // Running out of file descriptors is reported here. It is not fatal; a later accept may
        // succeed.
        this.#server.on("error", (error) => this.#onServerError(error));
        const bound = this.#server.address();
        const port = typeof bound === "object" && bound !== null ? bound.port : address.port;
        resolve({ host: address.host, port });
      });
    });
  }

  /** Stops accepting connections. Resolves when the existing ones have closed. */
  stop(): Promise<void> {
    this.#tlsAcceptor?.close();
    for (const frames of this.#pendingHandshakes) frames.destroy("the node is shutting down");
    return new Promise((resolve) => {
      this.#server.close(() => resolve());
    });
  }

  localHandshake(): HandshakeMessage {
    return this.#activeDelegate.localHandshake();
  }

  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined {
    return this.#activeDelegate.validatePeer(remote);
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    this.#pendingHandshakes.delete(frames);
    if (remote.role === "node") this.#activeDelegate.onNode(frames, remote);
    else if (remote.role === "probe") this.#activeDelegate.onProbe(frames, remote);
    else this.#activeDelegate.onClient(frames);
  }

  onFailed(frames: FrameSocket, failure: HandshakeFailure): void {
    this.#pendingHandshakes.delete(frames);
    emitHandshakeFailure(this.#activeDelegate, frames.remote, failure);
  }

  #onConnection(socket: Socket): void {
    if (this.#delegate === undefined) {
      socket.destroy();
      return;
    }
    if (this.#pendingHandshakes.size >= PENDING_HANDSHAKES_MAX) this.#dropOldest();
    const frames = new Frames(socket, DISCARD_HANDLER, this.#socketEnv);
    const rejection = this.#socketEnv.security?.checkClient(socket);
    if (rejection !== undefined) {
      encodeRejection(frames.writer, rejection);
      frames.end("refused");
      return emitHandshakeFailure(this.#delegate, frames.remote, {
        kind: "refused",
        by: "us",
        rejection,
      });
    }
    this.#pendingHandshakes.add(frames);
    new Handshake(frames, this, this.#handshakeTimeoutMs);
  }

  /** Evicts the oldest handshake, so that a flood of idle connections cannot lock out real ones. */
  #dropOldest(): void {
    for (const frames of this.#pendingHandshakes) {
      this.#pendingHandshakes.delete(frames);
      return frames.destroy("too many pending handshakes");
    }
  }

  #onServerError(error: Error): void {
    this.#delegate?.emit({ kind: "handshake-failed", remote: "listener", reason: error.message });
  }

  get #activeDelegate(): ListenerDelegate {
    assert(this.#delegate !== undefined, "handshake before serve() was called");
    return this.#delegate;
  }
}
