/**
 * Who makes a call, by the token in its metadata, and what a service needs of him. What his token
 * allows is seen at each key.
 */
import {
  type ContextKey,
  type ContextValues,
  createContextKey,
  createContextValues,
  type HandlerContext,
  type Interceptor,
} from "@connectrpc/connect";
import type { IncomingHttpHeaders } from "node:http2";
import { type Gate, type Need, NOWHERE, type Pass } from "../auth/gate.ts";
import { isTraceparent } from "../../core/base/trace-context.ts";
import { Admin } from "./generated/gramme/v1/admin_pb.ts";
import { Replica } from "./generated/gramme/v1/replica_pb.ts";
import { Health } from "./generated/grpc/health/v1/health_pb.ts";

/** All others need a token. */
const NEEDS: ReadonlyMap<string, Need> = new Map([
  [Health.typeName, "nothing"],
  [Admin.typeName, "admin"],
  [Replica.typeName, "admin"],
]);
/** A call that nobody has let in comes nowhere. */
const PASS: ContextKey<Pass> = createContextKey(NOWHERE, { description: "pass" });
const TRACE: ContextKey<unknown> = createContextKey(undefined, { description: "trace" });

export function passIn({ values }: Pick<HandlerContext, "values">): Pass {
  return values.get(PASS);
}

/** Nothing when it is part of no trace. */
export function traceIn({ values }: Pick<HandlerContext, "values">): string | undefined {
  const traceparent = values.get(TRACE);
  return isTraceparent(traceparent) ? traceparent : undefined;
}

export function withPass(gate: Gate): Interceptor {
  return (next) => async (request) => {
    const { service, header, contextValues } = request;
    const pass = gate.admit(
      header.get("authorization") ?? undefined,
      NEEDS.get(service.typeName) ?? "token",
    );
    contextValues.set(PASS, pass).set(TRACE, header.get("traceparent"));
    return next(request);
  };
}

/** The same for a call that comes by the short way. */
export function valuesFor(gate: Gate, headers: IncomingHttpHeaders): ContextValues {
  const pass = gate.admit(headers.authorization, "token");
  return createContextValues().set(PASS, pass).set(TRACE, headers["traceparent"]);
}
