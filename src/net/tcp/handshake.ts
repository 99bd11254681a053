/**
 * The beginning of a connection, the same on both sides and for nodes and clients.
 *
 *     we                                they
 *     │── greeting ───────────────────▶│     both at once, nobody waits
 *     │◀────────────────── greeting ───│
 *     │         judge theirs           │     the same cluster, a common version, another node …
 *     │── refusal, then close ────────▶│     … or why not, by name
 *
 * Until the other side has greeted, nothing is believed of it and it gets little: frames of at most
 * a kilobyte, and a time after which it is cut off. One handshake has one end: `onGreeted` or
 * `onFailed`.
 */
import { FRAME_KIND } from "../../core/wire/frame.ts";
import {
  type HandshakeMessage,
  checkHandshake,
  decodeHandshake,
  encodeHandshake,
} from "../../core/wire/handshake.ts";
import {
  type ConnectionRejection,
  decodeRejection,
  encodeRejection,
} from "../../core/wire/rejection.ts";
import type { FrameHandler, FrameSocket } from "./frame-socket.ts";

export type HandshakeFailure =
  | {
      readonly kind: "refused";
      readonly by: "us" | "them";
      readonly rejection: ConnectionRejection;
    }
  | { readonly kind: "ended"; readonly reason: string };

export interface HandshakeDelegate {
  /** What we say of ourselves, as of now. */
  localHandshake(): HandshakeMessage;
  /** What we have against them beyond what `checkGreeting` finds; called at most once. */
  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined;
  /** They are good. Gives the frame socket its next handler, and its limit. */
  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void;
  onFailed(frames: FrameSocket, failure: HandshakeFailure): void;
}

export class Handshake implements FrameHandler {
  readonly #delegate: HandshakeDelegate;
  readonly #frames: FrameSocket;
  readonly #timer: NodeJS.Timeout;
  #isDone = false;

  /**
   * Takes over the frame socket and greets. The time counts from here, so for a dial it includes
   * the connecting.
   */
  constructor(frames: FrameSocket, delegate: HandshakeDelegate, timeoutMs: number) {
    this.#delegate = delegate;
    this.#frames = frames;
    this.#timer = setTimeout(() => frames.destroy(`no greeting within ${timeoutMs} ms`), timeoutMs);
    frames.handler = this;
    encodeHandshake(frames.writer, delegate.localHandshake());
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isDone) return false;
    if (kind === FRAME_KIND.handshake) {
      return this.#onPeerHandshake(decodeHandshake(bytes, start, end));
    }
    if (kind === FRAME_KIND.rejection) {
      const rejection = decodeRejection(bytes, start, end);
      if (rejection !== undefined) return this.#onRejected(rejection);
    }
    this.#frames.destroy(`a first frame of kind ${kind} that is no greeting`);
    return false;
  }

  onWritten(): void {}

  onClose(reason: string): void {
    this.#finish();
    this.#delegate.onFailed(this.#frames, { kind: "ended", reason });
  }

  #onPeerHandshake(remote: HandshakeMessage | undefined): boolean {
    if (remote === undefined) {
      this.#frames.destroy("a malformed greeting");
      return false;
    }
    const rejection =
      this.#frames.verifyPeer(remote) ??
      checkHandshake(this.#delegate.localHandshake(), remote) ??
      this.#delegate.validatePeer(remote);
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
    this.#frames.end("refused");
    this.#delegate.onFailed(this.#frames, failure);
  }

  #finish(): void {
    this.#isDone = true;
    clearTimeout(this.#timer);
  }
}

/** Of a connection that nobody is interested in any more. */
export const DISCARD_HANDLER: FrameHandler = {
  onFrame: () => false,
  onWritten: () => {},
  onClose: () => {},
};
