/**
 * Progress and error reporting shared by `backup`, `verify` and `restore`. Progress is shown only
 * on a terminal.
 */
import { CommandError, EXIT, type ExitCode } from "../shared/exit-codes.ts";
import { formatCount } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { BackupError, type BackupErrorKind } from "./archive/backup-error.ts";
import { underReadPartitions, type Manifest } from "./archive/manifest.ts";

const MIB = 1024 * 1024;

/** Shows progress through a number of bytes, in MiB. */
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

  /** Clears the line. A later `add` starts a new one. */
  end(): void {
    this.#progress?.end();
    this.#progress = undefined;
  }
}

/** Returns a progress display for `total` items, or undefined if stderr is not a terminal. */
export function countProgress(total: number, unit: string): Progress | undefined {
  return process.stderr.isTTY ? new Progress(total, unit) : undefined;
}

/** Formats a total that includes tombstones, for example as "2 live keys, 2 tombstones". */
export function formatKeyCounts(total: number, tombstones: number): string {
  const live = Math.max(0, total - tombstones);
  return `${formatCount(live, "live key")}, ${formatCount(tombstones, "tombstone")}`;
}

/** Describes the partitions that were read from too few replicas, if there are any. */
export function formatUnderRead(manifest: Manifest): string | undefined {
  const count = underReadPartitions(manifest).length;
  if (count === 0) return undefined;
  return (
    `the backup is incomplete: it read ${formatCount(count, "partition")} from less than a ` +
    "quorum of replicas, so acknowledged writes may be missing; take another backup when more " +
    "nodes are up"
  );
}

/** The exit code for each kind of BackupError. */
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
