/**
 * The short way for calls that come by the thousands: gRPC with one message in and one out, on the
 * bare stream. It does what the long way does for a third of the processor time; whatever is
 * unusual about a call (compression, another protocol) is left to that.
 */
import {
  create,
  type DescMethodUnary,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { parseTimeout } from "@connectrpc/connect/protocol-grpc";
import type { IncomingHttpHeaders, ServerHttp2Stream } from "node:http2";
import type { Gate } from "../access/gate.ts";
import { valuesFor } from "./admission.ts";
import type { CallScope } from "./call-terms.ts";
import { statusOf } from "./failure-status.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import { type HeldBytes, UnaryStream } from "./unary-stream.ts";

type HotCall = (message: Uint8Array, scope: CallScope) => Promise<Uint8Array>;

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

  add<Input extends DescMessage, Output extends DescMessage>(
    { parent, name, input, output }: DescMethodUnary<Input, Output>,
    serve: (request: MessageShape<Input>, scope: CallScope) => Promise<MessageInitShape<Output>>,
  ): this {
    this.#calls.set(`/${parent.typeName}/${name}`, async (message, scope) => {
      const answer = await serve(read(input, message), scope);
      return toBinary(output, create(output, answer));
    });
    return this;
  }

  /** Whether it does: if not, the stream was not touched. */
  serve(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): boolean {
    const call = this.#calls.get(headers[":path"] ?? "");
    const { "grpc-encoding": encoding = "identity", "content-type": type = "" } = headers;
    if (call === undefined || encoding !== "identity" || !CONTENT_TYPE.test(type)) return false;
    const unary = new UnaryStream(stream, this.#limits, this.#held);
    void this.#run(call, unary, headers);
    return true;
  }

  async #run(call: HotCall, unary: UnaryStream, headers: IncomingHttpHeaders): Promise<void> {
    let answer: Uint8Array;
    try {
      const values = valuesFor(this.#gate, headers);
      const timeoutMs = deadlineIn(headers["grpc-timeout"]);
      answer = await call(await unary.message(), { values, signal: unary.signal, timeoutMs });
    } catch (error) {
      return unary.refuse(statusOf(error, this.#onBug));
    }
    unary.answer(answer);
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
