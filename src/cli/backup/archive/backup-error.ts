/** The error type for a backup, verification or restore that cannot continue. */
export type BackupErrorKind = "directory" | "damaged" | "unavailable";

export class BackupError extends Error {
  override readonly name = "BackupError";
  readonly problem: BackupErrorKind;
  /** The suggested next step, or empty if the message is enough. */
  readonly hint: string;

  constructor(problem: BackupErrorKind, message: string, hint = "") {
    super(message);
    this.problem = problem;
    this.hint = hint;
  }

  /** Wraps a file system error. Any other error is returned unchanged. */
  static fromSystemError(path: string, error: unknown): unknown {
    const code = systemErrorCode(error);
    if (code === undefined) return error;
    const isFull = code === "ENOSPC" || code === "EDQUOT";
    const hint = isFull
      ? "free some disk space or choose another directory, then run the backup again"
      : code === "EACCES" || code === "EPERM"
        ? "check that this user may access the path"
        : "";
    return new BackupError("directory", `${path}: ${(error as Error).message}`, hint);
  }
}

/** Returns undefined if the error did not come from a system call. */
export function systemErrorCode(error: unknown): string | undefined {
  if (!(error instanceof Error) || !("errno" in error) || !("code" in error)) return undefined;
  return typeof error.code === "string" ? error.code : undefined;
}
