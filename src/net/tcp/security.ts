/**
 * The interface through which connections are secured. `net/tls` implements it, and the resulting
 * sockets carry frames like plain ones.
 *
 *     dial ───▶ TLS handshake ─────────────────▶ Gramme handshake ──▶ verifyPeer
 *     accept ─▶ TLS handshake ──▶ checkClient ─▶ Gramme handshake ──▶ verifyPeer
 */
import type { LookupFunction, Socket } from "node:net";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import type { TokenFile } from "../auth/token-file.ts";

/** The credentials that one side presents and requires (see `authentication.ts`). */
export interface ConnectionAuth {
  /** True for a node, even when it connects in the role of a client. */
  readonly isNode: boolean;
  /** The key that a node derives from the cluster secret. */
  readonly clusterKey?: Uint8Array | undefined;
  /** The tokens of which a node requires one from each client. */
  readonly tokens?: TokenFile | undefined;
  /** The current token of a client. It is sent only to a node that requires one. */
  token?: string | undefined;
}

export interface DialTarget {
  readonly host: string;
  readonly port: number;
  readonly lookup?: LookupFunction;
  /** An open connection that a relay has extended to the target. It replaces the TCP dial. */
  readonly socket?: Socket;
}

/** Receives inbound connections from a `SecureAcceptor`. */
export interface AcceptHandler {
  onSocket(socket: Socket): void;
  /** Called if the TLS handshake fails. */
  onFailure(remote: string, reason: string): void;
}

export interface SecureAcceptor {
  accept(socket: Socket): void;
  /** Closes the connections that have not been passed to the handler yet. */
  close(): void;
}

export interface TransportSecurity {
  /** The expiry time of the local certificate, or undefined if there is none. */
  readonly expiresAt: Date | undefined;
  /** Reloads the certificate files now if they have changed. */
  checkFiles(): void;
  /** Opens a connection. Output is buffered until the peer's certificate has been verified. */
  dial(to: DialTarget): Socket;
  /** Creates an acceptor that closes connections that stay idle for `timeoutMs`. */
  createAcceptor(handler: AcceptHandler, timeoutMs: number): SecureAcceptor;
  /** Returns a rejection if an inbound connection may not start the Gramme handshake. */
  checkClient(socket: Socket): ConnectionRejection | undefined;
  /** Returns a rejection if the peer's certificate does not match its handshake. */
  verifyPeer(socket: Socket, remote: HandshakeMessage): ConnectionRejection | undefined;
  /** Returns whether the peer presented the certificate of any node of this cluster. */
  hasNodeCertificate(socket: Socket, clusterId: string): boolean;
  /** Returns a human-readable description of a socket error. */
  describeError(error: Error): string;
}
