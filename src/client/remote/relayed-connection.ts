/**
 * A connection to one member through any node that the client can reach.
 *
 *     dial ─▶ handshake with the relay ─▶ relay-request ─▶ handshake with the member ─▶ ready
 *                    └── a load balancer chose the member itself ─────────────────────────▲
 *
 * The second handshake runs end to end, with its own TLS session and the client's own token.
 */
import type { NodeId } from "../../core/model/node-id.ts";
import { FRAME_KIND } from "../../core/wire/frame.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import { type ConnectionRejection, decodeRejection } from "../../core/wire/rejection.ts";
import { decodeRouting, encodeRouting, UNREACHABLE } from "../../core/wire/routing-codec.ts";
import type { Address } from "../../net/tcp/address.ts";
import type { FrameSocket } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import { Connection, type ConnectionDelegate } from "./connection.ts";

/** A load balancer can choose a node that is starting or stopping, so a failed relay is retried. */
const ATTEMPTS = 3;

export class RelayedConnection extends Connection {
  readonly #member: NodeId;
  readonly #relays: () => readonly Address[];
  readonly #timeoutMs: number;
  #attempt = 0;
  #isRelayed = false;
  #isEnded = false;

  /** `relays` returns at least one address, the most promising first. */
  constructor(member: NodeId, relays: () => readonly Address[], delegate: ConnectionDelegate) {
    super(relays()[0]!, delegate);
    this.#member = member;
    this.#relays = relays;
    this.#timeoutMs = delegate.limits.handshakeTimeoutMs;
  }

  override end(reason: string): void {
    this.#isEnded = true;
    super.end(reason);
  }

  validatePeer({ nodeId }: HandshakeMessage): ConnectionRejection | undefined {
    if (!this.#isRelayed || nodeId === this.#member) return undefined;
    return { code: "WRONG_NODE", message: `expected ${this.#member}, found ${nodeId}` };
  }

  override onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    if (remote.nodeId !== this.#member) return this.#requestRelay(frames);
    this.#attempt = 0;
    super.onHandshakeComplete(frames, remote);
  }

  override onFailed(frames: FrameSocket, failure: HandshakeFailure): void {
    const isFinal = failure.kind === "refused" && failure.rejection.code === UNREACHABLE;
    if (!isFinal && !this.#isEnded && ++this.#attempt < ATTEMPTS) return this.dial();
    this.#attempt = 0;
    this.rejectionCode = undefined;
    super.onFailed(frames, failure);
  }

  protected override dial(): void {
    const relays = this.#relays();
    this.address = relays[this.#attempt % relays.length]!;
    this.#isRelayed = false;
    super.dial();
  }

  #requestRelay(frames: FrameSocket): void {
    const timer = setTimeout(() => frames.destroy("the relay did not respond"), this.#timeoutMs);
    const fail = (failure: HandshakeFailure): void => {
      frames.handler = DISCARD_HANDLER;
      frames.destroy("the relay failed");
      this.onFailed(frames, failure);
    };
    frames.handler = {
      onFrame: (kind, bytes, start, end) => {
        clearTimeout(timer);
        const rejection = kind === FRAME_KIND.rejection && decodeRejection(bytes, start, end);
        if (rejection) fail({ kind: "refused", by: "them", rejection });
        else if (decodeRouting(kind, bytes, start, end)?.kind === "relay-accepted") {
          this.#isRelayed = true;
          super.dial(frames.release());
        } else fail({ kind: "ended", reason: `unexpected frame of kind ${kind}` });
        return false;
      },
      onWritten: () => {},
      onClose: (reason) => {
        clearTimeout(timer);
        fail({ kind: "ended", reason });
      },
    };
    encodeRouting(frames.writer, { kind: "relay-request", member: this.#member });
  }
}
