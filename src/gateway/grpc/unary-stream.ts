/**
 * One unary gRPC call on a raw HTTP/2 stream: one request message, then one response message or an
 * error status.
 *
 *     flag u8, length u32, message ─▶     ◀─ flag, length, message, then the trailers
 */
import { Code, ConnectError } from "@connectrpc/connect";
import { setTrailerStatus } from "@connectrpc/connect/protocol-grpc";
import { constants, type OutgoingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import { ByteWriter } from "../../core/base/bytes.ts";
import type { ResponseEncoder } from "./fast-path-encoder.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import type { BufferLease } from "../../server/runtime/buffer-budget.ts";

const FRAME_HEADER_BYTES = 5;
/** A shared buffer for encoding responses. The writer allocates a larger one when needed. */
const SCRATCH = new Uint8Array(64 * 1024);
const HEADERS = { ":status": 200, "content-type": "application/grpc+proto" };
/** Sets every option that Node.js would add to its copy, which avoids an object shape change. */
const WITH_TRAILERS = { waitForTrailers: true, endStream: false, sendDate: false };
const TRAILERS = { "grpc-status": "0" };
/** Shared, because a closed connection cancels hundreds of calls and stack traces are costly. */
const CANCELED = new ConnectError("the client canceled the call", Code.Canceled);
/** Controllers of completed calls, kept for reuse. Creating one costs a tenth of a call's time. */
const controllerPool: AbortController[] = [];
const CONTROLLER_POOL_MAX = 1_024;

export class UnaryStream {
  readonly #stream: ServerHttp2Stream;
  readonly #limits: GrpcLimits;
  readonly #lease: BufferLease;
  readonly #abortController: AbortController = controllerPool.pop() ?? createReusableController();
  #bytes = 0;
  #isDone = false;

  constructor(stream: ServerHttp2Stream, limits: GrpcLimits, lease: BufferLease) {
    this.#stream = stream;
    this.#limits = limits;
    this.#lease = lease;
    // The close event already reports a client disconnect.
    stream.on("error", () => {});
    stream.on("close", () => {
      if (!this.#isDone) this.#abortController.abort(CANCELED);
    });
  }

  /** Aborted when the client cancels or disconnects. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** Reads the request message. Rejects with a ConnectError if it is malformed or too large. */
  message(): Promise<Uint8Array> {
    const stream = this.#stream;
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = [];
      stream.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        this.#bytes += chunk.length;
        this.#lease.add(chunk.length);
        const problem = this.#checkLimits();
        if (problem === undefined) return;
        stream.removeAllListeners("data").pause();
        reject(new ConnectError(problem, Code.ResourceExhausted));
      });
      stream.on("end", () => {
        const message = unframeMessage(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks));
        if (message !== undefined) return resolve(message);
        reject(
          new ConnectError(
            "the body of a unary call must be exactly one complete gRPC message, and " +
              "uncompressed unless grpc-encoding is set",
            Code.InvalidArgument,
          ),
        );
      });
      stream.on("close", () => {
        if (!this.#isDone) reject(CANCELED);
      });
    });
  }

  respond<Result>(result: Result, write: ResponseEncoder<Result>): void {
    this.#end();
    if (this.#stream.closed) return;
    const frame = new ByteWriter(SCRATCH);
    frame.u8(0);
    frame.u32(0);
    const attachments: { readonly at: number; readonly bytes: Uint8Array }[] = [];
    let attachedBytes = 0;
    write(frame, result, (bytes) => {
      attachments.push({ at: frame.length, bytes });
      attachedBytes += bytes.length;
    });
    frame.patchU32(1, frame.length + attachedBytes - FRAME_HEADER_BYTES);
    this.#stream.respond(HEADERS, WITH_TRAILERS);
    this.#stream.on("wantTrailers", () => this.#stream.sendTrailers(TRAILERS));
    const view = frame.bytes.subarray(0, frame.length);
    const encoded = frame.bytes === SCRATCH ? Buffer.from(view) : view;
    let from = 0;
    for (const { at, bytes } of attachments) {
      this.#stream.write(encoded.subarray(from, at));
      this.#stream.write(bytes);
      from = at;
    }
    this.#stream.end(from === 0 ? encoded : encoded.subarray(from));
    this.#lease.add(encoded.length + attachedBytes);
  }

  /** Sends a trailers-only response and discards any request data that has not arrived yet. */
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
  }

  #checkLimits(): string | undefined {
    const { messageBytesMax } = this.#limits;
    if (this.#bytes > messageBytesMax + FRAME_HEADER_BYTES) {
      return (
        `the message exceeds the limit of ${messageBytesMax} bytes per gRPC request; ` +
        "send a smaller value"
      );
    }
    return undefined;
  }
}

/** A signal rebuilds its listener table when its last listener is removed, so keep one attached. */
function createReusableController(): AbortController {
  const controller = new AbortController();
  controller.signal.addEventListener("abort", () => {});
  return controller;
}

/** Returns undefined if the message is compressed, truncated or followed by more data. */
function unframeMessage(bytes: Buffer): Uint8Array | undefined {
  if (bytes.length < FRAME_HEADER_BYTES || bytes[0] !== 0) return undefined;
  const message = bytes.subarray(FRAME_HEADER_BYTES);
  return message.length === bytes.readUInt32BE(1) ? message : undefined;
}
