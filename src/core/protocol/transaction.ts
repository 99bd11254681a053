/**
 * The interface between a transaction and its program. The value of a `transaction` request is a
 * program that the core cannot read, such as a Lua script. The host runs it on the coordinator:
 *
 *     node ── `program-due` event ──▶ host
 *     node ◀── `Node.call`, once for each command ── host
 *     node ◀── `Node.endProgram` ── host
 *
 * A program may run several times. Only the writes and the result of its last run take effect.
 */
import type { Failed, FailureCode, ReplyOutcome } from "./outcomes.ts";

export interface ProgramReply extends ReplyOutcome {
  /** The size of the command's changes, which can be far larger than its input. */
  readonly writtenBytes: number;
}

export interface ProgramEnd {
  /** The response to the request, in its `result`. */
  readonly result: Uint8Array;
  /** False discards the writes. */
  readonly commits: boolean;
}

const COMMAND_ERRORS: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "WRONG_TYPE",
  "NOT_A_NUMBER",
  "INVALID_REQUEST",
  "VALUE_TOO_LARGE",
  "FORBIDDEN",
]);

/** Whether the program must end after this failure of a command. After others, it may continue. */
export function abortsProgram({ code }: Failed): boolean {
  return !COMMAND_ERRORS.has(code);
}
