/**
 * Saves the anti-entropy Merkle trees at a clean shutdown, so that the next boot does not have to
 * rebuild them from all rows.
 *
 *     trees   gramme trees 1, boot 7, rows 5d41…c592 ⏎ snapshot
 *
 * Trees that are ahead of the rows would make divergent replicas look identical. The snapshot is
 * therefore written after the engine is closed, with the boot's generation and a fingerprint of the
 * engine's files (name, inode, size, mtime and ctime). Only the next boot uses it, and only after a
 * clean shutdown with unchanged files. That boot deletes it before writing its identity, and so
 * before its first write. In every other case, such as restored rows, modified files or a truncated
 * snapshot, the trees are rebuilt from the rows.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { bytesEqual } from "../../core/base/bytes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { UNREADABLE } from "../../core/storage/disk.ts";
import { type DataDirectory, awaitDiskWrite } from "./data-directory.ts";

const FILE = "trees";
/** Lock and diagnostic files, which hold no rows and which the libraries modify at any time. */
const NON_DATA_FILES = /^(lock\.mdb|.*-lock|LOCK|LOG(\.old)?)$/;

/** Returns the previous boot's snapshot, if the engine's files have not changed since. */
export function loadTrees(directory: DataDirectory, enginePath: string): Uint8Array | undefined {
  const { disk, identityFile } = directory;
  const bytes = disk.list().find(({ name }) => name === FILE)?.bytes ?? 0;
  if (bytes === 0 || identityFile.stored.kind !== "found") return undefined;
  const stored = disk.read(FILE, 0, bytes);
  if (stored === UNREADABLE) return undefined;
  const header = encodeHeader(identityFile.stored.identity.generation, enginePath);
  const isMatch = bytesEqual(stored.subarray(0, header.length), header);
  return isMatch ? stored.slice(header.length) : undefined;
}

/** Durably deletes the snapshot. Rejects with a DirectoryError. */
export async function deleteTrees({ disk, path }: DataDirectory): Promise<void> {
  if (!existsSync(join(path, FILE))) return;
  await awaitDiskWrite(path, FILE, (done) => disk.remove(FILE, 0, done));
  await awaitDiskWrite(path, FILE, (done) => disk.sync(FILE, done));
}

/** Call this after the engine has closed its files. The snapshot is skipped if the disk is full. */
export async function saveTrees(
  { disk }: DataDirectory,
  generation: number,
  enginePath: string,
  snapshot: Uint8Array,
): Promise<void> {
  const pieces = [encodeHeader(generation, enginePath), snapshot];
  const result = await new Promise((done) => disk.append(FILE, pieces, done));
  if (result === "done") await new Promise((done) => disk.sync(FILE, done));
  else await new Promise((done) => disk.remove(FILE, 0, done));
}

function encodeHeader(generation: number, enginePath: string): Uint8Array {
  return utf8Encode(`gramme trees 1, boot ${generation}, rows ${fingerprintOf(enginePath)}\n`);
}

function fingerprintOf(enginePath: string): string {
  const hash = createHash("sha256");
  // A custom engine may have subdirectories.
  const names = existsSync(enginePath)
    ? readdirSync(enginePath, { recursive: true, encoding: "utf8" })
    : [];
  for (const name of names.toSorted()) {
    if (NON_DATA_FILES.test(name)) continue;
    const { ino, size, mtimeNs, ctimeNs } = statSync(join(enginePath, name), { bigint: true });
    hash.update(`${name} ${ino} ${size} ${mtimeNs} ${ctimeNs}\n`);
  }
  return hash.digest("hex");
}
