/**
 * Checks with the unmodified OpenTelemetry SDK that node spans are children of the application's
 * span.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { context, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  TracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace";
import { connect, text } from "gramme";
import { startCluster } from "../../support/clusters/api-cluster.ts";

test("tracing: the active span propagates to the receiving node and on to the owner", async (t) => {
  const spans = new InMemorySpanExporter();
  const spanProcessors = [new SimpleSpanProcessor({ exporter: spans })];
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  const cluster = await startCluster({ replicas: 1, partitions: 16 });
  t.after(() => cluster.close());
  await using client = await connect(cluster.addresses);
  const [owner] = client.ownersOf("cart");
  const other = owner === "n1" ? 1 : 0;
  await client.put("cart", "in no trace");
  const checkout = await trace.getTracer("shop").startActiveSpan("checkout", async (span) => {
    await cluster.stores[other]!.put("cart", "book");
    await assert.rejects(client.get("cart", { r: 3 }));
    return span.spanContext();
  });
  const finished = spans
    .getFinishedSpans()
    .map(({ name, attributes, status, parentSpanContext }) => {
      assert.deepEqual(
        [parentSpanContext?.traceId, parentSpanContext?.spanId],
        [checkout.traceId, checkout.spanId],
      );
      return [name, attributes["gramme.node"], attributes["gramme.forwarded"], status.code];
    });
  assert.deepEqual(finished, [
    ["gramme put", owner, false, SpanStatusCode.UNSET],
    ["gramme put", `n${other + 1}`, true, SpanStatusCode.UNSET],
    ["gramme get", owner, false, SpanStatusCode.ERROR],
  ]);
  await assert.rejects(client.get("cart", { traceparent: "7" }), { code: "INVALID_ARGUMENT" });

  const accounts = client.bucket("accounts", text);
  await accounts.put("a", "0");
  spans.reset();
  await trace.getTracer("shop").startActiveSpan("transfer", () =>
    client.transaction(async (tx) => {
      for (const key of "abcd") tx.in(accounts).put(key, "1");
    }),
  );
  const [batch, whole, ...others] = spans.getFinishedSpans();
  const { attributes, parentSpanContext } = batch!;
  assert.equal(parentSpanContext?.spanId, whole!.spanContext().spanId);
  assert.deepEqual([attributes["gramme.scopes"], attributes["gramme.hold_ms"], others], [4, 0, []]);
  assert.ok(Number(attributes["gramme.prepare_ms"]) > 0);

  spans.reset();
  await trace.getTracer("shop").startActiveSpan("conflict", async () => {
    let runs = 0;
    await accounts.transaction(async (tx) => {
      await tx.get("a");
      if (runs++ === 0) await tx.outside(() => accounts.put("a", "2"));
      tx.put("a", "3");
    });
    await assert.rejects(accounts.update("a", () => undefined));
  });
  const calls = spans.getFinishedSpans().filter(({ kind }) => kind === SpanKind.CLIENT);
  assert.deepEqual(
    calls.map((span) => [span.name, span.attributes["gramme.reruns"], span.status.code]),
    [
      ["gramme transaction", 1, SpanStatusCode.UNSET],
      ["gramme update", 0, SpanStatusCode.ERROR],
    ],
  );
  const errors = spans
    .getFinishedSpans()
    .filter(({ status }) => status.code === SpanStatusCode.ERROR);
  assert.deepEqual(errors, [calls[1]]);
});
