/**
 * A connection for the native protocol. It splits input into frames, and batches output through
 * `BatchingSocket`.
 */
import type { Socket } from "node:net";
import { FrameReader } from "../../core/wire/frame.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { type SocketEnv, type SocketHandler, BatchingSocket } from "./batching-socket.ts";
import type { TokenAccess } from "../auth/token-access.ts";
import type { ConnectionAuth } from "./security.ts";

export type { SocketEnv } from "./batching-socket.ts";

/** The first two bytes (type and major version) of a TLS handshake record and of a TLS alert. */
const TLS_RECORDS = [0x16_03, 0x15_03];
/** The first four bytes of an HTTP response, read as the length of a frame. */
const HTTP_RESPONSE = 0x48_54_54_50;

export interface FrameHandler extends SocketHandler {
  /** Receives one frame, whose body is the view bytes[start, end). Return false to stop reading. */
  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean;
  /** Called after each chunk of input, even if it completes no frame. */
  onRead?(): void;
}

export class FrameSocket extends BatchingSocket<FrameHandler> {
  readonly reader: FrameReader = new FrameReader();
  /** Returns a rejection if the peer's certificate does not match its handshake. */
  readonly verifyPeer: (remote: HandshakeMessage) => ConnectionRejection | undefined;
  readonly hasNodeCertificate: (clusterId: string) => boolean;
  readonly isEncrypted: boolean;
  readonly auth: ConnectionAuth | undefined;
  /** The limits of a client's token. The handshake leaves it undefined for full access. */
  access: TokenAccess | undefined = undefined;
  #onBytes: ((chunk: Uint8Array) => void) | undefined = undefined;

  constructor(socket: Socket, handler: FrameHandler, env: SocketEnv) {
    super(socket, handler, env);
    this.verifyPeer = (remote) => env.security?.verifyPeer(socket, remote);
    this.hasNodeCertificate = (id) => env.security?.hasNodeCertificate(socket, id) === true;
    this.isEncrypted = "encrypted" in socket;
    this.auth = env.auth;
  }

  /** Passes all later chunks of input to `onBytes` instead of splitting them into frames. */
  bypassFraming(onBytes: (chunk: Uint8Array) => void): void {
    this.#onBytes = onBytes;
  }

  protected onData(chunk: Uint8Array): void {
    if (this.#onBytes !== undefined) return this.#onBytes(chunk);
    const problem = this.reader.push(chunk, this.#onFrame);
    if (problem === undefined) return this.handler.onRead?.();
    const isFirst = this.receivedBytes === chunk.length;
    if (isFirst && TLS_RECORDS.includes(chunk[0]! * 256 + (chunk[1] ?? 0))) {
      return this.destroy("the other side uses TLS, and this side does not");
    }
    if (isFirst && problem.length === HTTP_RESPONSE) {
      return this.destroy("this is an HTTP or gRPC port; use the node's native port, --listen");
    }
    this.destroy(
      `${problem.kind}: the frame length is ${problem.length}, and the limit is ` +
        `${problem.limit}`,
    );
  }

  readonly #onFrame = (kind: number, bytes: Uint8Array, start: number, end: number): boolean => {
    return this.isOpen && this.handler.onFrame(kind, bytes, start, end) && this.isOpen;
  };
}
