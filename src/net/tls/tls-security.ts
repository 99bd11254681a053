/**
 * TLS 1.3 under the frames. Both sides show a certificate of an authority that the other knows, and
 * a node is believed to be who its certificate says, wherever it is met: addresses move, and prove
 * nothing.
 */
import type { X509Certificate } from "node:crypto";
import { createConnection, type Socket } from "node:net";
import { connect, TLSSocket } from "node:tls";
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
  /** `certified`, the default: also clients need a certificate. `any`: only nodes do. */
  readonly clients?: ClientAuthMode;
  /**
   * While a cluster goes over to TLS: whoever speaks plain TCP is let in and spoken to as before.
   */
  readonly optional?: boolean;
}

/** Some certificates have very many names. */
const REPORTED_IDENTITIES_MAX = 3;

export class TlsSecurity implements TransportSecurity {
  readonly #credentials: Credentials;
  readonly #clients: ClientAuthMode;
  readonly #isOptional: boolean;
  /** Who answered there last did not speak TLS. */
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

  dial(to: DialTarget): Socket {
    const address = `${to.host}:${to.port}`;
    // Once: the next time it may have gone over.
    if (this.#plaintextAddresses.delete(address)) return createConnection(to);
    const { context } = this.#credentials.current;
    const socket = connect({
      ...to,
      secureContext: context,
      // Also where the environment says otherwise.
      rejectUnauthorized: true,
      // Who it is, its greeting says and `judge` checks.
      checkServerIdentity: () => undefined,
    });
    socket.cork();
    socket.once("secureConnect", () => socket.uncork());
    socket.once("error", (error) => {
      if (this.#isOptional && isPlaintextPeer(error)) this.#plaintextAddresses.add(address);
    });
    return socket;
  }

  createAcceptor(handler: AcceptHandler, timeoutMs: number): SecureAcceptor {
    return new TlsAcceptor(this.#credentials, handler, timeoutMs);
  }

  checkClient(socket: Socket): ConnectionRejection | undefined {
    if (!(socket instanceof TLSSocket)) {
      if (this.#isOptional) return undefined;
      return { code: "NOT_SECURE", message: "connections are made by TLS here" };
    }
    if (this.#clients === "any" || certificateOf(socket) !== undefined) return undefined;
    // Typed as an error, it is the code of one.
    const code = socket.getPeerX509Certificate() && String(socket.authorizationError);
    const reason =
      code === undefined ? "it has shown none" : describeTlsError({ code, message: code });
    return { code: "NO_CERTIFICATE", message: `a certificate is needed here: ${reason}` };
  }

  /** A client was let in or not; a node is somebody, and has to prove it. */
  verifyPeer(
    socket: Socket,
    { role, clusterId, nodeId }: HandshakeMessage,
  ): ConnectionRejection | undefined {
    if (role === "client") return undefined;
    if (this.#isOptional && !(socket instanceof TLSSocket)) return undefined;
    const expected = identityUri({ cluster: clusterId, role: "node", name: nodeId });
    const certificate = certificateOf(socket);
    const identities = certificate === undefined ? [] : identitiesOf(certificate).map(identityUri);
    if (identities.includes(expected)) return undefined;
    const presented = identities.slice(0, REPORTED_IDENTITIES_MAX).join(", ") || "nobody of ours";
    const message = `${nodeId} needs a certificate for ${expected}, and has shown one for ${presented}`;
    return { code: "WRONG_CERTIFICATE", message };
  }

  describeError(error: Error): string {
    return describeTlsError(error);
  }
}

/** Only one that was verified. A connection without any can pass for verified if it was resumed. */
function certificateOf(socket: Socket): X509Certificate | undefined {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return undefined;
  return socket.getPeerX509Certificate();
}
