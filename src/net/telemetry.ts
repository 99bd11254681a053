/**
 * OpenTelemetry, for processes that have set it up: calls carry the span in which they are made,
 * and each node that handles such a request adds a span below that one.
 *
 *     checkout ──────────────────────────        the program's own
 *        gramme put   n1 ─────────               it sent the request on
 *        gramme put     n2 ─────                 the owner that coordinated
 *
 * Its API is an optional peer, and is loaded only where an SDK has registered itself.
 */
import type * as OpenTelemetry from "@opentelemetry/api";
import type { RequestFinished } from "../core/protocol/events.ts";
import { isFailureCode } from "../core/protocol/outcomes.ts";
import { bucketOf } from "../core/model/ring/key.ts";

const OTEL_API_SYMBOL = Symbol.for("opentelemetry.js.api.1");

/** There is one for a process, as there is one SDK. */
let api: typeof OpenTelemetry | undefined = undefined;

/** When a store is opened, or a node started. */
export async function loadTelemetry(): Promise<void> {
  if (!(OTEL_API_SYMBOL in globalThis)) return;
  // An agent may have brought a copy that we cannot find: that is no reason not to start.
  api ??= await import("@opentelemetry/api").catch(() => undefined);
}

/** Of the span in which the caller is. */
export function activeTraceparent(): string | undefined {
  const span = api?.trace.getActiveSpan()?.spanContext();
  if (span === undefined || !api!.isSpanContextValid(span)) return undefined;
  return `00-${span.traceId}-${span.spanId}-0${span.traceFlags & 1}`.toLowerCase();
}

/** Made when the request is over: one that is not traced costs nothing. */
export function recordSpan(node: string, finished: RequestFinished): void {
  const { traceparent, operation, key, outcome, elapsedMs, needed, isForwarded } = finished;
  if (api === undefined || traceparent === "") return;
  const [, traceId = "", spanId = "", flags = ""] = traceparent.split("-");
  const caller = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  const attributes = {
    "db.system.name": "gramme",
    "db.operation.name": operation,
    "db.collection.name": bucketOf(key),
    "gramme.node": node,
    "gramme.outcome": outcome,
    "gramme.needed": needed,
    "gramme.sent_on": isForwarded,
  };
  const endedAt = performance.now();
  const options = { kind: api.SpanKind.SERVER, startTime: endedAt - elapsedMs, attributes };
  const parent = api.trace.setSpanContext(api.ROOT_CONTEXT, caller);
  const span = api.trace.getTracer("gramme").startSpan(`gramme ${operation}`, options, parent);
  if (isFailureCode(outcome)) span.setStatus({ code: api.SpanStatusCode.ERROR, message: outcome });
  span.end(endedAt);
}
