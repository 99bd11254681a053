/**
 * Serves unary gRPC calls directly on their HTTP/2 streams, because Connect's layers cost several
 * times as much as a get. Both paths must agree, so the errors and their order are Connect's.
 */
import type { IncomingHttpHeaders as Fields, ServerHttp2Stream as Stream } from "node:http2";
import { create, type DescMethod, type DescService, type Message } from "@bufbuild/protobuf";
import { Code, ConnectError, type ContextValues, type ServiceImpl } from "@connectrpc/connect";
import * as protocol from "@connectrpc/connect/protocol";
import * as grpc from "@connectrpc/connect/protocol-grpc";
import { compressionBrotli, compressionGzip } from "@connectrpc/connect-node";
import { chargeAhead } from "../../net/time-slice.ts";
import type { BufferLease } from "../../server/runtime/buffer-budget.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { authenticateCall, initialCallValues } from "./call-auth.ts";
import { toConnectError } from "./error-status.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import type { GrpcCallContext } from "./request-options.ts";
import { assertKnownFields } from "./unknown-fields.ts";

/** The handlers of a service. They get only the part of Connect's context that both paths have. */
export type Handlers<Service extends DescService, All = ServiceImpl<Service>> = {
  [Name in keyof All]: All[Name] extends (request: infer Request, call: never) => infer Response
    ? (request: Request, call: GrpcCallContext) => Response
    : never;
};
export interface Routes {
  service<Service extends DescService>(service: Service, handlers: ServiceImpl<Service>): Routes;
}
type Handler = (request: Message, call: GrpcCallContext) => Promise<{}> | {};
type Codecs = ReturnType<typeof protocol.createMethodSerializationLookup>;

export interface UnaryDeps {
  readonly authenticator: Authenticator;
  readonly limits: GrpcLimits;
  readonly onBug: (error: unknown) => void;
}

const ENCODINGS = [compressionGzip, compressionBrotli];
export const COMPRESSION = { acceptCompression: ENCODINGS, compressMinBytes: 1_024 };
/** A response takes memory as a message, as the encoding of that, and as a frame. */
export const RESPONSE_COPIES = 3;
/** The approximate time that a call needs after its start. */
const CALL_MS = 0.05;
/** Without a reason, each abort would create an error with a stack trace. */
const ENDED = new ConnectError("the call has ended", Code.Canceled);

export class UnaryCalls implements Routes {
  readonly #deps: UnaryDeps;
  readonly #byPath: Map<unknown, readonly [DescMethod, Handler, Codecs]> = new Map();

  constructor(deps: UnaryDeps) {
    this.#deps = deps;
  }

  service({ methods, typeName }: DescService, handlers: object): this {
    const limits = { readMaxBytes: Infinity, writeMaxBytes: Infinity };
    for (const method of methods.filter(({ methodKind }) => methodKind === "unary")) {
      const handler = (Reflect.get(handlers, method.localName) as Handler).bind(handlers);
      const codecs = protocol.createMethodSerializationLookup(method, {}, {}, limits);
      this.#byPath.set(`/${typeName}/${method.name}`, [method, handler, codecs]);
    }
    return this;
  }

  /** Returns false if the call is left to Connect, which the headers alone decide. */
  tryServe(stream: Stream, headers: Fields, from: string, lease: BufferLease): boolean {
    const route = this.#byPath.get(headers[":path"]);
    const { timeoutMs, error: invalidTimeout } = timeoutOf(headers);
    if (route === undefined || invalidTimeout !== undefined || !isPlainGrpc(headers)) return false;
    chargeAhead(CALL_MS);
    const [[method, handler, codecs], { authenticator, limits, onBug }] = [route, this.#deps];
    const call = startCall(stream, initialCallValues(from), timeoutMs);
    const header = (name: string): string | null => headers[name]?.toString() ?? null;
    const accepted = header("grpc-accept-encoding");
    const encoding = protocol.compressionNegotiate(ENCODINGS, null, accepted, "").response;
    const respond = (status: Fields, frame?: Uint8Array): void => {
      if (stream.closed || stream.destroyed) return;
      const head = { "content-type": grpc.contentTypeProto, "grpc-encoding": encoding?.name };
      if (frame === undefined) {
        // A client retries a call by itself only if no headers have preceded its status.
        stream.respond({ ...head, ...status }, { endStream: true });
        // After an early error, this tells the client to stop sending its request.
        if (!stream.readableEnded) setImmediate(() => stream.close());
        return;
      }
      stream.respond(head, { waitForTrailers: true });
      stream.end(frame).on("wantTrailers", () => stream.sendTrailers(status));
      lease.add(RESPONSE_COPIES * frame.length);
    };
    // A closed stream stays in memory until a full garbage collection. So would everything that its
    // listeners refer to, and each young collection would have to copy that.
    stream.on("close", () => stream.removeAllListeners());
    stream.on("data", (chunk: Buffer) => lease.add(chunk.length));
    readRequest(stream, codecs, limits.messageBytesMax)
      .then(async (request) => {
        authenticateCall(authenticator, method, header, call.values);
        assertKnownFields(request);
        const response = create(method.output, await handler(request, call));
        const plain = { flags: 0, data: codecs.getO(true).serialize(response) };
        const sent = await protocol.envelopeCompress(plain, encoding, COMPRESSION.compressMinBytes);
        respond({ "grpc-status": "0" }, protocol.encodeEnvelope(sent.flags, sent.data));
      })
      .catch((error: unknown) => {
        const status = toConnectError(error, call.signal.aborted ? () => {} : onBug);
        respond(Object.fromEntries(grpc.setTrailerStatus(new Headers(), status)));
      })
      .catch((error: unknown) => {
        onBug(error);
        stream.destroy();
      });
    return true;
  }
}

export function timeoutOf(headers: Fields): ReturnType<typeof grpc.parseTimeout> {
  return grpc.parseTimeout(headers["grpc-timeout"]?.toString() ?? null, Infinity);
}

function isPlainGrpc(headers: Fields): boolean {
  return (
    headers[":method"] === "POST" &&
    grpc.parseContentType(headers["content-type"] ?? null)?.binary === true &&
    (headers["grpc-encoding"] ?? "identity") === "identity" &&
    URL.canParse(`http://${headers[":authority"] ?? ""}/`)
  );
}

/** The signal is aborted at the deadline, or when the stream closes. */
function startCall(stream: Stream, values: ContextValues, timeoutMs?: number): GrpcCallContext {
  const controller = new AbortController();
  const abort = (): void => controller.abort(ENDED);
  const endsAt = timeoutMs === undefined ? undefined : Date.now() + Math.floor(timeoutMs);
  const timer = timeoutMs ? setTimeout(abort, timeoutMs) : undefined;
  if (timeoutMs === 0) abort();
  stream.on("close", abort).on("close", () => clearTimeout(timer));
  return { values, signal: controller.signal, timeoutMs: () => endsAt && endsAt - Date.now() };
}

/** Resolves with the only message of a request. It stays pending after a reset. */
function readRequest(stream: Stream, codecs: Codecs, max: number): Promise<Message> {
  const { promise, resolve, reject } = Promise.withResolvers<Message>();
  // Each message follows a prefix with a byte of flags and four bytes of length.
  const prefix = Buffer.allocUnsafe(5);
  // The prefix or the message that is arriving, and the number of its bytes so far.
  let [part, filled]: [Uint8Array, number] = [prefix, 0];
  let request: Message | undefined;
  const onPart = (): void => {
    if (part === prefix) {
      const length = prefix.readUInt32BE(1);
      if (length <= max) return void (part = new Uint8Array(length));
      const problem = `message size ${length} is larger than configured readMaxBytes ${max}`;
      throw new ConnectError(problem, Code.ResourceExhausted);
    }
    if ((prefix[0]! & protocol.compressedFlag) !== 0) {
      const problem = "received compressed envelope, but do not know how to decompress";
      throw new ConnectError(problem, Code.Internal);
    }
    const message = codecs.getI(true).parse(part);
    if (request !== undefined) throw wrongCount("received extra");
    [request, part] = [message, prefix];
  };
  const onData = (chunk: Buffer): void => {
    try {
      for (let at = 0; ; filled = 0) {
        const copied = chunk.copy(part, filled, at);
        [at, filled] = [at + copied, filled + copied];
        if (filled < part.length) return;
        onPart();
      }
    } catch (error) {
      // The rest is discarded, because a stream with unread data would never close.
      stream.off("data", onData);
      reject(error);
    }
  };
  stream.on("data", onData).on("end", () => {
    // Node.js also ends a stream that its client has reset.
    if (stream.closed || stream.destroyed) return;
    if (filled > 0) reject(new ConnectError("protocol error: incomplete envelope", Code.Internal));
    else if (request === undefined) reject(wrongCount("missing"));
    else resolve(request);
  });
  return promise;
}

function wrongCount(problem: string): ConnectError {
  const message = `protocol error: ${problem} input message for unary method`;
  return new ConnectError(message, Code.Unimplemented);
}
