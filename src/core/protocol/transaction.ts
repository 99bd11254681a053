/**
 * The interface between a transaction and its program. The value of a `transaction` request is a
 * program that the core cannot read, such as a Lua script. The host runs it on the coordinator:
 *
 *     node ── `program-due` event ──▶ host
 *     node ◀── `Node.call`, once for each command, which may pause ── host
 *     node ◀── `Node.listKeys`, once for each page of a listing ── host
 *     node ◀── `Node.endProgram` ── host
 *
 * A program may run several times. Only the writes and the result of its last run take effect.
 */
import type { DataType } from "../model/crdt/data-type.ts";
import type { Key, KeyBounds } from "../model/keys/key.ts";
import type { Failed, FailureCode, ReplyOutcome } from "./outcomes.ts";

export interface ProgramReply extends ReplyOutcome {
  /** The size of the command's changes, which can be far larger than its input. */
  readonly writtenBytes: number;
}

/** One page of the plain keys of the program's grouped bucket. The bounds are user keys. */
export interface ListQuery extends KeyBounds {
  /** At most `RANGE_ROWS_MAX`. The keys that the program has created do not count. */
  readonly limit: number;
  /** If false, the page may be outdated, and the commit does not depend on it. */
  readonly isChecked: boolean;
}

export type KeyWithType = readonly [key: Key, dataType: DataType];

export interface ListedKeys {
  /** In order. There can be fewer than the limit, or none, although the listing continues. */
  readonly keys: readonly KeyWithType[];
  /** The `from` of the next page, or undefined at the end. */
  readonly next: string | undefined;
}

export interface ProgramEnd {
  /** The response to the request, in its `result`. */
  readonly result: Uint8Array;
  /** False discards the writes. */
  readonly commits: boolean;
  /** Set if the program has exceeded its time limit. It then shows and commits nothing. */
  readonly hasTimedOut?: boolean;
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

/** A large command of a program after one slice. The host calls `resume` as a further input. */
export interface PausedCall<Reply = ProgramReply> {
  readonly kind: "paused";
  resume(): CallProgress<Reply>;
}

export type CallProgress<Reply = ProgramReply> = Reply | Failed | PausedCall<Reply>;
