/**
 * What a call may say beside its key and value, and how that becomes the options of the client
 * library, which checks them: what a call cannot use is refused by name.
 */
import type { HandlerContext } from "@connectrpc/connect";
import type { Bucket } from "../../client/api/bucket.ts";
import { BUCKET_DEFAULT } from "../../client/api/buckets.ts";
import type {
  CallOptions,
  DeleteOptions,
  ConsistencyLevel,
} from "../../client/request/call-options.ts";
import { Context } from "../../client/request/context.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { GatewayBackend, WireMode } from "../backend/gateway-backend.ts";
import { guardOf, traceparentOf } from "./call-auth.ts";
import {
  Level,
  Mode,
  type ReplicaCount,
  type RequestOptions,
} from "./generated/gramme/v1/call_pb.ts";

/** Who the caller is, how long he waits, and whether he still does. */
export type GrpcCallContext = Pick<HandlerContext, "values" | "signal" | "timeoutMs">;

interface BucketRequest {
  /** Nothing for the default one. */
  readonly bucket: string;
  readonly options?: RequestOptions | undefined;
}

type GrpcCallOptions = Omit<DeleteOptions, "context" | "ifVersion">;

const TIMEOUT_MS_MAX = 600_000;

const LEVELS: Readonly<Record<Level, CallOptions["consistency"]>> = {
  [Level.UNSPECIFIED]: undefined,
  [Level.ONE]: "one",
  [Level.QUORUM]: "quorum",
  [Level.ALL]: "all",
};

const MODES: Readonly<Record<Mode, WireMode>> = {
  [Mode.UNSPECIFIED]: "overwrite",
  [Mode.OVERWRITE]: "overwrite",
  [Mode.SIBLINGS]: "siblings",
  [Mode.LWW]: "lww",
  [Mode.CAS]: "cas",
};

/** The bucket that a call means, as its caller may use it. */
export function bucketFor(
  backend: GatewayBackend,
  { bucket, options }: BucketRequest,
  scope: GrpcCallContext,
): Bucket<Uint8Array> {
  return backend.bucket(bucket || BUCKET_DEFAULT, toMode(options), guardOf(scope));
}

function toMode(options: RequestOptions | undefined): WireMode {
  const mode = MODES[options?.mode ?? Mode.UNSPECIFIED];
  if (mode !== undefined) return mode;
  throw new GrammeError("INVALID_ARGUMENT", `there is no mode ${options?.mode}`);
}

/** Only what was said: an option that is there counts as one. */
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

/** Of no bytes there is none. */
export function contextOption(context: Uint8Array): { readonly context?: Context } {
  return context.length === 0 ? {} : { context: new Context(toPlainBytes(context)) };
}

export function ttlOption(ttlMs: bigint): { readonly ttlMs?: number } {
  return ttlMs === 0n ? {} : { ttlMs: Number(ttlMs) };
}

/** The store's bytes are of one shape, and a Buffer's `slice` means something else. */
function toPlainBytes(input: Uint8Array): Uint8Array {
  return new Uint8Array(input.buffer, input.byteOffset, input.length);
}

/** A deadline that has just passed still is one. */
function clampTimeout(max: number, timeoutMs: number): number {
  return Math.max(1, Math.min(max, timeoutMs));
}

function toConsistencyLevel({ kind }: ReplicaCount): ConsistencyLevel | undefined {
  return kind.case === "level" ? toNamedLevel(kind.value) : kind.value;
}

function toNamedLevel(level: Level): CallOptions["consistency"] {
  if (level in LEVELS) return LEVELS[level];
  throw new GrammeError("INVALID_ARGUMENT", `there is no level ${level}`);
}
