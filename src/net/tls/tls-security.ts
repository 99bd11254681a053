/**
 * Mutual TLS 1.3 for the native protocol. Each side presents a certificate from an authority that
 * the other trusts. A node is identified by its certificate and not by its address, which can
 * change.
 */
import type { X509Certificate } from "node:crypto";
import { createConnection, type Socket } from "node:net";
import { connect, TLSSocket } from "node:tls";
import { nodeName } from "../../core/model/node-id.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import type {
  DialTarget,
  AcceptHandler,
  SecureAcceptor,
  TransportSecurity,
} from "../tcp/security.ts";
import type { Credentials } from "./credentials.ts";
import { TlsAcceptor, describeTlsError, isPlaintextPeer } from "./tls-acceptor.ts";
import { identitiesOf, identityUri } from "./certificate-identity.ts";

export const CLIENT_AUTH_MODES = ["certified", "any"] as const;
export type ClientAuthMode = (typeof CLIENT_AUTH_MODES)[number];

export interface TlsPolicy {
  /** With `certified`, the default, clients need a certificate. With `any`, only nodes do. */
  readonly clients?: ClientAuthMode;
  /**
   * Also accepts and dials plain TCP connections, for migrating a running cluster to TLS.
   * Default: `false`.
   */
  readonly optional?: boolean;
}

/** Limits the length of error messages, because a certificate can have many names. */
const REPORTED_IDENTITIES_MAX = 3;

export class TlsSecurity implements TransportSecurity {
  readonly #credentials: Credentials;
  readonly #clients: ClientAuthMode;
  readonly #isOptional: boolean;
  /** Addresses whose latest TLS attempt found a plaintext peer. */
  readonly #plaintextAddresses: Set<string> = new Set();

  constructor(credentials: Credentials, { clients = "certified", optional = false }: TlsPolicy) {
    this.#credentials = credentials;
    this.#clients = clients;
    this.#isOptional = optional;
  }

  get expiresAt(): Date | undefined {
    const { certificate } = this.#credentials.current;
    return certificate && new Date(certificate.validTo);
  }

  checkFiles(): void {
    this.#credentials.reloadIfChanged();
  }

  dial(to: DialTarget): Socket {
    const address = `${to.host}:${to.port}`;
    const mayBePlain = this.#isOptional && to.socket === undefined;
    // Plain TCP is used for one dial only, because the peer may have enabled TLS by the next.
    if (mayBePlain && this.#plaintextAddresses.delete(address)) return createConnection(to);
    const { context } = this.#credentials.current;
    const socket = connect({
      ...to,
      secureContext: context,
      // Explicit, so that NODE_TLS_REJECT_UNAUTHORIZED cannot disable verification.
      rejectUnauthorized: true,
      // `verifyPeer` checks the identity against the Gramme handshake instead of the host name.
      checkServerIdentity: () => undefined,
    });
    socket.cork();
    socket.once("secureConnect", () => socket.uncork());
    socket.once("error", (error) => {
      if (mayBePlain && isPlaintextPeer(error)) this.#plaintextAddresses.add(address);
    });
    return socket;
  }

  createAcceptor(handler: AcceptHandler, timeoutMs: number): SecureAcceptor {
    // `checkClient` rejects a missing or invalid certificate, so that the peer learns the reason.
    const tls = { requestCert: true, rejectUnauthorized: false };
    return new TlsAcceptor(this.#credentials, handler, { timeoutMs, tls });
  }

  checkClient(socket: Socket): ConnectionRejection | undefined {
    if (!(socket instanceof TLSSocket)) {
      if (this.#isOptional) return undefined;
      return { code: "NOT_SECURE", message: "this node requires TLS" };
    }
    if (this.#clients === "any" || certificateOf(socket) !== undefined) return undefined;
    // `authorizationError` is declared as an Error, but is an error code at run time.
    const code = socket.getPeerX509Certificate() && String(socket.authorizationError);
    const reason =
      code === undefined ? "none was presented" : describeTlsError({ code, message: code });
    return { code: "NO_CERTIFICATE", message: `a client certificate is required: ${reason}` };
  }

  /**
   * Checks that a node's certificate matches its name. `checkClient` has already checked clients.
   */
  verifyPeer(
    socket: Socket,
    { role, clusterId, nodeId }: HandshakeMessage,
  ): ConnectionRejection | undefined {
    if (role === "client") return undefined;
    if (this.#isOptional && !(socket instanceof TLSSocket)) return undefined;
    const expected = identityUri({ cluster: clusterId, role: "node", name: nodeName(nodeId) });
    const certificate = certificateOf(socket);
    const identities = certificate === undefined ? [] : identitiesOf(certificate).map(identityUri);
    if (identities.includes(expected)) return undefined;
    const presented =
      identities.slice(0, REPORTED_IDENTITIES_MAX).join(", ") || "no Gramme identity";
    const message =
      `${nodeId} needs a certificate for ${expected}, ` + `but presented one for ${presented}`;
    return { code: "WRONG_CERTIFICATE", message };
  }

  hasNodeCertificate(socket: Socket, clusterId: string): boolean {
    const certificate = certificateOf(socket);
    const identities = certificate === undefined ? [] : identitiesOf(certificate);
    return identities.some(({ cluster, role }) => role === "node" && cluster === clusterId);
  }

  describeError(error: Error): string {
    return describeTlsError(error);
  }
}

/**
 * Returns the peer's verified certificate. `authorized` alone is not enough, because it can be true
 * for a resumed session without a certificate.
 */
function certificateOf(socket: Socket): X509Certificate | undefined {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return undefined;
  return socket.getPeerX509Certificate();
}
