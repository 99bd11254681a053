/**
 * Holds the inbound connections of any port until their TLS handshake completes.
 *
 *     socket ──first byte──▶ TLS: handshake ──▶ handler
 *                            plaintext ───────▶ handler, which serves or rejects it
 *
 * Plaintext is detected here because OpenSSL would close it without an error that the peer can
 * read. Pending connections are unauthenticated, so their number and duration are bounded.
 */
import type { Socket } from "node:net";
import { createServer, type Server, type TlsOptions } from "node:tls";
import type { AcceptHandler, SecureAcceptor } from "../tcp/security.ts";
import { createUnauthenticatedShare } from "../time-slice.ts";
import type { Credentials, LoadedCredentials } from "./credentials.ts";
import { UNAUTHENTICATED, type UnauthenticatedEntry } from "../tcp/unauthenticated-pool.ts";

/** The first byte of every TLS connection. */
const HANDSHAKE_RECORD = 0x16;

export interface AcceptorOptions {
  /** The time limit for the first byte, and again for the TLS handshake. */
  readonly timeoutMs: number;
  /** Whether a connection that has sent nothing in that time counts as plaintext, or is closed. */
  readonly allowsSilence?: boolean;
  readonly tls?: TlsOptions;
}

export class TlsAcceptor implements SecureAcceptor {
  readonly #credentials: Credentials;
  readonly #handler: AcceptHandler;
  readonly #options: AcceptorOptions;
  /** This server does not listen. `accept` passes connections to it. */
  readonly #server: Server;
  /** Indexed by `endpointsOf`, because TLS wraps each socket in a different object. */
  readonly #pending: Map<string, UnauthenticatedEntry> = new Map();
  /** The credentials that the server has. */
  #used: LoadedCredentials;

  constructor(credentials: Credentials, handler: AcceptHandler, options: AcceptorOptions) {
    this.#credentials = credentials;
    this.#handler = handler;
    this.#options = options;
    this.#used = credentials.current;
    const handshakeTimeout = options.timeoutMs;
    this.#server = createServer({ ...this.#used.options, ...options.tls, handshakeTimeout });
    this.#server.on("secureConnection", (socket) => this.#handOff(socket));
    this.#server.on("tlsClientError", (error, socket) => {
      handler.onFailure(remoteOf(socket), describeTlsError(error));
      // Node.js leaves the socket open after a timeout.
      socket.destroy();
    });
  }

  accept(socket: Socket): void {
    const endpoints = endpointsOf(socket);
    const entry = UNAUTHENTICATED.addConnection(socket, Infinity);
    this.#pending.set(endpoints, entry);
    socket.once("close", () => {
      // A new connection can reuse the endpoints before this event is emitted.
      if (this.#pending.get(endpoints) === entry) this.#pending.delete(endpoints);
    });
    // Later errors are reported by the socket's next owner.
    socket.on("error", () => {});
    const close = (): void => void socket.destroy();
    const onFirstBytes = (chunk?: Buffer): void => {
      // This also removes the listener. The next owner sets its own timeout.
      socket.setTimeout(0, onTimeout);
      socket.off("data", onFirstBytes).off("end", close).pause();
      if (chunk !== undefined) socket.unshift(chunk);
      if (chunk?.[0] === HANDSHAKE_RECORD) {
        return createUnauthenticatedShare().run(() => this.#startHandshake(socket));
      }
      this.#handOff(socket);
      socket.resume();
    };
    const onTimeout = this.#options.allowsSilence === true ? () => onFirstBytes() : close;
    socket.setTimeout(this.#options.timeoutMs, onTimeout);
    socket.on("data", onFirstBytes).on("end", close);
  }

  close(): void {
    for (const { socket } of this.#pending.values()) socket?.destroy();
  }

  #startHandshake(socket: Socket): void {
    if (socket.destroyed) return;
    const { current } = this.#credentials;
    if (current !== this.#used) this.#server.setSecureContext(current.options);
    this.#used = current;
    this.#server.emit("connection", socket);
  }

  #handOff(socket: Socket): void {
    const endpoints = endpointsOf(socket);
    const entry = this.#pending.get(endpoints);
    if (entry !== undefined) UNAUTHENTICATED.remove(entry);
    this.#pending.delete(endpoints);
    this.#handler.onSocket(socket);
  }
}

/** One remote port can connect to several local addresses, so a connection needs both ends. */
function endpointsOf(socket: Socket): string {
  return `${remoteOf(socket)} ${socket.localAddress}:${socket.localPort}`;
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress ?? "unknown"}:${remotePort ?? 0}`;
}

/** Human-readable descriptions of OpenSSL error codes. */

const UNKNOWN_AUTHORITY = "its certificate is signed by an unknown authority";
const PLAIN = "the other side does not use TLS, and this side does";

const REASONS: Readonly<Record<string, string>> = {
  ERR_SSL_WRONG_VERSION_NUMBER: PLAIN,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: PLAIN,
  ERR_SSL_UNSUPPORTED_PROTOCOL: "the other side uses a TLS version older than 1.3",
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_AUTHORITY,
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNKNOWN_AUTHORITY,
  CERT_SIGNATURE_FAILURE: UNKNOWN_AUTHORITY,
  CERT_HAS_EXPIRED: "its certificate has expired",
  CERT_NOT_YET_VALID: "its certificate is not valid yet; check for clock skew",
  INVALID_PURPOSE: "its certificate is not valid for a server",
};

interface TlsError {
  readonly code?: string;
  readonly message: string;
}

/** Whether the error indicates that the peer does not use TLS. */
export function isPlaintextPeer({ code = "" }: TlsError): boolean {
  return REASONS[code] === PLAIN;
}

export function describeTlsError({ code = "", message }: TlsError): string {
  return REASONS[code] ?? message;
}
