/**
 * Relays a client's connection to another member, for a client that can reach only this node.
 *
 *     client ── relay-request ──▶ this node ── TCP ──▶ member
 *            ◀── relay-accepted ──
 *            ◀════════ TLS, handshake, token, requests ════════▶
 *
 * The relay copies bytes and adds no credentials, so the member authenticates the client itself.
 * Each direction stops reading while its destination is slow.
 */
import { createConnection, type Socket } from "node:net";
import { encodeRejection } from "../../core/wire/rejection.ts";
import { encodeRouting, UNREACHABLE } from "../../core/wire/routing-codec.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import type { FrameHandler, FrameSocket } from "../../net/tcp/frame-socket.ts";
import type { DialTarget } from "../../net/tcp/security.ts";
import type { BufferAccount } from "../runtime/buffer-budget.ts";

/** The member's socket is not read while this much output waits for the client. */
const WINDOW_BYTES = 256 * 1024;

export interface ClientRelayDeps {
  readonly member: DialTarget;
  /** Covers connecting and the wait for the first bytes of the client. */
  readonly connectTimeoutMs: number;
  readonly account: BufferAccount;
  readonly onClose: (reason: string) => void;
}

export class ClientRelay implements FrameHandler {
  readonly #client: FrameSocket;
  readonly #member: Socket;
  readonly #deps: ClientRelayDeps;
  readonly #timer: NodeJS.Timeout;
  #state: "dialing" | "accepted" | "relaying" = "dialing";

  /** Takes over the client's connection. */
  constructor(client: FrameSocket, deps: ClientRelayDeps) {
    this.#client = client;
    this.#deps = deps;
    client.handler = this;
    client.bypassFraming((chunk) => this.#onClientData(chunk));
    const member = createConnection({ ...deps.member, noDelay: true });
    this.#member = member;
    let problem = "no response in time";
    this.#timer = setTimeout(() => member.destroy(), deps.connectTimeoutMs);
    member.once("connect", () => {
      this.#state = "accepted";
      encodeRouting(client.writer, { kind: "relay-accepted" });
    });
    member.on("drain", () => {
      client.resume();
      this.#updateAccount();
    });
    member.on("error", ({ code }: NodeJS.ErrnoException) => (problem = String(code)));
    member.once("close", () => {
      clearTimeout(this.#timer);
      if (this.#state === "dialing" && client.isOpen) {
        const message = `cannot connect to ${formatAddress(deps.member)}: ${problem}`;
        encodeRejection(client.writer, { code: UNREACHABLE, message });
      }
      client.end("the member closed the relayed connection");
    });
  }

  onFrame(): boolean {
    return false;
  }

  onWritten(): void {
    const hasCapacity = this.#client.outboundBytes < WINDOW_BYTES;
    if (this.#state === "relaying" && hasCapacity) this.#member.resume();
    this.#updateAccount();
  }

  onClose(reason: string): void {
    this.#member.destroy();
    this.#deps.onClose(reason);
  }

  #onClientData(chunk: Uint8Array): void {
    if (this.#state === "dialing") return this.#client.destroy("data before the relay was ready");
    if (this.#state === "accepted") {
      // The member's handshake waits until now, so that it cannot share a chunk with the response.
      this.#state = "relaying";
      clearTimeout(this.#timer);
      this.#member.on("data", (data: Buffer) => this.#onMemberData(data));
    }
    if (!this.#member.write(chunk)) this.#client.pause();
    this.#updateAccount();
  }

  #onMemberData(chunk: Uint8Array): void {
    if (!this.#client.isOpen) return;
    this.#client.writer.raw(chunk);
    if (this.#client.outboundBytes >= WINDOW_BYTES) this.#member.pause();
    this.#updateAccount();
  }

  #updateAccount(): void {
    this.#deps.account.set(this.#client.outboundBytes + this.#member.writableLength);
  }
}
