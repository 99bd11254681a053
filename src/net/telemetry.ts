/**
 * Optional OpenTelemetry tracing. A call carries the caller's active span, and each node that
 * handles the request records a child span.
 *
 *     checkout ──────────────────────────        the application's span
 *        gramme put   n1 ─────────               the node that forwarded the request
 *        gramme put     n2 ─────                 the replica that coordinated it
 *
 * A transaction or an update also has a span in the client, which is the parent of its requests.
 *
 * `@opentelemetry/api` is an optional peer dependency. It is loaded only if an SDK is registered.
 */
import type * as OpenTelemetry from "@opentelemetry/api";
import type { RequestFinished } from "../core/protocol/events.ts";
import { isFailureCode } from "../core/protocol/outcomes.ts";
import { bucketOf } from "../core/model/keys/key.ts";

const OTEL_API_SYMBOL = Symbol.for("opentelemetry.js.api.1");

/** Shared by the whole process, like the SDK. */
let api: typeof OpenTelemetry | undefined = undefined;

/** Loads the API if an SDK is registered. It is called when a store opens or a node starts. */
export async function loadTelemetry(): Promise<void> {
  if (!(OTEL_API_SYMBOL in globalThis)) return;
  // An instrumentation agent may bundle a copy that cannot be imported here. Start without tracing.
  api ??= await import("@opentelemetry/api").catch(() => undefined);
}

/** Returns the W3C traceparent of the active span, if there is one. */
export function activeTraceparent(): string | undefined {
  return traceparentOf(api?.trace.getActiveSpan()?.spanContext());
}

function traceparentOf(span: OpenTelemetry.SpanContext | undefined): string | undefined {
  if (span === undefined || !api!.isSpanContextValid(span)) return undefined;
  return `00-${span.traceId}-${span.spanId}-0${span.traceFlags & 1}`.toLowerCase();
}

function contextOf(traceparent: string): OpenTelemetry.Context {
  const [, traceId = "", spanId = "", flags = ""] = traceparent.split("-");
  const caller = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  return api!.trace.setSpanContext(api!.ROOT_CONTEXT, caller);
}

/** Runs a call of several requests, in a span if it is traced. They must use `run`'s options. */
export function inCallSpan<Options extends { readonly traceparent?: string | undefined }, Result>(
  operation: "transaction" | "update",
  options: Options,
  run: (options: Options, onRerun?: () => void) => Promise<Result>,
): Promise<Result> {
  if (api === undefined || !(options.traceparent ?? activeTraceparent())) return run(options);
  const { context, trace, SpanKind, SpanStatusCode } = api;
  const parent = options.traceparent ? contextOf(options.traceparent) : context.active();
  const attributes = { "db.system.name": "gramme", "db.operation.name": operation };
  const settings = { kind: SpanKind.CLIENT, attributes };
  const span = trace.getTracer("gramme").startSpan(`gramme ${operation}`, settings, parent);
  let reruns = 0;
  return run({ ...options, traceparent: traceparentOf(span.spanContext()) }, () => reruns++)
    .catch((error: unknown) => {
      // The message of the error is left out, because it can contain keys or values.
      span.setStatus({ code: SpanStatusCode.ERROR });
      throw error;
    })
    .finally(() => span.setAttribute("gramme.reruns", reruns).end());
}

/** Records the span after the request has finished, so that untraced requests cost nothing. */
export function recordSpan(node: string, finished: RequestFinished): void {
  const { traceparent, operation, key, outcome, elapsedMs, needed, isForwarded } = finished;
  if (api === undefined || traceparent === "") return;
  const attributes = {
    "db.system.name": "gramme",
    "db.operation.name": operation,
    "db.collection.name": bucketOf(key),
    "gramme.node": node,
    "gramme.outcome": outcome,
    "gramme.needed": needed,
    "gramme.forwarded": isForwarded,
    "gramme.scopes": finished.scopes,
    "gramme.prepare_ms": finished.prepareMs,
    "gramme.hold_ms": finished.holdMs,
  };
  const endedAt = performance.now();
  const options = { kind: api.SpanKind.SERVER, startTime: endedAt - elapsedMs, attributes };
  const parent = contextOf(traceparent);
  const span = api.trace.getTracer("gramme").startSpan(`gramme ${operation}`, options, parent);
  if (isFailureCode(outcome)) span.setStatus({ code: api.SpanStatusCode.ERROR, message: outcome });
  span.end(endedAt);
}
