/**
 * Maps errors to HTTP responses: a status that proxies understand, and a JSON body with the
 * details.
 *
 *     503  Retry-After: 1
 *     { "error": { "code": "QUORUM_NOT_MET", "message": "…", "remedy": "…", "retryable": true,
 *                  "needed": 2, "got": 1 } }
 *
 * The codes are those of `GrammeError`, plus a few that are specific to HTTP.
 */
import { UnauthenticatedError } from "../auth/authenticator.ts";
import { type ErrorCode, GrammeError } from "../../client/request/gramme-error.ts";
import { ExpectedError } from "../../core/base/expected-error.ts";
import { type HttpResponse, jsonResponse } from "./response.ts";

export type HttpErrorCode =
  | ErrorCode
  | "UNAUTHENTICATED"
  | "NOT_FOUND"
  | "NO_SUCH_ROUTE"
  | "METHOD_NOT_ALLOWED"
  | "NOT_JSON"
  | "MALFORMED"
  | "WRONG_HOST"
  | "NOT_IMPLEMENTED"
  | "INTERNAL";

export const STATUS_OF: { readonly [Code in HttpErrorCode]: number } = {
  INVALID_REQUEST: 400,
  INVALID_ARGUMENT: 400,
  CONTEXT_INVALID: 400,
  CROSS_PARTITION: 400,
  MALFORMED: 400,
  UNAUTHENTICATED: 401,
  FORBIDDEN: 403,
  NOT_FOUND: 404,
  NO_SUCH_ROUTE: 404,
  METHOD_NOT_ALLOWED: 405,
  TOO_MANY_SIBLINGS: 409,
  WRONG_TYPE: 409,
  NOT_A_NUMBER: 409,
  KIND_MISMATCH: 409,
  UNIQUE_VIOLATION: 409,
  OUT_OF_MEMORY: 507,
  DISK_FULL: 507,
  BUCKET_FULL: 507,
  CONFLICT: 412,
  VALUE_TOO_LARGE: 413,
  NOT_JSON: 415,
  WRONG_HOST: 421,
  INTERNAL: 500,
  CODEC_FAILED: 500,
  RESOLVER_FAILED: 500,
  NOT_IMPLEMENTED: 501,
  // The client may retry after the delay in Retry-After.
  QUORUM_NOT_MET: 503,
  INDEX_NOT_READY: 503,
  OVERLOADED: 503,
  NOT_OWNER: 503,
  STALE_CALL: 503,
  DAMAGED: 503,
  UNAVAILABLE: 503,
  CLOSED: 503,
  OPEN_FAILED: 503,
  ABORTED: 503,
  // The write may have been applied, so clients and proxies must not retry it automatically.
  OUTCOME_UNKNOWN: 504,
  TIMED_OUT: 504,
};

/** An error raised by the HTTP gateway itself rather than by the store. */
export class HttpError extends ExpectedError {
  override readonly name = "HttpError";
  readonly code: HttpErrorCode;
  readonly remedy: string;
  readonly headers: Readonly<Record<string, string>>;

  constructor(code: HttpErrorCode, message: string, remedy: string, headers = {}) {
    super(message);
    this.code = code;
    this.remedy = remedy;
    this.headers = headers;
  }
}

const RETRY_AFTER_S = 1;

/** Returns undefined for an unexpected exception, whose details must not reach the client. */
export function errorResponse(error: unknown, asText = false): HttpResponse | undefined {
  if (error instanceof UnauthenticatedError) {
    return errorResponse(unauthenticatedError(error), asText);
  }
  if (!(error instanceof HttpError || GrammeError.is(error))) return undefined;
  const status = STATUS_OF[error.code];
  const headers: Record<string, string> = error instanceof HttpError ? { ...error.headers } : {};
  if (error instanceof GrammeError) {
    if (error.version !== undefined) headers["etag"] = `"${error.version}"`;
    if (status === 503) headers["retry-after"] = String(secondsAfter(error.retryAfterMs));
  } else if (status === 503) {
    headers["retry-after"] = String(RETRY_AFTER_S);
  }
  const document = { error: asText ? errorText(error) : errorDocument(error) };
  return { ...jsonResponse(document, status), headers };
}

/** The message of a `GrammeError` already has its code and its remedy. */
function errorText(error: GrammeError | HttpError): string {
  const { code, message, remedy } = error;
  return error instanceof HttpError ? `${code}: ${message}. ${remedy}.` : message;
}

function unauthenticatedError({ message }: UnauthenticatedError): HttpError {
  const remedy =
    "Send the header Authorization: Bearer gramme_…; create a token with gramme tokens create";
  return new HttpError("UNAUTHENTICATED", message, remedy, { "www-authenticate": "Bearer" });
}

/** Builds the JSON error object for a failed request or batch item. */
export function errorDocument(error: GrammeError | HttpError): object {
  const { code, message, remedy } = error;
  if (error instanceof HttpError) {
    return { code, message, remedy, retryable: code === "UNAVAILABLE" };
  }
  const { retryable, needed, got, retryAfterMs, version } = error;
  return { code, message, remedy, retryable, needed, got, retryAfterMs, version };
}

/** Rounds up, because Retry-After is in whole seconds. */
function secondsAfter(retryAfterMs: number | undefined): number {
  return Math.max(RETRY_AFTER_S, Math.ceil((retryAfterMs ?? 0) / 1_000));
}
