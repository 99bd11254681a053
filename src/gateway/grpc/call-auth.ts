/**
 * Authenticates a gRPC call by the token in its metadata, and stores the resulting guard and the
 * trace context with the call. Grants are checked later, for each key.
 */
import type { DescMethod } from "@bufbuild/protobuf";
import {
  type ContextKey,
  type ContextValues,
  createContextKey,
  createContextValues,
  type HandlerContext,
  type Interceptor,
} from "@connectrpc/connect";
import {
  type Authenticator,
  type AuthRequirement,
  DENY_ALL,
  type ScopeGuard,
  withClient,
} from "../auth/authenticator.ts";
import { isTraceparent } from "../../core/protocol/trace-context.ts";
import type { AdminCaller } from "../backend/admin-operations.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { Admin } from "./generated/gramme/v1/admin_pb.ts";
import { Replica } from "./generated/gramme/v1/replica_pb.ts";
import { Health } from "./generated/grpc/health/v1/health_pb.ts";

type Call = Pick<HandlerContext, "values">;

/** By service or method. Those that are not listed require any valid token. */
const AUTH_REQUIREMENTS: ReadonlyMap<string, AuthRequirement> = new Map([
  [Health.typeName, "none"],
  [Admin.typeName, "admin"],
  [`${Admin.typeName}/GetHealth`, "monitor"],
  [`${Admin.typeName}/GetStats`, "monitor"],
  [`${Admin.typeName}/DescribeCluster`, "monitor"],
  [`${Admin.typeName}/GetCluster`, "monitor"],
  [Replica.typeName, "admin"],
]);
/** The default denies everything, so a call that skipped authentication cannot reach the store. */
const GUARD: ContextKey<ScopeGuard> = createContextKey(DENY_ALL, { description: "guard" });
const IS_ADMIN: ContextKey<() => boolean> = createContextKey((): boolean => false, {
  description: "admin",
});
const REMOTE: ContextKey<string> = createContextKey("", { description: "remote" });
const TRACE: ContextKey<unknown> = createContextKey(undefined, { description: "trace" });

export function guardOf({ values }: Call): ScopeGuard {
  return withClient(values.get(GUARD), { protocol: "grpc", address: values.get(REMOTE) });
}

/** Whether the caller has the `admin` grant, in a method that does not require it. */
export function isAdminCall({ values }: Call): boolean {
  return values.get(IS_ADMIN)();
}

/** Returns the node and the client of an admin call. */
export function adminCallerOf(backend: GatewayBackend, call: Call): AdminCaller {
  return { node: backend.node, client: backend.clientOf(guardOf(call)) };
}

/** Returns the values of a new call from this address. */
export function initialCallValues(remote: string): ContextValues {
  return createContextValues().set(REMOTE, remote);
}

/** Returns the call's `traceparent`, or undefined if it is missing or invalid. */
export function traceparentOf({ values }: Call): string | undefined {
  const traceparent = values.get(TRACE);
  return isTraceparent(traceparent) ? traceparent : undefined;
}

/** Throws if the caller lacks the token or the grant that the method requires. */
export function authenticateCall(
  authenticator: Authenticator,
  { parent, name }: DescMethod,
  header: (name: string) => string | null,
  values: ContextValues,
): void {
  const authorization = header("authorization") ?? undefined;
  const guard = authenticator.authenticate(
    authorization,
    AUTH_REQUIREMENTS.get(`${parent.typeName}/${name}`) ??
      AUTH_REQUIREMENTS.get(parent.typeName) ??
      "token",
    { protocol: "grpc", address: values.get(REMOTE), command: name },
  );
  values.set(GUARD, guard).set(TRACE, header("traceparent"));
  values.set(IS_ADMIN, () => authenticator.grantsOf(authorization).grants.includes("admin"));
}

export function authInterceptor(authenticator: Authenticator): Interceptor {
  return (next) => async (request) => {
    const { method, header, contextValues } = request;
    authenticateCall(authenticator, method, (name) => header.get(name), contextValues);
    return next(request);
  };
}
