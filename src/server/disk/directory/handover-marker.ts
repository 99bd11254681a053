/**
 * Records that a removed member has handed over all of its data, in the name of an empty file such
 * as `handed-over-n3`. When its node joins again, these rows are deleted instead of quarantined.
 *
 *     DIR/log ──▶ DIR/rows.deleting ──▶ deleted      a crash never leaves a part of the rows in use
 */
import * as fs from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { EngineKind } from "../../../core/storage/engine.ts";
import { DirectoryError } from "./directory-error.ts";
import { syncDirectory } from "./ensure-directory.ts";

const PREFIX = "handed-over-";
const DELETING = "rows.deleting";

export function hasHandoverMarker(path: string, member: string): boolean {
  return fs.existsSync(join(path, PREFIX + member));
}

/** Blocks until the marker is durable. Throws a DirectoryError. */
export function writeHandoverMarker(path: string, member: string): void {
  try {
    fs.writeFileSync(join(path, PREFIX + member), "", { mode: 0o600, flush: true });
    syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, "record the completed handover", error);
  }
}

/** Blocks until the removal is durable. Throws a DirectoryError. */
export function removeHandoverMarkers(path: string): void {
  try {
    const markers = fs.readdirSync(path).filter((name) => name.startsWith(PREFIX));
    for (const name of markers) fs.unlinkSync(join(path, name));
    if (markers.length > 0) syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, "remove the handover marker", error);
  }
}

/** The engine's files must be closed. Call `finishDeletion` next. Throws a DirectoryError. */
export function startDeletion(path: string, engine: EngineKind): void {
  try {
    fs.renameSync(join(path, engine), join(path, DELETING));
    syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, "delete the rows of the removed member", error);
  }
}

/** Also completes a deletion that a crash has interrupted. Rejects with a DirectoryError. */
export async function finishDeletion(path: string): Promise<void> {
  try {
    await rm(join(path, DELETING), { recursive: true, force: true });
  } catch (error) {
    throw DirectoryError.of(path, "delete the rows of the removed member", error);
  }
}
