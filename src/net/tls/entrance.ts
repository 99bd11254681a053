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
import type { Door, Entrance } from "../tcp/security.ts";
import type { Credentials } from "./credentials.ts";
import { explain } from "./tls-failure.ts";

const WAITING_MAX = 1_024;
/** The first byte of every TLS connection. */
const HANDSHAKE_RECORD = 0x16;

export class TlsEntrance implements Entrance {
  readonly #door: Door;
  readonly #timeoutMs: number;
  /** It never listens: connections are handed to it. */
  readonly #server: Server;
  /** By where they come from, since TLS gives back another socket than it was given. */
  readonly #waiting: Map<string, Socket> = new Map();

  constructor(credentials: Credentials, door: Door, timeoutMs: number) {
    this.#door = door;
    this.#timeoutMs = timeoutMs;
    const rules: TlsOptions = {
      requestCert: true,
      // Whoever shows none, or a wrong one, is told so by the door.
      rejectUnauthorized: false,
      handshakeTimeout: timeoutMs,
    };
    this.#server = createServer({ ...credentials.current.options, ...rules });
    this.#server.on("secureConnection", (socket) => this.#hand(socket));
    this.#server.on("tlsClientError", (error, socket) => {
      door.onFailure(remoteOf(socket), explain(error));
    });
    credentials.keepUpToDate(this.#server);
  }

  take(socket: Socket): void {
    const remote = remoteOf(socket);
    if (this.#waiting.size >= WAITING_MAX) this.#dropOldest();
    this.#waiting.set(remote, socket);
    socket.once("close", () => this.#waiting.delete(remote));
    // What goes wrong later is told by whoever has the socket then.
    socket.on("error", () => {});
    const turnAway = (): void => void socket.destroy();
    socket.setTimeout(this.#timeoutMs, turnAway);
    socket.once("data", (chunk: Buffer) => {
      // The listener goes with it: from here on others say how long it may be silent.
      socket.setTimeout(0, turnAway);
      socket.pause();
      socket.unshift(chunk);
      if (chunk[0] === HANDSHAKE_RECORD) {
        this.#server.emit("connection", socket);
        return;
      }
      this.#hand(socket);
      socket.resume();
    });
  }

  close(): void {
    for (const socket of this.#waiting.values()) socket.destroy();
  }

  #hand(socket: Socket): void {
    this.#waiting.delete(remoteOf(socket));
    this.#door.onSocket(socket);
  }

  #dropOldest(): void {
    for (const [remote, socket] of this.#waiting) {
      this.#waiting.delete(remote);
      socket.destroy();
      return;
    }
  }
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress ?? "unknown"}:${remotePort ?? 0}`;
}
