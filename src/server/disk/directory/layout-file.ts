/**
 * Records the initial layout of a data directory as one line of text:
 *
 *     3 replicas of 256 partitions, placed balanced, on n0 n1 n2
 *
 * The layout determines which partitions a node stores. A node started on the same rows with other
 * members would look for keys on the wrong nodes and not find them. A boot with a different line is
 * therefore rejected, with an error that shows both lines. Addresses may change. Once the cluster
 * has changed its layout, the layout stored among the rows takes precedence and any line is
 * accepted.
 *
 * The file is for human readers. The identity, which has a checksum and a second copy, holds a
 * digest of the line. A missing or corrupt file is rewritten if the settings match that digest.
 */
import { hash } from "node:crypto";
import { utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import type { StoredIdentity } from "../../../core/cluster/identity/identity-file.ts";
import { UNREADABLE } from "../../../core/storage/disk.ts";
import { type DataDirectory, awaitDiskWrite } from "./data-directory.ts";
import { DirectoryError } from "./directory-error.ts";

const FILE = "layout";
const BYTES_MAX = 1024 * 1024;
const DIGEST_CHARACTERS = 32;

export function layoutDigest(line: string): string {
  return hash("sha256", line, "hex").slice(0, DIGEST_CHARACTERS);
}

/** Returns an error if `line` is not the directory's layout. Rewrites a missing or corrupt file. */
export async function verifyLayoutFile(
  directory: DataDirectory,
  line: string,
): Promise<DirectoryError | undefined> {
  const { disk, path, identityFile } = directory;
  const bytes = disk.read(FILE, 0, BYTES_MAX);
  const text = bytes === UNREADABLE ? undefined : utf8Decode(bytes);
  if (text === `${line}\n`) return undefined;
  const stored = text?.replaceAll("\0", "").trim() ?? "";
  if (!matchesIdentity(identityFile.stored, stored, line)) {
    const storedText = stored === "" ? "(unreadable)" : stored;
    const problem = `its layout is "${storedText}", but the settings specify "${line}"`;
    const remedy = "restore the original settings, or use another directory";
    return new DirectoryError(path, problem, remedy);
  }
  await awaitDiskWrite(path, "the layout", (done) => disk.remove(FILE, 0, done));
  await awaitDiskWrite(path, "the layout", (done) =>
    disk.append(FILE, [utf8Encode(`${line}\n`)], done),
  );
  await awaitDiskWrite(path, "the layout", (done) => disk.sync(FILE, done));
  return undefined;
}

/**
 * Decides whether to accept a line that the file does not match. Without an identity, the file may
 * be missing, or empty after a power failure.
 */
function matchesIdentity(identity: StoredIdentity, stored: string, line: string): boolean {
  const digest = identity.kind === "found" ? identity.identity.layout : "";
  if (digest !== "") return digest === layoutDigest(line);
  return identity.kind === "nothing" && stored === "";
}
