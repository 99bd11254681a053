/**
 * The name of an overlay's node, where there is nothing else to keep: drawn once, and the same at
 * every start from this directory.
 *
 *     overlay-node        40 hexadecimal digits and a line break
 *
 * Two processes of one name would take each other's place, so the directory is locked as long as it
 * is used. A file that cannot be read as one is written anew: to have forgotten a name costs a
 * move.
 */
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseOverlayId } from "../../core/kademlia/overlay-id.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { DirectoryError, systemErrorCode } from "./directory-error.ts";
import { DirectoryLock } from "./directory-lock.ts";
import { ensureDirectory } from "./ensure-directory.ts";

const FILE = "overlay-node";

export interface PersistentNodeId {
  readonly name: NodeId;
  /** Lets others into the directory. */
  release(): void;
}

/** Of a node that keeps none: nobody ever had it. */
export function randomOverlayNodeId(): NodeId {
  return nodeId(randomBytes(20).toString("hex"));
}

/** Throws a DirectoryError. */
export function loadOverlayNodeId(dir: string): PersistentNodeId {
  const path = ensureDirectory(dir);
  const lock = DirectoryLock.acquire(path);
  try {
    return { name: readOrCreate(join(path, FILE)), release: () => lock.release() };
  } catch (error) {
    lock.release();
    throw DirectoryError.of(path, `keep the name of the node in ${FILE}`, error);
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
