/**
 * Reads a backup block by block and reports the location of any corruption.
 *
 * If a block's entries are corrupt, reading continues at the next block, because the length is in
 * the separately checksummed header. If a header is corrupt, the next block cannot be located and
 * the rest of the file is unreadable.
 */
import type { FileHandle } from "node:fs/promises";
import { open, readdir, readFile, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { BlockHeader } from "./backup-format.ts";
import {
  BLOCK_OVERHEAD_BYTES,
  BLOCK_HEADER_BYTES,
  fileHeaderChecksum,
  decodeBlockHeader,
  encodeFileHeader,
  FILE_HEADER_BYTES,
  isValidBlockBody,
} from "./backup-format.ts";
import { BackupError } from "./backup-error.ts";
import type { DataFile, Manifest } from "./manifest.ts";
import { decodeManifest, MANIFEST_BYTES_MAX, MANIFEST_NAME } from "./manifest.ts";

export interface ReadBlock {
  readonly kind: "block";
  readonly file: string;
  readonly offset: number;
  readonly partition: number;
  /** The entries, followed by their checksum. */
  readonly body: Uint8Array;
  /** The length of the entries in bytes. */
  readonly length: number;
}

/** A part of a data file that is corrupt or unreadable. */
export interface CorruptRegion {
  readonly kind: "bad";
  readonly file: string;
  readonly offset: number;
  readonly problem: string;
}

/** Rejects with a BackupError if the manifest is missing or unreadable. */
export async function readManifest(dir: string): Promise<Manifest> {
  const path = join(resolve(dir), MANIFEST_NAME);
  try {
    const { size } = await stat(path);
    if (size > MANIFEST_BYTES_MAX) {
      const limit = `the limit for a manifest is ${MANIFEST_BYTES_MAX}`;
      throw new BackupError("damaged", `${path}: ${size} bytes, ${limit}`);
    }
    const manifest = decodeManifest(await readFile(path));
    if (!("problem" in manifest)) return manifest;
    const { problem, isNewer } = manifest;
    if (!isNewer) throw new BackupError("damaged", `${path}: ${problem}`);
    throw new BackupError("directory", `${path}: ${problem}`, "upgrade gramme to read this backup");
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") {
      throw await missingManifestError(resolve(dir));
    }
    throw BackupError.fromSystemError(path, error);
  }
}

/** Yields every block and every corrupt region, in file order. */
export async function* readBlocks(
  dir: string,
  manifest: Manifest,
): AsyncGenerator<ReadBlock | CorruptRegion> {
  for (const [index, file] of manifest.files.entries()) {
    const header = encodeFileHeader(Buffer.from(manifest.id, "hex"), index + 1);
    yield* readFileBlocks(join(resolve(dir), file.name), file, header);
  }
}

async function* readFileBlocks(
  path: string,
  file: DataFile,
  header: Uint8Array,
): AsyncGenerator<ReadBlock | CorruptRegion> {
  const bad = (offset: number, problem: string): CorruptRegion => {
    return { kind: "bad", file: file.name, offset, problem };
  };
  let handle: FileHandle;
  try {
    handle = await open(path, "r");
  } catch (error) {
    return yield bad(0, `cannot open the file: ${(error as NodeJS.ErrnoException).code}`);
  }
  try {
    const { size } = await handle.stat();
    if (size !== file.bytes) yield bad(size, `found ${size} bytes, expected ${file.bytes}`);
    const found = await readBytesAt(handle, 0, FILE_HEADER_BYTES);
    if (found === undefined || Buffer.compare(found, header) !== 0) {
      return yield bad(0, "the file header does not match the backup id and file number");
    }
    yield* readBlockRange(handle, Math.min(size, file.bytes), file, fileHeaderChecksum(header));
  } catch (error) {
    yield bad(0, `cannot read the file: ${(error as NodeJS.ErrnoException).code ?? String(error)}`);
  } finally {
    await handle.close();
  }
}

async function* readBlockRange(
  handle: FileHandle,
  end: number,
  file: DataFile,
  checksum: number,
): AsyncGenerator<ReadBlock | CorruptRegion> {
  let offset = FILE_HEADER_BYTES;
  let blocks = 0;
  while (offset < end) {
    const header = await readHeaderAt(handle, offset, end, checksum);
    if (header === undefined) {
      const problem = `invalid block header; the remaining ${end - offset} bytes are unreadable`;
      return yield { kind: "bad", file: file.name, offset, problem };
    }
    const { length, partition } = header;
    const body = await readBytesAt(handle, offset + BLOCK_HEADER_BYTES, length + 4);
    if (body !== undefined && isValidBlockBody(header, body)) {
      yield { kind: "block", file: file.name, offset, partition, body, length };
    } else {
      const problem = `checksum mismatch in ${length} bytes of partition ${partition}`;
      yield { kind: "bad", file: file.name, offset, problem };
    }
    blocks++;
    offset += BLOCK_OVERHEAD_BYTES + length;
  }
  if (blocks === file.blocks) return;
  const problem = `found ${blocks} blocks, expected ${file.blocks}`;
  yield { kind: "bad", file: file.name, offset, problem };
}

/** Returns undefined if the header is invalid or the block would extend past `end`. */
async function readHeaderAt(
  handle: FileHandle,
  offset: number,
  end: number,
  checksum: number,
): Promise<BlockHeader | undefined> {
  if (end - offset < BLOCK_OVERHEAD_BYTES) return undefined;
  const bytes = await readBytesAt(handle, offset, BLOCK_HEADER_BYTES);
  const header = bytes === undefined ? undefined : decodeBlockHeader(bytes, checksum, offset);
  return header === undefined || header.length > end - offset - BLOCK_OVERHEAD_BYTES
    ? undefined
    : header;
}

/** Returns undefined if the file ends before `count` bytes are read. */
async function readBytesAt(
  handle: FileHandle,
  offset: number,
  count: number,
): Promise<Uint8Array | undefined> {
  const bytes = new Uint8Array(count);
  for (let at = 0; at < count;) {
    const { bytesRead } = await handle.read(bytes, at, count - at, offset + at);
    if (bytesRead === 0) return undefined;
    at += bytesRead;
  }
  return bytes;
}

async function missingManifestError(dir: string): Promise<BackupError> {
  const names = await readdir(dir).catch(() => undefined);
  const hint = "pass the directory that gramme backup wrote, or take a new backup";
  if (names === undefined) {
    return new BackupError("directory", `${dir}: no such directory, or it cannot be listed`, hint);
  }
  if (names.length === 0) {
    return new BackupError("directory", `${dir}: the directory is empty`, hint);
  }
  const isIncomplete = names.some((name) => /^(data-|manifest\.json\.unfinished$)/.test(name));
  const problem = isIncomplete
    ? "the backup was interrupted and has no manifest"
    : "not a backup: manifest.json is missing";
  return new BackupError(isIncomplete ? "damaged" : "directory", `${dir}: ${problem}`);
}
