/** A TCP connection that sends arbitrary bytes to a node, for testing untrusted input. */
import { createConnection, type Socket } from "node:net";
import { ByteWriter } from "#src/core/base/bytes.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { FrameReader } from "#src/core/wire/frame.ts";
import {
  clientHandshake,
  encodeHandshake,
  type HandshakeMessage,
} from "#src/core/wire/handshake.ts";
import { parseAddress } from "#src/net/tcp/address.ts";

export interface RawFrame {
  readonly kind: number;
  readonly body: Uint8Array;
}

export class RawConnection {
  readonly socket: Socket;
  readonly frames: RawFrame[] = [];
  isClosed = false;

  constructor(address: string) {
    const parsed = parseAddress(address);
    if ("problem" in parsed) throw new Error(parsed.problem);
    this.socket = createConnection(parsed);
    const reader = new FrameReader(2 ** 30);
    this.socket.on("data", (chunk: Uint8Array) => {
      reader.push(chunk, (kind, bytes, start, end) => {
        this.frames.push({ kind, body: bytes.slice(start, end) });
        return true;
      });
    });
    this.socket.on("error", () => {});
    this.socket.on("close", () => (this.isClosed = true));
  }

  write(bytes: Uint8Array): void {
    this.socket.write(bytes);
  }

  /** Sends the bytes that `encode` writes. */
  send(encode: (writer: ByteWriter) => void): void {
    this.write(encodeFrame(encode));
  }

  sendHandshake(changes: Partial<HandshakeMessage> = {}): void {
    this.send((writer) => encodeHandshake(writer, { ...CLIENT, ...changes }));
  }

  close(): void {
    this.socket.destroy();
  }
}

export function encodeFrame(encode: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  encode(writer);
  return writer.finish();
}

export const CLIENT: HandshakeMessage = clientHandshake("gramme");

export const NODE: HandshakeMessage = {
  ...CLIENT,
  role: "node",
  nodeId: nodeId("n9"),
  generation: 1,
  address: "127.0.0.1:1",
};
