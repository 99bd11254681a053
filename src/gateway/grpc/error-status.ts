/**
 * Maps errors to a standard gRPC status, with a `Failure` detail that carries the full error.
 *
 *     UNAVAILABLE   QUORUM_NOT_MET: put failed, needed 2, got 1: …
 *                   Failure { code: "QUORUM_NOT_MET", needed: 2, got: 1, retryable: true, … }
 *
 * Clients retry UNAVAILABLE automatically, so it is used only for calls that had no effect.
 */
import { create } from "@bufbuild/protobuf";
import { Code, ConnectError, type Interceptor } from "@connectrpc/connect";
import { UnauthenticatedError } from "../auth/authenticator.ts";
import { type ErrorCode, GrammeError } from "../../client/request/gramme-error.ts";
import { type Failure, FailureSchema } from "./generated/gramme/v1/call_pb.ts";

const STATUS_OF: { readonly [Name in ErrorCode]: Code } = {
  INVALID_REQUEST: Code.InvalidArgument,
  INVALID_ARGUMENT: Code.InvalidArgument,
  CONTEXT_INVALID: Code.InvalidArgument,
  CROSS_PARTITION: Code.InvalidArgument,
  VALUE_TOO_LARGE: Code.InvalidArgument,
  TOO_MANY_SIBLINGS: Code.FailedPrecondition,
  WRONG_TYPE: Code.FailedPrecondition,
  OUT_OF_MEMORY: Code.ResourceExhausted,
  DISK_FULL: Code.ResourceExhausted,
  KIND_MISMATCH: Code.FailedPrecondition,
  BUCKET_FULL: Code.ResourceExhausted,
  NOT_A_NUMBER: Code.FailedPrecondition,
  UNIQUE_VIOLATION: Code.AlreadyExists,
  FORBIDDEN: Code.PermissionDenied,
  // In gRPC, ABORTED means that the client should restart its read-modify-write sequence.
  CONFLICT: Code.Aborted,
  QUORUM_NOT_MET: Code.Unavailable,
  INDEX_NOT_READY: Code.Unavailable,
  NOT_OWNER: Code.Unavailable,
  STALE_CALL: Code.Unavailable,
  DAMAGED: Code.Unavailable,
  UNAVAILABLE: Code.Unavailable,
  CLOSED: Code.Unavailable,
  OPEN_FAILED: Code.Unavailable,
  OVERLOADED: Code.ResourceExhausted,
  // The write may have been applied, so clients and proxies must not retry it automatically.
  OUTCOME_UNKNOWN: Code.Unknown,
  TIMED_OUT: Code.DeadlineExceeded,
  ABORTED: Code.Canceled,
  CODEC_FAILED: Code.Internal,
  RESOLVER_FAILED: Code.Internal,
};

/** The message for an unexpected exception. It reveals no details to the caller. */
const INTERNAL = "internal error";

export function toConnectError(error: unknown, onBug: (error: unknown) => void): ConnectError {
  if (error instanceof ConnectError) return error;
  if (error instanceof UnauthenticatedError) {
    return new ConnectError(error.message, Code.Unauthenticated);
  }
  if (!GrammeError.is(error)) {
    onBug(error);
    return new ConnectError(INTERNAL, Code.Internal);
  }
  // Clients with automatic retries wait this long before the next attempt.
  const pause = error.retryAfterMs && { "grpc-retry-pushback-ms": `${error.retryAfterMs}` };
  const detail = { desc: FailureSchema, value: toFailure(error) };
  return new ConnectError(error.message, STATUS_OF[error.code], pause || undefined, [detail]);
}

/** Builds the `Failure` detail for a failed call or batch item. */
export function toFailure(error: GrammeError): Failure {
  const { code, message, remedy, retryable } = error;
  const { needed = 0, got = 0, retryAfterMs = 0, version = "" } = error;
  const numbers = { needed, got, retryAfterMs };
  return create(FailureSchema, { code, message, remedy, retryable, ...numbers, version });
}

/** Converts the errors of every call, including errors in the middle of a response stream. */
export function errorInterceptor(onBug: (error: unknown) => void): Interceptor {
  return (next) => async (request) => {
    // The request stream of a client that has disconnected fails with an error of Node.js.
    const report = (error: unknown): void => {
      if (!request.signal.aborted) onBug(error);
    };
    try {
      const response = await next(request);
      if (!response.stream) return response;
      return { ...response, message: mapStreamErrors(response.message, report) };
    } catch (error) {
      throw toConnectError(error, report);
    }
  };
}

async function* mapStreamErrors<T>(
  messages: AsyncIterable<T>,
  onBug: (error: unknown) => void,
): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    throw toConnectError(error, onBug);
  }
}
