/**
 * The fast path for high-volume unary gRPC calls, served directly on the HTTP/2 stream. It behaves
 * like the Connect handler and uses a third of the CPU time. Unusual calls (compression, other
 * protocols) are left to Connect.
 */
import {
  type DescMethodUnary,
  type DescMessage,
  fromBinary,
  type MessageShape,
} from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { parseTimeout } from "@connectrpc/connect/protocol-grpc";
import type { IncomingHttpHeaders, ServerHttp2Stream } from "node:http2";
import type { Authenticator } from "../auth/authenticator.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { ResponseEncoder } from "./fast-path-encoder.ts";
import { createCallValues } from "./call-auth.ts";
import type { GrpcCallContext } from "./request-options.ts";
import { toConnectError } from "./error-status.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import { UnaryStream } from "./unary-stream.ts";
import type { BufferLease } from "../../server/runtime/buffer-budget.ts";

type FastPathCall = (
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  lease: BufferLease,
  remote: string,
) => Promise<void>;

const CONTENT_TYPE = /^application\/grpc(\+proto)?$/;

interface FastPathDeps {
  readonly authenticator: Authenticator;
  readonly limits: GrpcLimits;
  readonly onBug: (error: unknown) => void;
}

export class FastPath {
  readonly #calls: Map<string, FastPathCall> = new Map();
  readonly #authenticator: Authenticator;
  readonly #limits: GrpcLimits;
  readonly #onBug: (error: unknown) => void;

  constructor({ authenticator, limits, onBug }: FastPathDeps) {
    this.#authenticator = authenticator;
    this.#limits = limits;
    this.#onBug = onBug;
  }

  add<Input extends DescMessage, Result>(
    { parent, name, input }: DescMethodUnary<Input>,
    serve: (request: MessageShape<Input>, scope: GrpcCallContext) => Promise<Result>,
    write: ResponseEncoder<Result>,
  ): this {
    this.#calls.set(`/${parent.typeName}/${name}`, async (stream, headers, lease, remote) => {
      const unary = new UnaryStream(stream, this.#limits, lease);
      let result: Result;
      try {
        const values = createCallValues(this.#authenticator, headers, remote);
        const timeoutMs = parseDeadline(headers["grpc-timeout"]);
        const request = read(input, await unary.message());
        result = await serve(request, { values, signal: unary.signal, timeoutMs });
      } catch (error) {
        // The client has gone, so there is no need to build a status.
        if (GrammeError.is(error, "ABORTED") && unary.signal.aborted) return;
        return unary.respondWithError(toConnectError(error, this.#onBug));
      }
      unary.respond(result, write);
    });
    return this;
  }

  /** Returns the handler for a call, or undefined if the call is left to Connect. */
  find(headers: IncomingHttpHeaders): FastPathCall | undefined {
    const { "grpc-encoding": encoding = "identity", "content-type": type = "" } = headers;
    if (encoding !== "identity" || !CONTENT_TYPE.test(type)) return undefined;
    return this.#calls.get(headers[":path"] ?? "");
  }
}

function read<Input extends DescMessage>(input: Input, message: Uint8Array): MessageShape<Input> {
  try {
    return fromBinary(input, message);
  } catch {
    throw new ConnectError(
      `the request is not a valid ${input.typeName} protobuf message; check that the client ` +
        "was generated from the .proto files of this version",
      Code.InvalidArgument,
    );
  }
}

/** Parses `grpc-timeout` into a function that returns the remaining time. */
function parseDeadline(header: unknown): GrpcCallContext["timeoutMs"] {
  if (typeof header !== "string") return () => undefined;
  const { timeoutMs, error } = parseTimeout(header, Number.MAX_SAFE_INTEGER);
  if (error !== undefined) throw error;
  const endsAt = performance.now() + (timeoutMs ?? 0);
  return () => endsAt - performance.now();
}
