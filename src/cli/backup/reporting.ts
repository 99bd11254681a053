/**
 * How far a backup, a check or a restore is: for people at a terminal, and silence for everybody
 * else.
 */
import { CommandError, EXIT, type ExitCode } from "../shared/exit-codes.ts";
import { Progress } from "../shared/progress.ts";
import { BackupError, type BackupErrorKind } from "./archive/backup-error.ts";

const MIB = 1024 * 1024;

/** Of a number of bytes. */
export class ByteProgress {
  readonly #unit: string;
  #progress: Progress | undefined = undefined;
  #bytes = 0;

  constructor(unit: string) {
    this.#unit = unit;
  }

  readonly add = (bytes: number, totalBytes: number): void => {
    if (!process.stderr.isTTY) return;
    this.#progress ??= new Progress(Math.ceil(totalBytes / MIB), this.#unit);
    const before = Math.floor(this.#bytes / MIB);
    this.#bytes += bytes;
    for (let mib = before; mib < Math.floor(this.#bytes / MIB); mib++) this.#progress.step();
  };

  /** The line is cleared; what comes later begins another. */
  end(): void {
    this.#progress?.end();
    this.#progress = undefined;
  }
}

/** Of a number of things, or nothing where nobody watches. */
export function countProgress(total: number, unit: string): Progress | undefined {
  return process.stderr.isTTY ? new Progress(total, unit) : undefined;
}

/** How a backup, a check or a restore that cannot go on ends the process. */

const EXIT_BY_KIND: { readonly [Problem in BackupErrorKind]: ExitCode } = {
  directory: EXIT.storage,
  damaged: EXIT.damaged,
  unavailable: EXIT.unavailable,
};

export async function withBackupErrors<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (!(error instanceof BackupError)) throw error;
    throw new CommandError(EXIT_BY_KIND[error.problem], error.message, error.hint);
  }
}
