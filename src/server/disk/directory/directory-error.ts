/**
 * Errors for a data directory that cannot be used. Each names the directory, the cause and a
 * remedy.
 */

export class DirectoryError extends Error {
  override readonly name: string = "DirectoryError";
  readonly path: string;
  /** The message without the remedy. */
  readonly summary: string;
  readonly remedy: string;

  constructor(path: string, problem: string, remedy: string, cause?: unknown) {
    const summary = `data directory ${path}: ${problem}`;
    super(`${summary}; ${remedy}`, cause === undefined ? {} : { cause });
    this.summary = summary;
    this.path = path;
    this.remedy = remedy;
  }

  /** Wraps a system error. Any other error is a bug and is rethrown. */
  static of(path: string, action: string, error: unknown): DirectoryError {
    const code = systemErrorCode(error);
    if (code === undefined) throw error;
    if (code === "ENOTDIR" || code === "EEXIST") {
      const remedy = "specify a directory, or a path where one can be created";
      return new DirectoryError(
        path,
        "it is not a directory, or one of its parents is a file",
        remedy,
        error,
      );
    }
    return new DirectoryError(
      path,
      `could not ${action} (${errorMessage(error)})`,
      systemErrorRemedy(error),
      error,
    );
  }
}

/** The directory is in use by another process or by this one. */
export class DirectoryLockedError extends DirectoryError {
  override readonly name = "DirectoryLockedError";
  /** A description of the process that holds the lock. */
  readonly holder: string;

  constructor(path: string, holder: string) {
    super(
      path,
      `it is in use by ${holder}`,
      "stop that node, or use another directory for this one",
    );
    this.holder = holder;
  }
}

const USER = process.getuid === undefined ? "" : ` (ID ${process.getuid()})`;
const PERMISSION_REMEDY = `give the user of this process${USER} read and write permission`;

/** Remedies for the operator, by system error code. */
const REMEDIES: ReadonlyMap<string, string> = new Map([
  ["EACCES", PERMISSION_REMEDY],
  ["EPERM", PERMISSION_REMEDY],
  ["EROFS", "the file system is read-only: check the system log, then remount it read-write"],
  ["EMFILE", "raise the open file limit of this process (ulimit -n)"],
  ["ENFILE", "the system is out of file descriptors: raise the system-wide limit"],
  ["ENOSPC", "free some space on the file system"],
  ["EDQUOT", "raise the disk quota or free some space"],
  ["EFBIG", "raise the file size limit (ulimit -f)"],
  ["ENOENT", "the file was deleted: check whether another process modifies this directory"],
]);
const REMEDY_DEFAULT = "check the device and the system log before restarting the node";

export function systemErrorCode(error: unknown): string | undefined {
  if (!(error instanceof Error) || !("code" in error)) return undefined;
  return typeof error.code === "string" && "errno" in error ? error.code : undefined;
}

export function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export function systemErrorRemedy(error: unknown): string {
  return REMEDIES.get(systemErrorCode(error) ?? "") ?? REMEDY_DEFAULT;
}

/** Returns whether the device is out of space or the user's quota is exceeded. */
export function isDiskFull(error: unknown): boolean {
  const code = systemErrorCode(error);
  return code === "ENOSPC" || code === "EDQUOT";
}
