/**
 * The conversion of errors to error replies.
 *
 * Clients dispatch on the first word of an error. Errors from the store start with their API error
 * code, such as `QUORUM_NOT_MET`. All others start with the same word as in Redis.
 */
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { ScanFailure } from "../../../client/scan/scan-failure.ts";
import {
  CommandFailure,
  NOT_A_FLOAT,
  NOT_AN_INTEGER,
  NOT_FINITE,
} from "../../../core/commands/command-failure.ts";
import { INCREMENT_PROBLEMS } from "../../../core/model/crdt/increment.ts";
import { throwLater } from "../../../net/tcp/throw-later.ts";
import { ErrorReply } from "../../../core/commands/reply.ts";

const INCREMENT_ERRORS: readonly (readonly [detail: string, text: string])[] = [
  [INCREMENT_PROBLEMS.notInteger, NOT_AN_INTEGER],
  [INCREMENT_PROBLEMS.fieldNotInteger, "ERR hash value is not an integer"],
  [INCREMENT_PROBLEMS.notNumber, NOT_A_FLOAT],
  [INCREMENT_PROBLEMS.fieldNotNumber, "ERR hash value is not a float"],
  [INCREMENT_PROBLEMS.overflow, "ERR increment or decrement would overflow"],
];

export const WRONG_TYPE: ErrorReply = new ErrorReply(
  "WRONGTYPE Operation against a key holding the wrong kind of value",
);

export function toErrorReply(error: unknown): ErrorReply {
  if (error instanceof CommandFailure) {
    const { code, message } = error;
    return new ErrorReply(code === "VALUE_TOO_LARGE" ? `${code} ${message}` : message);
  }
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
    const detail = code === "INVALID_REQUEST" ? detailOf(error) : "";
    if (isRedisError(detail)) return new ErrorReply(detail);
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

/** Returns the detail of a failure, without the text that `toGrammeError` has put around it. */
function detailOf({ message, remedy }: GrammeError): string {
  const end = remedy === "" ? "." : `. ${remedy}.`;
  return message.slice(0, -end.length).replace(/^\w+: \S+ failed, /, "");
}

/** Whether a message is an error reply of Redis, which starts with an uppercase code. */
function isRedisError(message: string): boolean {
  return /^(?:ERR|WRONGTYPE|NOGROUP|BUSYGROUP|INVALIDOBJ) /.test(message);
}
