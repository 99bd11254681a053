/**
 * The exit codes of the CLI.
 *
 *     0  success
 *     1  key not found
 *     2  usage error, invalid setting, or no access
 *     3  unavailable: too few nodes, or overload
 *     4  the outcome of a write is unknown            70  a bug in this program
 *     5  a directory is unusable, or its disk failed
 *     6  inspect, convert, backup, verify, restore, repair: corruption found
 *     7  version conflict
 *     8  status --check: the cluster is degraded
 *     9  import, export, group shard: something was left out, or the run was interrupted
 *
 * Not found, unavailable and unknown outcome have separate codes because scripts must treat them
 * differently. The first is a definite result, the second can be retried immediately, and the third
 * can be retried only if the caller knows that repeating the write is safe.
 */
import type { ErrorCode } from "../../client/request/gramme-error.ts";

export const EXIT = {
  ok: 0,
  notFound: 1,
  usage: 2,
  unavailable: 3,
  unknownOutcome: 4,
  storage: 5,
  damaged: 6,
  conflict: 7,
  degraded: 8,
  incomplete: 9,
  bug: 70,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/** An expected failure with a message and an exit code. Errors of unrecognized types are bugs. */
export class CommandError extends Error {
  override readonly name = "CommandError";
  readonly exitCode: ExitCode;
  /** The suggested next step, or empty if the message is enough. */
  readonly remedy: string;

  constructor(exitCode: ExitCode, message: string, remedy = "") {
    super(message);
    this.exitCode = exitCode;
    this.remedy = remedy;
  }
}

export function exitCodeOf(code: ErrorCode): ExitCode {
  switch (code) {
    case "INVALID_REQUEST":
    case "INVALID_ARGUMENT":
    case "CONTEXT_INVALID":
    case "VALUE_TOO_LARGE":
    case "TOO_MANY_SIBLINGS":
    case "WRONG_TYPE":
    case "NOT_A_NUMBER":
    case "KIND_MISMATCH":
    case "CROSS_PARTITION":
    case "FORBIDDEN":
      return EXIT.usage;
    case "OUTCOME_UNKNOWN":
      return EXIT.unknownOutcome;
    case "CONFLICT":
    case "UNIQUE_VIOLATION":
      return EXIT.conflict;
    case "OUT_OF_MEMORY":
    case "DISK_FULL":
    case "BUCKET_FULL":
    case "QUORUM_NOT_MET":
    case "INDEX_NOT_READY":
    case "OVERLOADED":
    case "NOT_OWNER":
    case "STALE_CALL":
    case "DAMAGED":
    case "UNAVAILABLE":
    case "TIMED_OUT":
    case "OPEN_FAILED":
      return EXIT.unavailable;
    case "ABORTED":
    case "CLOSED":
    case "CODEC_FAILED":
    case "RESOLVER_FAILED":
      return EXIT.bug;
  }
}
