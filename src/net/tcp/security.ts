/**
 * What a process does about strangers on the wire, where it does something: TLS, in `tls/`. The
 * sockets that come out of it carry frames like any other.
 *
 *     dial ─────▶ certificates are shown ──▶ greeting ──▶ judge: is it who it says it is?
 *     entrance ─▶ certificates are shown ──▶ refuseStranger ──▶ greeting ──▶ judge
 */
import type { LookupFunction, Socket } from "node:net";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";

export interface DialTarget {
  readonly host: string;
  readonly port: number;
  readonly lookup?: LookupFunction;
}

/** What connections come to when they have shown what they have. */
export interface AcceptHandler {
  onSocket(socket: Socket): void;
  /** It ended before that. */
  onFailure(remote: string, reason: string): void;
}

export interface SecureAcceptor {
  accept(socket: Socket): void;
  /** Ends those that have not come to the door. */
  close(): void;
}

export interface TransportSecurity {
  /** When our own certificate expires; nothing for who has none. */
  readonly expiresAt: Date | undefined;
  /** What is written before the other side has shown its certificate waits for that. */
  dial(to: DialTarget): Socket;
  /** Whoever is silent for so long is turned away. */
  createAcceptor(handler: AcceptHandler, timeoutMs: number): SecureAcceptor;
  /** Why somebody who has come to the door is not even greeted. */
  checkClient(socket: Socket): ConnectionRejection | undefined;
  /** What speaks against this greeting on this socket. */
  verifyPeer(socket: Socket, remote: HandshakeMessage): ConnectionRejection | undefined;
  /** For a person: what went wrong. */
  describeError(error: Error): string;
}
