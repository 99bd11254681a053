/** A data directory that cannot be used: which one, why, and what to do about it. */

export class DirectoryError extends Error {
  override readonly name: string = "DirectoryError";
  readonly path: string;
  readonly hint: string;

  constructor(path: string, problem: string, hint: string, cause?: unknown) {
    super(`data directory ${path}: ${problem}; ${hint}`, cause === undefined ? {} : { cause });
    this.path = path;
    this.hint = hint;
  }

  /** For what the system answered. An error that is not the system's is a bug, and goes on. */
  static of(path: string, action: string, error: unknown): DirectoryError {
    const code = systemErrorCode(error);
    if (code === undefined) throw error;
    if (code === "ENOTDIR" || code === "EEXIST") {
      const hint = "name a directory, or a path where one can be made";
      return new DirectoryError(path, "it is not a directory, or lies below a file", hint, error);
    }
    return new DirectoryError(
      path,
      `could not ${action} (${errorMessage(error)})`,
      systemErrorHint(error),
      error,
    );
  }
}

/** Another process works in it, or this one does already. */
export class DirectoryLockedError extends DirectoryError {
  override readonly name = "DirectoryLockedError";
  readonly pid: number;

  constructor(path: string, pid: number, lockPath: string) {
    const holder = pid === process.pid ? `this process (${pid})` : `the process ${pid}`;
    const hint = `stop that node, or give this one another directory (the lock is ${lockPath})`;
    super(path, `it is in use by ${holder}`, hint);
    this.pid = pid;
  }
}

/**
 * What an error of the system's calls says to people: its code, its text, and what to do. An error
 * without a code does not come from the system: it is a bug of ours, and nobody handles it.
 */

const HINTS: ReadonlyMap<string, string> = new Map([
  ["EACCES", "give the user of this process the right to read and write there"],
  ["EPERM", "give the user of this process the right to read and write there"],
  ["EROFS", "the file system is read-only: mount it for writing, after a look at the system's log"],
  ["EMFILE", "raise the limit of open files for this process (ulimit -n)"],
  ["ENFILE", "the system has no more file descriptors: raise its limit"],
  ["ENOSPC", "make room on the file system"],
  ["EDQUOT", "raise the quota, or make room"],
  ["EFBIG", "raise the limit of the size of a file (ulimit -f)"],
  ["ENOENT", "something removed it: look for who else works in this directory"],
]);
const HINT_DEFAULT = "look at the device and at the system's log before starting the node again";

export function systemErrorCode(error: unknown): string | undefined {
  if (!(error instanceof Error) || !("code" in error)) return undefined;
  return typeof error.code === "string" && "errno" in error ? error.code : undefined;
}

export function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export function systemErrorHint(error: unknown): string {
  return HINTS.get(systemErrorCode(error) ?? "") ?? HINT_DEFAULT;
}

/** No room: of the device, or of what this user may fill. */
export function isDiskFull(error: unknown): boolean {
  const code = systemErrorCode(error);
  return code === "ENOSPC" || code === "EDQUOT";
}
