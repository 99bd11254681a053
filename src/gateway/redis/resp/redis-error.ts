/**
 * The exception that commands throw, and the conversion of errors to error replies.
 *
 * Clients dispatch on the first word of an error. Errors from the store start with their API error
 * code, such as `QUORUM_NOT_MET`. All others start with the same word as in Redis.
 */
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { ScanFailure } from "../../../client/scan/scan-failure.ts";
import { INCREMENT_PROBLEMS } from "../../../core/model/crdt/increment.ts";
import { throwLater } from "../../../net/tcp/throw-later.ts";
import { ErrorReply } from "./reply.ts";

export class RedisError extends Error {
  override readonly name = "RedisError";
}

export const SYNTAX_ERROR = "ERR syntax error";
export const NOT_AN_INTEGER = "ERR value is not an integer or out of range";
export const NOT_A_FLOAT = "ERR value is not a valid float";
export const NOT_FINITE = "ERR increment would produce NaN or Infinity";
const INCREMENT_ERRORS: readonly (readonly [detail: string, text: string])[] = [
  [INCREMENT_PROBLEMS.notInteger, NOT_AN_INTEGER],
  [INCREMENT_PROBLEMS.fieldNotInteger, "ERR hash value is not an integer"],
  [INCREMENT_PROBLEMS.notNumber, NOT_A_FLOAT],
  [INCREMENT_PROBLEMS.fieldNotNumber, "ERR hash value is not a float"],
  [INCREMENT_PROBLEMS.overflow, "ERR increment or decrement would overflow"],
];

export function arityError(name: string): RedisError {
  return new RedisError(`ERR wrong number of arguments for '${name}' command`);
}

export const WRONG_TYPE: ErrorReply = new ErrorReply(
  "WRONGTYPE Operation against a key holding the wrong kind of value",
);

export function toErrorReply(error: unknown): ErrorReply {
  if (error instanceof RedisError) return new ErrorReply(error.message);
  if (GrammeError.is(error)) {
    const { code, message } = error;
    if (code === "FORBIDDEN") return new ErrorReply(`NOPERM${message.slice(code.length + 1)}`);
    if (code === "OUT_OF_MEMORY" || code === "DISK_FULL" || code === "BUCKET_FULL") {
      return new ErrorReply(`OOM${message.slice(code.length + 1)}`);
    }
    if (code === "WRONG_TYPE") return WRONG_TYPE;
    if (code === "NOT_A_NUMBER") {
      const known = INCREMENT_ERRORS.find(([detail]) => message.includes(detail));
      return new ErrorReply(known?.[1] ?? NOT_FINITE);
    }
    const prefix = code === "INVALID_ARGUMENT" || code === "INVALID_REQUEST" ? "ERR" : code;
    return new ErrorReply(`${prefix}${message.slice(code.length + 1)}`);
  }
  if (error instanceof ScanFailure) {
    const { code, detail } = error.failure;
    return new ErrorReply(`${code} ${detail}`);
  }
  // Any other error is a bug. Rethrow it asynchronously so that it surfaces at the process level.
  throwLater(error);
  return new ErrorReply("ERR internal error");
}
