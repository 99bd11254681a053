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
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { DirectoryError } from "./directory-error.ts";
import { DirectoryLock } from "./directory-lock.ts";
import { makeDirectory } from "./make-directory.ts";
import { codeOf } from "./system-error.ts";

const FILE = "overlay-node";

export interface KeptName {
  readonly name: NodeId;
  /** Lets others into the directory. */
  release(): void;
}

/** Of a node that keeps none: nobody ever had it. */
export function drawnName(): NodeId {
  return nodeId(randomBytes(20).toString("hex"));
}

/** Throws a DirectoryError. */
export function keptName(dir: string): KeptName {
  const path = makeDirectory(dir);
  const lock = DirectoryLock.take(path);
  try {
    return { name: readOrDraw(join(path, FILE)), release: () => lock.release() };
  } catch (error) {
    lock.release();
    throw DirectoryError.of(path, `keep the name of the node in ${FILE}`, error);
  }
}

function readOrDraw(file: string): NodeId {
  const kept = textIn(file);
  if (parseOverlayId(kept) !== undefined) return nodeId(kept);
  const name = drawnName();
  writeFileSync(file, `${name}\n`, { mode: 0o600, flush: true });
  return name;
}

function textIn(file: string): string {
  try {
    return readFileSync(file, "latin1").trimEnd();
  } catch (error) {
    if (codeOf(error) === "ENOENT") return "";
    throw error;
  }
}
