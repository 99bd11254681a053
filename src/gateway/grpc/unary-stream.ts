/**
 * One call of gRPC on its bare HTTP/2 stream: one message in, and one out or a status.
 *
 *     flag u8, length u32, message ─▶     ◀─ flag, length, message, then the trailers
 */
import { Code, ConnectError } from "@connectrpc/connect";
import { setTrailerStatus } from "@connectrpc/connect/protocol-grpc";
import { constants, type OutgoingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import { ByteWriter } from "../../core/base/bytes.ts";
import type { GrpcLimits } from "./grpc-limits.ts";

/** Of all calls together, what was read and is not answered. */
export interface HeldBytes {
  count: number;
}

const HEAD_BYTES = 5;
/** Where an answer is laid, unless it outgrows it. */
const SCRATCH = new Uint8Array(64 * 1024);
const HEADERS = { ":status": 200, "content-type": "application/grpc+proto" };
/** All that Node.js would add to its copy is there already, which spares it another shape. */
const WITH_TRAILERS = { waitForTrailers: true, endStream: false, sendDate: false };
const TRAILERS = { "grpc-status": "0" };
/** Of calls that are over, to be used again: to make one takes a tenth of the time of a call. */
const unaborted: AbortController[] = [];
const UNABORTED_MAX = 1_024;

export class UnaryStream {
  readonly #stream: ServerHttp2Stream;
  readonly #limits: GrpcLimits;
  readonly #held: HeldBytes;
  readonly #gone: AbortController = unaborted.pop() ?? lastingController();
  #bytes = 0;
  #isOver = false;

  constructor(stream: ServerHttp2Stream, limits: GrpcLimits, held: HeldBytes) {
    this.#stream = stream;
    this.#limits = limits;
    this.#held = held;
    // That a client is gone is told by the end of its stream.
    stream.on("error", () => {});
    stream.on("close", () => {
      if (!this.#isOver) this.#gone.abort();
    });
  }

  /** Aborted when the client does not wait any more. */
  get signal(): AbortSignal {
    return this.#gone.signal;
  }

  /** Rejects with a ConnectError for what is none, or longer than it may be. */
  message(): Promise<Uint8Array> {
    const stream = this.#stream;
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = [];
      stream.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        this.#bytes += chunk.length;
        this.#held.count += chunk.length;
        const problem = this.#excess();
        if (problem === undefined) return;
        stream.removeAllListeners("data").pause();
        reject(new ConnectError(problem, Code.ResourceExhausted));
      });
      stream.on("end", () => {
        const message = messageIn(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks));
        if (message !== undefined) return resolve(message);
        reject(new ConnectError("the call is not one plain message", Code.InvalidArgument));
      });
      stream.on("close", () => {
        if (!this.#isOver) reject(new ConnectError("the client is gone", Code.Canceled));
      });
    });
  }

  answer<Answer>(answer: Answer, write: (writer: ByteWriter, answer: Answer) => void): void {
    this.#end();
    if (this.#stream.closed) return;
    const frame = new ByteWriter(SCRATCH);
    frame.u8(0);
    frame.u32(0);
    write(frame, answer);
    frame.patchU32(1, frame.length - HEAD_BYTES);
    this.#stream.respond(HEADERS, WITH_TRAILERS);
    this.#stream.on("wantTrailers", () => this.#stream.sendTrailers(TRAILERS));
    this.#stream.end(Buffer.from(frame.bytes.subarray(0, frame.length)));
  }

  /** All of it in the headers. What is still on its way here is not wanted any more. */
  refuse(error: ConnectError): void {
    this.#end();
    if (this.#stream.closed) return;
    const headers: OutgoingHttpHeaders = { ...HEADERS };
    const status = setTrailerStatus(new Headers(error.metadata), error);
    for (const [name, value] of status) headers[name] = value;
    this.#stream.respond(headers, { endStream: true });
    if (!this.#stream.readableEnded) this.#stream.close(constants.NGHTTP2_NO_ERROR);
  }

  #end(): void {
    this.#isOver = true;
    if (!this.signal.aborted && unaborted.length < UNABORTED_MAX) unaborted.push(this.#gone);
    this.#held.count -= this.#bytes;
  }

  #excess(): string | undefined {
    const { messageBytesMax, heldBytesMax } = this.#limits;
    if (this.#bytes > messageBytesMax + HEAD_BYTES) {
      return `a message has at most ${messageBytesMax} bytes`;
    }
    return this.#held.count > heldBytesMax ? "the node reads too much at once" : undefined;
  }
}

/** A signal builds its table anew whenever its last listener goes: so one stays. */
function lastingController(): AbortController {
  const controller = new AbortController();
  controller.signal.addEventListener("abort", () => {});
  return controller;
}

/** Nothing when it is compressed, cut off, or not the only one. */
function messageIn(bytes: Buffer): Uint8Array | undefined {
  if (bytes.length < HEAD_BYTES || bytes[0] !== 0) return undefined;
  const message = bytes.subarray(HEAD_BYTES);
  return message.length === bytes.readUInt32BE(1) ? message : undefined;
}
