/**
 * A TCP connection that speaks frames: what arrives is cut into frames, what leaves is gathered
 * (`turn-socket.ts`).
 */
import type { Socket } from "node:net";
import { FrameReader } from "../../core/wire/frame.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { type SocketEnv, type SocketHandler, BatchingSocket } from "./batching-socket.ts";

export type { SocketEnv } from "./batching-socket.ts";

/** How every record of TLS begins that is a greeting of its own, or an alert: kind and version. */
const TLS_RECORDS = [0x16_03, 0x15_03];

export interface FrameHandler extends SocketHandler {
  /** One whole frame, body at bytes[start, end), a view. False ends the reading for good. */
  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean;
}

export class FrameSocket extends BatchingSocket<FrameHandler> {
  readonly reader: FrameReader = new FrameReader();
  /** What speaks against this greeting on this connection. */
  readonly verifyPeer: (remote: HandshakeMessage) => ConnectionRejection | undefined;

  constructor(socket: Socket, handler: FrameHandler, env: SocketEnv) {
    super(socket, handler, env);
    this.verifyPeer = (remote) => env.security?.verifyPeer(socket, remote);
  }

  protected onData(chunk: Uint8Array): void {
    const problem = this.reader.push(chunk, this.#onFrame);
    if (problem === undefined) return;
    const isFirst = this.receivedBytes === chunk.length;
    if (isFirst && TLS_RECORDS.includes(chunk[0]! * 256 + (chunk[1] ?? 0))) {
      return this.destroy("it speaks TLS, and this side does not");
    }
    this.destroy(`${problem.kind}: a length of ${problem.length}, the limit is ${problem.limit}`);
  }

  readonly #onFrame = (kind: number, bytes: Uint8Array, start: number, end: number): boolean => {
    return this.isOpen && this.handler.onFrame(kind, bytes, start, end) && this.isOpen;
  };
}
