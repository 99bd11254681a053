/** The error type for a backup, verification or restore that cannot continue. */

export type BackupErrorKind = "usage" | "storage" | "damaged" | "unavailable";

export class BackupError extends Error {
  override readonly name = "BackupError";
  readonly problem: BackupErrorKind;
  /** The suggested next step, or empty if the message is enough. */
  readonly remedy: string;

  constructor(problem: BackupErrorKind, message: string, remedy = "") {
    super(message);
    this.problem = problem;
    this.remedy = remedy;
  }
}

/** Runs file system calls, and reports their failure as a BackupError. */
export async function withFileErrors<T>(path: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    const code = systemErrorCode(error);
    if (code === undefined) throw error;
    const remedy =
      code === "ENOSPC" || code === "EDQUOT"
        ? "free some disk space, then run the command again"
        : "check that the path is a directory that this user may use";
    throw new BackupError("storage", `${path}: ${(error as Error).message}`, remedy);
  }
}

/** Returns undefined if the error did not come from a system call. */
export function systemErrorCode(error: unknown): string | undefined {
  if (!(error instanceof Error) || !("errno" in error) || !("code" in error)) return undefined;
  return typeof error.code === "string" ? error.code : undefined;
}
