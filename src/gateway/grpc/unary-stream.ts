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
export interface ByteCounter {
  count: number;
}

const FRAME_HEADER_BYTES = 5;
/** Where an answer is laid, unless it outgrows it. */
const SCRATCH = new Uint8Array(64 * 1024);
const HEADERS = { ":status": 200, "content-type": "application/grpc+proto" };
/** All that Node.js would add to its copy is there already, which spares it another shape. */
const WITH_TRAILERS = { waitForTrailers: true, endStream: false, sendDate: false };
const TRAILERS = { "grpc-status": "0" };
/** Of calls that are over, to be used again: to make one takes a tenth of the time of a call. */
const controllerPool: AbortController[] = [];
const CONTROLLER_POOL_MAX = 1_024;

export class UnaryStream {
  readonly #stream: ServerHttp2Stream;
  readonly #limits: GrpcLimits;
  readonly #buffered: ByteCounter;
  readonly #abortController: AbortController = controllerPool.pop() ?? createReusableController();
  #bytes = 0;
  #isDone = false;

  constructor(stream: ServerHttp2Stream, limits: GrpcLimits, buffered: ByteCounter) {
    this.#stream = stream;
    this.#limits = limits;
    this.#buffered = buffered;
    // That a client is gone is told by the end of its stream.
    stream.on("error", () => {});
    stream.on("close", () => {
      if (!this.#isDone) this.#abortController.abort();
    });
  }

  /** Aborted when the client does not wait any more. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** Rejects with a ConnectError for what is none, or longer than it may be. */
  message(): Promise<Uint8Array> {
    const stream = this.#stream;
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = [];
      stream.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        this.#bytes += chunk.length;
        this.#buffered.count += chunk.length;
        const problem = this.#checkLimits();
        if (problem === undefined) return;
        stream.removeAllListeners("data").pause();
        reject(new ConnectError(problem, Code.ResourceExhausted));
      });
      stream.on("end", () => {
        const message = unframeMessage(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks));
        if (message !== undefined) return resolve(message);
        reject(new ConnectError("the call is not one plain message", Code.InvalidArgument));
      });
      stream.on("close", () => {
        if (!this.#isDone) reject(new ConnectError("the client is gone", Code.Canceled));
      });
    });
  }

  respond<Result>(respond: Result, write: (writer: ByteWriter, respond: Result) => void): void {
    this.#end();
    if (this.#stream.closed) return;
    const frame = new ByteWriter(SCRATCH);
    frame.u8(0);
    frame.u32(0);
    write(frame, respond);
    frame.patchU32(1, frame.length - FRAME_HEADER_BYTES);
    this.#stream.respond(HEADERS, WITH_TRAILERS);
    this.#stream.on("wantTrailers", () => this.#stream.sendTrailers(TRAILERS));
    this.#stream.end(Buffer.from(frame.bytes.subarray(0, frame.length)));
  }

  /** All of it in the headers. What is still on its way here is not wanted any more. */
  respondWithError(error: ConnectError): void {
    this.#end();
    if (this.#stream.closed) return;
    const headers: OutgoingHttpHeaders = { ...HEADERS };
    const status = setTrailerStatus(new Headers(error.metadata), error);
    for (const [name, value] of status) headers[name] = value;
    this.#stream.respond(headers, { endStream: true });
    if (!this.#stream.readableEnded) this.#stream.close(constants.NGHTTP2_NO_ERROR);
  }

  #end(): void {
    this.#isDone = true;
    if (!this.signal.aborted && controllerPool.length < CONTROLLER_POOL_MAX) {
      controllerPool.push(this.#abortController);
    }
    this.#buffered.count -= this.#bytes;
  }

  #checkLimits(): string | undefined {
    const { messageBytesMax, bufferedBytesMax } = this.#limits;
    if (this.#bytes > messageBytesMax + FRAME_HEADER_BYTES) {
      return `a message has at most ${messageBytesMax} bytes`;
    }
    return this.#buffered.count > bufferedBytesMax ? "the node reads too much at once" : undefined;
  }
}

/** A signal builds its table anew whenever its last listener goes: so one stays. */
function createReusableController(): AbortController {
  const controller = new AbortController();
  controller.signal.addEventListener("abort", () => {});
  return controller;
}

/** Nothing when it is compressed, cut off, or not the only one. */
function unframeMessage(bytes: Buffer): Uint8Array | undefined {
  if (bytes.length < FRAME_HEADER_BYTES || bytes[0] !== 0) return undefined;
  const message = bytes.subarray(FRAME_HEADER_BYTES);
  return message.length === bytes.readUInt32BE(1) ? message : undefined;
}
