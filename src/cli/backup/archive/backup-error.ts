/** A backup or a restore that cannot go on, in words for its operator. */
export type BackupErrorKind = "directory" | "damaged" | "unavailable";

export class BackupError extends Error {
  override readonly name = "BackupError";
  readonly problem: BackupErrorKind;
  /** What to do about it; empty when the message says it all. */
  readonly hint: string;

  constructor(problem: BackupErrorKind, message: string, hint = "") {
    super(message);
    this.problem = problem;
    this.hint = hint;
  }

  /** Of something that the file system refused; anything else stays what it is. */
  static fromSystemError(path: string, error: unknown): unknown {
    const code = systemErrorCode(error);
    if (code === undefined) return error;
    const isFull = code === "ENOSPC" || code === "EDQUOT";
    const hint = isFull
      ? "free some disk space or choose another directory, then run the backup again"
      : "";
    return new BackupError("directory", `${path}: ${(error as Error).message}`, hint);
  }
}

/** Undefined for an error that no call of the system has given. */
export function systemErrorCode(error: unknown): string | undefined {
  if (!(error instanceof Error) || !("errno" in error) || !("code" in error)) return undefined;
  return typeof error.code === "string" ? error.code : undefined;
}
