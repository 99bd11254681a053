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
import { DISCARD_HANDLER, Handshake } from "../../net/tcp/handshake.ts";
import { FrameSocket as Frames } from "../../net/tcp/frame-socket.ts";
import { assert } from "../../core/base/assert.ts";
import { type ConnectionRejection, encodeRejection } from "../../core/wire/rejection.ts";
import { emitHandshakeFailure } from "./peer.ts";
import { UNAUTHENTICATED, type UnauthenticatedEntry } from "../../net/tcp/unauthenticated-pool.ts";

const BACKLOG = 1_024;

export interface ListenerDelegate {
  localHandshake(): HandshakeMessage;
  /** Applies checks beyond those common to all handshakes. Returns undefined to accept. */
  validatePeer(remote: HandshakeMessage, tokenName?: string): ConnectionRejection | undefined;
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
  readonly #pendingHandshakes: Map<FrameSocket, UnauthenticatedEntry> = new Map();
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
      // Each process must own this port, instead of sharing it through `node:cluster`.
      const options = { host: address.host, port: address.port, backlog: BACKLOG, exclusive: true };
      this.#server.listen(options, () => {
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
    for (const frames of this.#pendingHandshakes.keys()) {
      frames.destroy("the node is shutting down");
    }
    return new Promise((resolve) => {
      this.#server.close(() => resolve());
    });
  }

  localHandshake(): HandshakeMessage {
    return this.#activeDelegate.localHandshake();
  }

  validatePeer(remote: HandshakeMessage, tokenName?: string): ConnectionRejection | undefined {
    return this.#activeDelegate.validatePeer(remote, tokenName);
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    this.#removePending(frames);
    if (remote.role === "node") this.#activeDelegate.onNode(frames, remote);
    else if (remote.role === "probe") this.#activeDelegate.onProbe(frames, remote);
    else this.#activeDelegate.onClient(frames);
  }

  onFailed(frames: FrameSocket, failure: HandshakeFailure): void {
    this.#removePending(frames);
    emitHandshakeFailure(this.#activeDelegate, frames.remote, failure);
  }

  #onConnection(socket: Socket): void {
    if (this.#delegate === undefined) {
      socket.destroy();
      return;
    }
    const frames = new Frames(socket, DISCARD_HANDLER, this.#socketEnv);
    const rejection = this.#socketEnv.security?.checkClient(socket);
    if (rejection !== undefined) {
      encodeRejection(frames.writer, rejection);
      frames.refuse();
      return emitHandshakeFailure(this.#delegate, frames.remote, {
        kind: "refused",
        by: "us",
        rejection,
      });
    }
    // The handshake has its own timeout.
    const entry = UNAUTHENTICATED.addConnection(socket, Infinity, (why) => frames.destroy(why));
    this.#pendingHandshakes.set(frames, entry);
    new Handshake(frames, this, this.#handshakeTimeoutMs);
  }

  #removePending(frames: FrameSocket): void {
    const entry = this.#pendingHandshakes.get(frames);
    if (entry !== undefined) UNAUTHENTICATED.remove(entry);
    this.#pendingHandshakes.delete(frames);
  }

  #onServerError(error: Error): void {
    this.#delegate?.emit({ kind: "handshake-failed", remote: "listener", reason: error.message });
  }

  get #activeDelegate(): ListenerDelegate {
    assert(this.#delegate !== undefined, "handshake before serve() was called");
    return this.#delegate;
  }
}
