/**
 * Reports any error in a uniform way: a line of text or a JSON document, and an exit code.
 *
 *     error: QUORUM_NOT_MET: put failed, needed 2, got 1: …
 *     { "error": { "code": "QUORUM_NOT_MET", "needed": 2, "got": 1, "retryable": true, … } }
 */
import { BackupError } from "../../backup/storage/backup-error.ts";
import { type ErrorCode, GrammeError } from "../../client/request/gramme-error.ts";
import { DirectoryError } from "../../server/disk/directory/directory-error.ts";
import { MissingPackageError } from "../../server/optional-package.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import { CommandError, EXIT, exitCodeOf, type ExitCode } from "./exit-codes.ts";
import { printJson, printStderr, printError } from "./output.ts";

interface Failure {
  readonly exitCode: ExitCode;
  /** For a GrammeError, the message already includes the remedy. */
  readonly message: string;
  readonly document: ErrorDocument;
}

/** The "error" object in `--json` output. Every field is always present. */
interface ErrorDocument {
  readonly code: ErrorCode | "BUG";
  readonly message: string;
  readonly retryable: boolean;
  readonly remedy: string;
  readonly needed: number | null;
  readonly got: number | null;
  readonly retryAfterMs: number | null;
}

/** Prints the error and returns its exit code. */
export function reportFailure(error: unknown, json: boolean): ExitCode {
  const { exitCode, message, document } = failureOf(error);
  if (json) printJson({ error: document });
  else if (error instanceof GrammeError) printError(message);
  else printError(message, document.remedy);
  if (exitCode === EXIT.bug) printStderr((error instanceof Error && error.stack) || String(error));
  return exitCode;
}

/** Returns the JSON form of an error, for commands that report several failures. */
export function errorDocument(error: unknown): ErrorDocument {
  return failureOf(error).document;
}

export function exitCodeOfError(error: unknown): ExitCode {
  return failureOf(error).exitCode;
}

function failureOf(error: unknown): Failure {
  if (error instanceof GrammeError) return fromGrammeError(error);
  if (error instanceof BackupError) {
    return failureOf(new CommandError(EXIT[error.problem], error.message, error.remedy));
  }
  if (error instanceof CommandError) {
    const code = error.exitCode === EXIT.unavailable ? "UNAVAILABLE" : "INVALID_ARGUMENT";
    return createFailure(error.exitCode, code, error.message, error.remedy);
  }
  if (error instanceof SettingsError) {
    return createFailure(EXIT.usage, "INVALID_ARGUMENT", error.message, error.remedy);
  }
  if (error instanceof DirectoryError || error instanceof MissingPackageError) {
    // The message already includes the next step.
    return createFailure(EXIT.storage, "OPEN_FAILED", error.message, "");
  }
  return createFailure(EXIT.bug, "BUG", "this is a bug in gramme", "please report it");
}

function fromGrammeError(error: GrammeError): Failure {
  const { message, code, retryable, remedy, needed, got, retryAfterMs } = error;
  const document: ErrorDocument = {
    code,
    message,
    retryable,
    remedy,
    needed: needed ?? null,
    got: got ?? null,
    retryAfterMs: retryAfterMs ?? null,
  };
  return { exitCode: exitCodeOf(code), message, document };
}

function createFailure(
  exitCode: ExitCode,
  code: ErrorDocument["code"],
  message: string,
  remedy: string,
): Failure {
  const numbers = { needed: null, got: null, retryAfterMs: null };
  return { exitCode, message, document: { code, message, retryable: false, remedy, ...numbers } };
}
