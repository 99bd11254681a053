/**
 * Converts gRPC `RequestOptions` to client library options. The library validates them and rejects,
 * by name, any option that the call does not support.
 */
import { setMaxListeners } from "node:events";
import type { HandlerContext } from "@connectrpc/connect";
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import { DEFAULT_BUCKET } from "../../core/model/buckets/catalogue.ts";
import type {
  CallOptions,
  DeleteOptions,
  ConsistencyLevel,
} from "../../client/request/call-options.ts";
import { Context } from "../../client/request/context.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { guardOf, traceparentOf } from "./call-auth.ts";
import { Level, type ReplicaCount, type RequestOptions } from "./generated/gramme/v1/call_pb.ts";

/** The caller's authorization and trace context, cancellation signal and deadline. */
export type GrpcCallContext = Pick<HandlerContext, "values" | "signal" | "timeoutMs">;

type GrpcCallOptions = Omit<DeleteOptions, "context" | "ifVersion">;

const TIMEOUT_MS_MAX = 600_000;

const LEVELS: Readonly<Record<Level, CallOptions["consistency"]>> = {
  [Level.UNSPECIFIED]: undefined,
  [Level.ONE]: "one",
  [Level.QUORUM]: "quorum",
  [Level.ALL]: "all",
  [Level.LOCAL_ONE]: "local-one",
  [Level.LOCAL_QUORUM]: "local-quorum",
  [Level.EACH_QUORUM]: "each-quorum",
};

/** Disables the listener leak warning, because many concurrent requests share the call's signal. */
export function allowManyListeners(scope: GrpcCallContext): GrpcCallContext {
  setMaxListeners(0, scope.signal);
  return scope;
}

/** Returns the requested bucket with the caller's permissions. An empty name means `default`. */
export function bucketFor(
  backend: GatewayBackend,
  { bucket }: { readonly bucket: string },
  scope: GrpcCallContext,
): AnyBucket {
  return backend.bucket(bucket || DEFAULT_BUCKET, guardOf(scope));
}

export function listedBucketFor(
  backend: GatewayBackend,
  { bucket }: { readonly bucket: string },
  scope: GrpcCallContext,
): AnyBucket {
  return backend.listedBucket(bucket || DEFAULT_BUCKET, guardOf(scope));
}

/**
 * Includes only the options that the request sets, because the library validates every option that
 * is present.
 */
export function toCallOptions(
  options: RequestOptions | undefined,
  scope: GrpcCallContext,
): GrpcCallOptions {
  const { signal, timeoutMs } = scope;
  const traceparent = traceparentOf(scope);
  const remainingMs = timeoutMs();
  const deadline =
    remainingMs === undefined ? {} : { timeoutMs: clampTimeout(TIMEOUT_MS_MAX, remainingMs) };
  if (options === undefined) return { signal, traceparent, ...deadline };
  const { consistency, r, pr, w, pw, session, timeoutMs: requestedMs } = options;
  return {
    signal,
    traceparent,
    ...deadline,
    ...(requestedMs === 0
      ? {}
      : { timeoutMs: clampTimeout(remainingMs ?? requestedMs, requestedMs) }),
    ...(consistency === Level.UNSPECIFIED ? {} : { consistency: toNamedLevel(consistency) }),
    ...(session ? { session } : {}),
    ...(r === undefined ? {} : { r: toConsistencyLevel(r) }),
    ...(pr === undefined ? {} : { pr: toConsistencyLevel(pr) }),
    ...(w === undefined ? {} : { w: toConsistencyLevel(w) }),
    ...(pw === undefined ? {} : { pw: toConsistencyLevel(pw) }),
  };
}

/** An empty byte string means no context. */
export function contextOption(context: Uint8Array): { readonly context?: Context } {
  return context.length === 0 ? {} : { context: new Context(toPlainBytes(context)) };
}

export function ttlOption(ttlMs: bigint): { readonly ttlMs?: number } {
  return ttlMs === 0n ? {} : { ttlMs: Number(ttlMs) };
}

/** The store expects a plain Uint8Array: `Buffer.slice` returns a view instead of a copy. */
function toPlainBytes(input: Uint8Array): Uint8Array {
  return new Uint8Array(input.buffer, input.byteOffset, input.length);
}

/** Returns at least 1, so that a deadline that has just passed still acts as a timeout. */
function clampTimeout(max: number, timeoutMs: number): number {
  return Math.max(1, Math.min(max, timeoutMs));
}

export function toConsistencyLevel({ kind }: ReplicaCount): ConsistencyLevel | undefined {
  return kind.case === "level" ? toNamedLevel(kind.value) : kind.value;
}

function toNamedLevel(level: Level): CallOptions["consistency"] {
  if (level in LEVELS) return LEVELS[level];
  throw new GrammeError("INVALID_ARGUMENT", `${level} is not a value of the Level enum`, {
    remedy: "Use LEVEL_ONE, LEVEL_QUORUM or LEVEL_ALL",
  });
}
