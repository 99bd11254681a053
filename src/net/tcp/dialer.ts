/**
 * Opens outbound connections to nodes, for clients and peers.
 *
 *     idle ──dial──▶ TCP, TLS and handshake ──▶ onHandshakeComplete
 *      ▲                      │ rejected, closed or timed out
 *      └────── backoff ◀── onFailed
 *
 * After the handshake the delegate owns the socket, so frames do not pass through this module.
 */
import { createConnection } from "node:net";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { formatAddress } from "./address.ts";
import { Backoff } from "./backoff.ts";
import { FrameSocket, type SocketEnv } from "./frame-socket.ts";
import {
  DISCARD_HANDLER,
  Handshake,
  type HandshakeDelegate,
  type HandshakeFailure,
} from "./handshake.ts";
import type { DialTarget } from "./security.ts";

export interface DialDelegate extends Omit<HandshakeDelegate, "validatePeer"> {
  /** Additional checks, called only if the remote side is a node. */
  validatePeer?(remote: HandshakeMessage): ConnectionRejection | undefined;
}

export interface DialLimits {
  readonly handshakeTimeoutMs: number;
  readonly reconnectDelayMsMin: number;
  readonly reconnectDelayMsMax: number;
}

/** Makes one connection attempt. The timeout covers both connecting and the handshake. */
export function dialNode(
  env: SocketEnv,
  to: DialTarget,
  delegate: DialDelegate,
  timeoutMs: number,
): FrameSocket {
  const socket = env.security?.dial(to) ?? to.socket ?? createConnection(to);
  const frames = new FrameSocket(socket, DISCARD_HANDLER, env);
  const checked: HandshakeDelegate = {
    localHandshake: () => delegate.localHandshake(),
    validatePeer: (remote) => delegate.validatePeer?.(remote),
    onHandshakeComplete: (_frames, remote) => delegate.onHandshakeComplete(frames, remote),
    onFailed: (_frames, failure) => delegate.onFailed(frames, failure),
  };
  new Handshake(frames, checked, timeoutMs, formatAddress(to));
  return frames;
}

/** Makes repeated connection attempts to one node, one at a time, with exponential backoff. */
export class Dialer implements DialDelegate {
  readonly #env: SocketEnv;
  readonly #limits: DialLimits;
  readonly #delegate: DialDelegate;
  readonly #backoff: Backoff;
  #attempt: FrameSocket | undefined = undefined;
  #retryAt = 0;
  #retryTimer: NodeJS.Timeout | undefined = undefined;

  constructor(env: SocketEnv, limits: DialLimits, delegate: DialDelegate) {
    this.#env = env;
    this.#limits = limits;
    this.#delegate = delegate;
    const range = { msMin: limits.reconnectDelayMsMin, msMax: limits.reconnectDelayMsMax };
    this.#backoff = new Backoff(range, Math.random);
  }

  get isDialing(): boolean {
    return this.#attempt !== undefined;
  }

  /** True if no attempt is in progress or scheduled. */
  get isIdle(): boolean {
    return this.#attempt === undefined && this.#retryTimer === undefined;
  }

  /** The end of the latest backoff delay, on the `performance.now()` clock. */
  get retryAt(): number {
    return this.#retryAt;
  }

  dial(target: DialTarget): FrameSocket {
    return (this.#attempt = dialNode(this.#env, target, this, this.#limits.handshakeTimeoutMs));
  }

  /** Starts the next backoff delay and calls `onRetry`, if provided, when it ends. */
  backOff(onRetry?: () => void): void {
    const delayMs = this.#backoff.next();
    this.#retryAt = performance.now() + delayMs;
    if (onRetry === undefined) return;
    this.#retryTimer = setTimeout(() => {
      this.#retryTimer = undefined;
      onRetry();
    }, delayMs);
  }

  resetBackoff(): void {
    this.#backoff.reset();
  }

  /** Cancels the scheduled retry. An attempt in progress fails with this reason. */
  cancel(reason: string): void {
    clearTimeout(this.#retryTimer);
    this.#retryTimer = undefined;
    this.#attempt?.destroy(reason);
  }

  /** Like `cancel`, but reports no failure and resets the backoff, for use with a new address. */
  reset(reason: string): void {
    this.cancel(reason);
    this.#attempt = undefined;
    this.resetBackoff();
  }

  localHandshake(): HandshakeMessage {
    return this.#delegate.localHandshake();
  }

  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined {
    return this.#delegate.validatePeer?.(remote);
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    this.#attempt = undefined;
    this.#delegate.onHandshakeComplete(frames, remote);
  }

  onFailed(frames: FrameSocket, failure: HandshakeFailure): void {
    if (frames !== this.#attempt) return;
    this.#attempt = undefined;
    this.#delegate.onFailed(frames, failure);
  }
}
