/**
 * Detects a data directory that was restored in place. Every boot creates a new, empty marker file
 * and records its inode in the identity. After a restore the marker no longer matches the identity,
 * even if the restore tool skipped unchanged files, because the marker changes with every boot.
 *
 *     boot: compare ─▶ create the other marker ─▶ store it in the identity ─▶ delete the old marker
 *
 * Two file names are used alternately, and each step is durable before the next, so the marker
 * recorded in the identity survives an interrupted boot. The files are empty, so that a full disk
 * needs only a free inode.
 *
 * A hard link could restore the inode after the marker is deleted, so the marker must have a link
 * count of one. A file system without birth times may reuse an inode number immediately. There the
 * fingerprint includes the change time (ctime), which no tool can restore.
 */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { type DataDirectory, awaitDiskWrite, hasBirthTime } from "./data-directory.ts";
import { DirectoryError } from "./directory-error.ts";

const FILES = ["place-0", "place-1"] as const;

export class BootMarker {
  readonly #directory: DataDirectory;
  #file: (typeof FILES)[number] | undefined;
  /** Distinguishes the current state of this directory from any copy and any earlier state. */
  fingerprint: string;

  constructor(directory: DataDirectory) {
    const { path, fingerprint, identityFile } = directory;
    const { stored } = identityFile;
    const existing = FILES.filter((file) => existsSync(join(path, file)));
    const isKnown = (file: string): boolean =>
      stored.kind === "found" &&
      stored.identity.dirFingerprint === fingerprintWithMarker(directory, file);
    this.#directory = directory;
    this.#file = existing.find(isKnown) ?? existing[0];
    this.fingerprint =
      this.#file === undefined ? fingerprint : fingerprintWithMarker(directory, this.#file);
  }

  /**
   * Creates a new marker and updates `fingerprint`. Write it to the identity before calling
   * `removePrevious`. Rejects with a DirectoryError.
   */
  async rotate(): Promise<void> {
    const { disk, path } = this.#directory;
    const file = otherFile(this.#file);
    await awaitDiskWrite(path, file, (done) => disk.remove(file, 0, done));
    await awaitDiskWrite(path, file, (done) => disk.append(file, [], done));
    await awaitDiskWrite(path, file, (done) => disk.sync(file, done));
    this.#file = file;
    this.fingerprint = fingerprintWithMarker(this.#directory, file);
  }

  /**
   * Deletes the previous marker, which would otherwise match a restored older identity. Rejects
   * with a DirectoryError.
   */
  async removePrevious(): Promise<void> {
    const { disk, path } = this.#directory;
    const older = otherFile(this.#file);
    await awaitDiskWrite(path, older, (done) => disk.remove(older, 0, done));
    await awaitDiskWrite(path, older, (done) => disk.sync(older, done));
  }
}

function otherFile(file: string | undefined): (typeof FILES)[number] {
  return file === FILES[0] ? FILES[1] : FILES[0];
}

function fingerprintWithMarker({ fingerprint, path }: DataDirectory, file: string): string {
  const mark = join(path, file);
  try {
    const { ino, nlink, birthtimeMs, ctimeMs } = statSync(mark);
    const names = nlink === 1 ? "" : ` of ${nlink} names`;
    return `${fingerprint} ${ino}/${hasBirthTime(fingerprint) ? birthtimeMs : ctimeMs}${names}`;
  } catch (error) {
    throw DirectoryError.of(mark, "stat it", error);
  }
}
