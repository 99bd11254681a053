/**
 * The short way for calls that come by the thousands: gRPC with one message in and one out, on the
 * bare stream. It does what the long way does for a third of the processor time; whatever is
 * unusual about a call (compression, another protocol) is left to that.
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
import type { Gate } from "../auth/gate.ts";
import type { ByteWriter } from "../../core/base/bytes.ts";
import { valuesFor } from "./admission.ts";
import type { CallScope } from "./call-terms.ts";
import { statusOf } from "./failure-status.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import { type HeldBytes, UnaryStream } from "./unary-stream.ts";

type HotCall = (unary: UnaryStream, headers: IncomingHttpHeaders) => Promise<void>;

const CONTENT_TYPE = /^application\/grpc(\+proto)?$/;

interface HotSetup {
  readonly gate: Gate;
  readonly limits: GrpcLimits;
  readonly onBug: (error: unknown) => void;
}

export class HotCalls {
  readonly #calls: Map<string, HotCall> = new Map();
  readonly #gate: Gate;
  readonly #limits: GrpcLimits;
  readonly #onBug: (error: unknown) => void;
  readonly #held: HeldBytes = { count: 0 };

  constructor({ gate, limits, onBug }: HotSetup) {
    this.#gate = gate;
    this.#limits = limits;
    this.#onBug = onBug;
  }

  add<Input extends DescMessage, Answer>(
    { parent, name, input }: DescMethodUnary<Input>,
    serve: (request: MessageShape<Input>, scope: CallScope) => Promise<Answer>,
    write: (writer: ByteWriter, answer: Answer) => void,
  ): this {
    this.#calls.set(`/${parent.typeName}/${name}`, async (unary, headers) => {
      let answer: Answer;
      try {
        const values = valuesFor(this.#gate, headers);
        const timeoutMs = deadlineIn(headers["grpc-timeout"]);
        const request = read(input, await unary.message());
        answer = await serve(request, { values, signal: unary.signal, timeoutMs });
      } catch (error) {
        return unary.refuse(statusOf(error, this.#onBug));
      }
      unary.answer(answer, write);
    });
    return this;
  }

  /** Whether it does: if not, the stream was not touched. */
  serve(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): boolean {
    const call = this.#calls.get(headers[":path"] ?? "");
    const { "grpc-encoding": encoding = "identity", "content-type": type = "" } = headers;
    if (call === undefined || encoding !== "identity" || !CONTENT_TYPE.test(type)) return false;
    const unary = new UnaryStream(stream, this.#limits, this.#held);
    void call(unary, headers);
    return true;
  }
}

function read<Input extends DescMessage>(input: Input, message: Uint8Array): MessageShape<Input> {
  try {
    return fromBinary(input, message);
  } catch {
    throw new ConnectError(`this is no ${input.typeName}`, Code.InvalidArgument);
  }
}

/** What is left of the time, whenever it is asked. */
function deadlineIn(header: unknown): CallScope["timeoutMs"] {
  if (typeof header !== "string") return () => undefined;
  const { timeoutMs, error } = parseTimeout(header, Number.MAX_SAFE_INTEGER);
  if (error !== undefined) throw error;
  const endsAt = performance.now() + (timeoutMs ?? 0);
  return () => endsAt - performance.now();
}
