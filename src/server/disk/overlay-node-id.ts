/**
 * Persists the ID of an overlay node, which is its only durable state. The ID is generated once and
 * reused at every start from this directory.
 *
 *     overlay-node        40 hexadecimal digits and a newline
 *
 * Two processes with one ID would displace each other, so the directory stays locked while in use.
 * An invalid file is replaced with a new ID, which only moves the node in the overlay.
 */
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseOverlayId } from "../../core/kademlia/overlay-id.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { DirectoryError, systemErrorCode } from "./directory-error.ts";
import { lockDirectory } from "./directory-lock.ts";
import { ensureDirectory } from "./ensure-directory.ts";

const FILE = "overlay-node";

export interface PersistentNodeId {
  readonly name: NodeId;
  /** Releases the directory lock. */
  release(): void;
}

/** Returns a new random ID, for a node without a stored one. */
export function randomOverlayNodeId(): NodeId {
  return nodeId(randomBytes(20).toString("hex"));
}

/** Locks the directory, and loads or creates the ID. Rejects with a DirectoryError. */
export async function loadOverlayNodeId(dir: string): Promise<PersistentNodeId> {
  const path = ensureDirectory(dir);
  const lock = await lockDirectory(path);
  try {
    return { name: readOrCreate(join(path, FILE)), release: () => lock.release() };
  } catch (error) {
    lock.release();
    throw DirectoryError.of(path, `store the node ID in ${FILE}`, error);
  }
}

function readOrCreate(file: string): NodeId {
  const stored = readTextOrEmpty(file);
  if (parseOverlayId(stored) !== undefined) return nodeId(stored);
  const name = randomOverlayNodeId();
  writeFileSync(file, `${name}\n`, { mode: 0o600, flush: true });
  return name;
}

function readTextOrEmpty(file: string): string {
  try {
    return readFileSync(file, "latin1").trimEnd();
  } catch (error) {
    if (systemErrorCode(error) === "ENOENT") return "";
    throw error;
  }
}
