/**
 * Where connections wait until TLS has made them secure.
 *
 *     socket ──first byte──▶ of TLS: certificates are shown ──▶ door
 *                            of anything else ────────────────▶ door, which says what is missing
 *
 * OpenSSL would end a plain connection without a word that its other side understands. Those who
 * wait are strangers: their number and their time are bounded.
 */
import type { Socket } from "node:net";
import { createServer, type Server, type TlsOptions } from "node:tls";
import type { AcceptHandler, SecureAcceptor } from "../tcp/security.ts";
import type { Credentials } from "./credentials.ts";

const PENDING_MAX = 1_024;
/** The first byte of every TLS connection. */
const HANDSHAKE_RECORD = 0x16;

export class TlsAcceptor implements SecureAcceptor {
  readonly #handler: AcceptHandler;
  readonly #timeoutMs: number;
  /** It never listens: connections are handed to it. */
  readonly #server: Server;
  /** By where they come from, since TLS gives back another socket than it was given. */
  readonly #pending: Map<string, Socket> = new Map();

  constructor(credentials: Credentials, handler: AcceptHandler, timeoutMs: number) {
    this.#handler = handler;
    this.#timeoutMs = timeoutMs;
    const options: TlsOptions = {
      requestCert: true,
      // Whoever shows none, or a wrong one, is told so by the door.
      rejectUnauthorized: false,
      handshakeTimeout: timeoutMs,
    };
    this.#server = createServer({ ...credentials.current.options, ...options });
    this.#server.on("secureConnection", (socket) => this.#handOff(socket));
    this.#server.on("tlsClientError", (error, socket) => {
      handler.onFailure(remoteOf(socket), describeTlsError(error));
    });
    credentials.attachTo(this.#server);
  }

  accept(socket: Socket): void {
    const remote = remoteOf(socket);
    if (this.#pending.size >= PENDING_MAX) this.#dropOldest();
    this.#pending.set(remote, socket);
    socket.once("close", () => this.#pending.delete(remote));
    // What goes wrong later is told by whoever has the socket then.
    socket.on("error", () => {});
    const onTimeout = (): void => void socket.destroy();
    socket.setTimeout(this.#timeoutMs, onTimeout);
    socket.once("data", (chunk: Buffer) => {
      // The listener goes with it: from here on others say how long it may be silent.
      socket.setTimeout(0, onTimeout);
      socket.pause();
      socket.unshift(chunk);
      if (chunk[0] === HANDSHAKE_RECORD) {
        this.#server.emit("connection", socket);
        return;
      }
      this.#handOff(socket);
      socket.resume();
    });
  }

  close(): void {
    for (const socket of this.#pending.values()) socket.destroy();
  }

  #handOff(socket: Socket): void {
    this.#pending.delete(remoteOf(socket));
    this.#handler.onSocket(socket);
  }

  #dropOldest(): void {
    for (const [remote, socket] of this.#pending) {
      this.#pending.delete(remote);
      socket.destroy();
      return;
    }
  }
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress ?? "unknown"}:${remotePort ?? 0}`;
}

/**
 * What went wrong with TLS, for a person: OpenSSL speaks in the words of a library.
 */

const UNKNOWN_AUTHORITY = "its certificate is of an authority that is not known here";
const PLAIN = "it does not speak TLS, and this side does";

const REASONS: Readonly<Record<string, string>> = {
  ERR_SSL_WRONG_VERSION_NUMBER: PLAIN,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: PLAIN,
  ERR_SSL_UNSUPPORTED_PROTOCOL: "it speaks an older TLS than 1.3",
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_AUTHORITY,
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNKNOWN_AUTHORITY,
  CERT_SIGNATURE_FAILURE: UNKNOWN_AUTHORITY,
  CERT_HAS_EXPIRED: "its certificate has expired",
  CERT_NOT_YET_VALID: "its certificate is not valid yet: do the clocks differ?",
  INVALID_PURPOSE: "its certificate is not for a server",
};

interface TlsError {
  readonly code?: string;
  readonly message: string;
}

/** The other side is no TLS. */
export function isPlaintextPeer({ code = "" }: TlsError): boolean {
  return REASONS[code] === PLAIN;
}

export function describeTlsError({ code = "", message }: TlsError): string {
  return REASONS[code] ?? message;
}
