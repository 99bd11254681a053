/**
 * TLS 1.3 under the frames. Both sides show a certificate of an authority that the other knows, and
 * a node is believed to be who its certificate says, wherever it is met: addresses move, and prove
 * nothing.
 */
import type { X509Certificate } from "node:crypto";
import { createConnection, type Socket } from "node:net";
import { connect, TLSSocket } from "node:tls";
import type { Greeting } from "../../core/wire/greeting.ts";
import type { Refusal } from "../../core/wire/refusal.ts";
import type { Destination, Door, Entrance, Security } from "../tcp/security.ts";
import type { Credentials } from "./credentials.ts";
import { TlsEntrance } from "./entrance.ts";
import { holdersOf, holderUri } from "./holder.ts";
import { explain, isPlain } from "./tls-failure.ts";

export const CLIENT_KINDS = ["certified", "any"] as const;
export type ClientKind = (typeof CLIENT_KINDS)[number];

export interface TlsRules {
  /** `certified`, the default: also clients need a certificate. `any`: only nodes do. */
  readonly clients?: ClientKind;
  /**
   * While a cluster goes over to TLS: whoever speaks plain TCP is let in and spoken to as before.
   */
  readonly optional?: boolean;
}

/** Some certificates have very many names. */
const HOLDERS_TOLD = 3;

export class TlsSecurity implements Security {
  readonly #credentials: Credentials;
  readonly #clients: ClientKind;
  readonly #isOptional: boolean;
  /** Who answered there last did not speak TLS. */
  readonly #plainPlaces: Set<string> = new Set();

  constructor(credentials: Credentials, { clients = "certified", optional = false }: TlsRules) {
    this.#credentials = credentials;
    this.#clients = clients;
    this.#isOptional = optional;
  }

  get until(): Date | undefined {
    const { certificate } = this.#credentials.current;
    return certificate && new Date(certificate.validTo);
  }

  dial(to: Destination): Socket {
    const place = `${to.host}:${to.port}`;
    // Once: the next time it may have gone over.
    if (this.#plainPlaces.delete(place)) return createConnection(to);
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
      if (this.#isOptional && isPlain(error)) this.#plainPlaces.add(place);
    });
    return socket;
  }

  entrance(door: Door, timeoutMs: number): Entrance {
    return new TlsEntrance(this.#credentials, door, timeoutMs);
  }

  refuseStranger(socket: Socket): Refusal | undefined {
    if (!(socket instanceof TLSSocket)) {
      if (this.#isOptional) return undefined;
      return { code: "NOT_SECURE", message: "connections are made by TLS here" };
    }
    if (this.#clients === "any" || certificateOf(socket) !== undefined) return undefined;
    // Typed as an error, it is the code of one.
    const code = socket.getPeerX509Certificate() && String(socket.authorizationError);
    const reason = code === undefined ? "it has shown none" : explain({ code, message: code });
    return { code: "NO_CERTIFICATE", message: `a certificate is needed here: ${reason}` };
  }

  /** A client was let in or not; a node is somebody, and has to prove it. */
  judge(socket: Socket, { role, clusterId, nodeId }: Greeting): Refusal | undefined {
    if (role === "client") return undefined;
    if (this.#isOptional && !(socket instanceof TLSSocket)) return undefined;
    const needed = holderUri({ cluster: clusterId, role: "node", name: nodeId });
    const certificate = certificateOf(socket);
    const holders = certificate === undefined ? [] : holdersOf(certificate).map(holderUri);
    if (holders.includes(needed)) return undefined;
    const shown = holders.slice(0, HOLDERS_TOLD).join(", ") || "nobody of ours";
    const message = `${nodeId} needs a certificate for ${needed}, and has shown one for ${shown}`;
    return { code: "WRONG_CERTIFICATE", message };
  }

  explain(error: Error): string {
    return explain(error);
  }
}

/** Only one that was verified. A connection without any can pass for verified if it was resumed. */
function certificateOf(socket: Socket): X509Certificate | undefined {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return undefined;
  return socket.getPeerX509Certificate();
}
