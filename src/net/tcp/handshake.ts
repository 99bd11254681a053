/**
 * The handshake that starts every native connection. It is the same for nodes and clients.
 *
 *     local                             remote
 *     │── handshake ──────────────────▶│     both sides send without waiting
 *     │◀───────────────── handshake ───│
 *     │          validate              │     same cluster, common version
 *     │◀─────── authenticate ─────────▶│     see authentication.ts
 *     │          validate              │     expected node, member of the layout …
 *     │── rejection, then close ──────▶│     only if validation fails
 *
 * Until the handshake completes, the peer is untrusted: frames are limited to one kilobyte, and a
 * timeout closes the connection. Each handshake ends with either `onHandshakeComplete` or
 * `onFailed`.
 */
import { decodeAuth } from "../../core/wire/auth-codec.ts";
import { FRAME_KIND } from "../../core/wire/frame.ts";
import {
  type HandshakeMessage,
  checkHandshake,
  decodeHandshake,
} from "../../core/wire/handshake.ts";
import {
  type ConnectionRejection,
  decodeRejection,
  encodeRejection,
  OLDER_BOOT,
} from "../../core/wire/rejection.ts";
import { Authentication, type AuthStep } from "./authentication.ts";
import type { FrameHandler, FrameSocket } from "./frame-socket.ts";

export type HandshakeFailure =
  | {
      readonly kind: "refused";
      readonly by: "us" | "them";
      readonly rejection: ConnectionRejection;
    }
  | { readonly kind: "ended"; readonly reason: string };

export interface HandshakeDelegate {
  /** Returns the current handshake message of this side. */
  localHandshake(): HandshakeMessage;
  /** Performs further checks on an authenticated peer. It is called at most once. */
  validatePeer(remote: HandshakeMessage, tokenName?: string): ConnectionRejection | undefined;
  /** Called when the peer is accepted. It must set the socket's next handler and frame limit. */
  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void;
  onFailed(frames: FrameSocket, failure: HandshakeFailure): void;
}

export class Handshake implements FrameHandler {
  readonly #delegate: HandshakeDelegate;
  readonly #frames: FrameSocket;
  readonly #timer: NodeJS.Timeout;
  readonly #dialed: string | undefined;
  readonly #authentication: Authentication;
  #remote: HandshakeMessage | undefined = undefined;
  #isDone = false;

  /**
   * Takes over the socket and sends the handshake. The timeout starts now, so for an outbound
   * connection it includes connecting. `dialed` is the address of an outbound connection.
   */
  constructor(
    frames: FrameSocket,
    delegate: HandshakeDelegate,
    timeoutMs: number,
    dialed?: string,
  ) {
    this.#delegate = delegate;
    this.#frames = frames;
    this.#timer = setTimeout(
      () => frames.destroy(`no handshake within ${timeoutMs} ms`),
      timeoutMs,
    );
    frames.handler = this;
    this.#dialed = dialed;
    const side = dialed === undefined ? "acceptor" : "dialer";
    this.#authentication = new Authentication(frames, side, delegate.localHandshake());
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isDone) return false;
    if (kind === FRAME_KIND.handshake && this.#remote === undefined) {
      return this.#onPeerHandshake(bytes.subarray(start, end));
    }
    if (kind === FRAME_KIND.rejection) {
      const rejection = decodeRejection(bytes, start, end);
      // OLDER_BOOT changes the state of this node, so it is valid only after authentication.
      if (rejection !== undefined && rejection.code !== OLDER_BOOT) {
        return this.#onRejected(rejection);
      }
    }
    const message = decodeAuth(kind, bytes, start, end);
    const step = message && this.#authentication.onMessage(message);
    if (step !== undefined) return this.#advance(step);
    this.#frames.destroy(`expected a handshake, got a frame of kind ${kind}`);
    return false;
  }

  onWritten(): void {}

  onClose(reason: string): void {
    this.#finish();
    this.#delegate.onFailed(this.#frames, { kind: "ended", reason });
  }

  #onPeerHandshake(body: Uint8Array): boolean {
    const remote = decodeHandshake(body, 0, body.length);
    if (remote === undefined) {
      this.#frames.destroy("malformed handshake");
      return false;
    }
    this.#remote = remote;
    return this.#advance(
      this.#frames.verifyPeer(remote) ??
        checkHandshake(this.#delegate.localHandshake(), remote) ??
        this.#checkRole(remote) ??
        this.#authentication.onHandshake(remote, body),
    );
  }

  /** This precedes authentication, because only the certificate of a node has been verified. */
  #checkRole({ role }: HandshakeMessage): ConnectionRejection | undefined {
    if (this.#dialed === undefined || role === "node") return undefined;
    return { code: "WRONG_NODE", message: `expected a node at ${this.#dialed}, found a ${role}` };
  }

  #advance(step: AuthStep): boolean {
    if (step === "pending") return true;
    const remote = this.#remote!;
    const tokenName = this.#frames.access?.tokenName;
    const rejection = step === "done" ? this.#delegate.validatePeer(remote, tokenName) : step;
    if (rejection !== undefined) {
      encodeRejection(this.#frames.writer, rejection);
      this.#fail({ kind: "refused", by: "us", rejection });
      return false;
    }
    this.#finish();
    this.#delegate.onHandshakeComplete(this.#frames, remote);
    return true;
  }

  #onRejected(rejection: ConnectionRejection): boolean {
    this.#fail({ kind: "refused", by: "them", rejection });
    return false;
  }

  #fail(failure: HandshakeFailure): void {
    this.#finish();
    this.#frames.handler = DISCARD_HANDLER;
    this.#frames.refuse();
    this.#delegate.onFailed(this.#frames, failure);
  }

  #finish(): void {
    this.#isDone = true;
    clearTimeout(this.#timer);
  }
}

/** Ignores all events of a connection that has no owner. */
export const DISCARD_HANDLER: FrameHandler = {
  onFrame: () => false,
  onWritten: () => {},
  onClose: () => {},
};
