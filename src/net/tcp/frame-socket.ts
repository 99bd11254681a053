/**
 * A TCP connection that speaks frames: what arrives is cut into frames, what leaves is gathered
 * (`turn-socket.ts`).
 */
import type { Socket } from "node:net";
import { FrameReader } from "../../core/wire/frame.ts";
import type { Greeting } from "../../core/wire/greeting.ts";
import type { Refusal } from "../../core/wire/refusal.ts";
import { type Plant, type SocketHandler, TurnSocket } from "./turn-socket.ts";

export type { Plant } from "./turn-socket.ts";

/** How every record of TLS begins that is a greeting of its own, or an alert: kind and version. */
const TLS_RECORDS = [0x16_03, 0x15_03];

export interface FrameHandler extends SocketHandler {
  /** One whole frame, body at bytes[start, end), a view. False ends the reading for good. */
  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean;
}

export class FrameSocket extends TurnSocket<FrameHandler> {
  readonly reader: FrameReader = new FrameReader();
  /** What speaks against this greeting on this connection. */
  readonly judge: (theirs: Greeting) => Refusal | undefined;

  constructor(socket: Socket, handler: FrameHandler, plant: Plant) {
    super(socket, handler, plant);
    this.judge = (theirs) => plant.security?.judge(socket, theirs);
  }

  protected take(chunk: Uint8Array): void {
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
