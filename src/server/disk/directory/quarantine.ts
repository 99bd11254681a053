/**
 * Quarantines restored rows that the restore check found too old to merge with those of other
 * replicas. They are moved aside, and the node never accesses them again.
 *
 *     DIR/log ──▶ DIR/log.quarantine-1          one atomic rename
 *
 * If the boot is interrupted right after the rename, the next one finds no rows, as after a disk
 * loss. To use the rows after all, rename the directory back and start with
 * `--trust-restored-data`.
 *
 * The rows of a removed member are quarantined too when its node joins again, unless it has
 * proof that other members have them (`handover-marker.ts`).
 */
import * as fs from "node:fs";
import { join } from "node:path";
import type { EngineKind } from "../../../core/storage/engine.ts";
import { DirectoryError } from "./directory-error.ts";
import { syncDirectory } from "./ensure-directory.ts";
import { isEngineKind } from "../resolved-storage.ts";

const QUARANTINE_NAME = /^(.+)\.quarantine-([0-9]+)$/;

/** Returns the paths of all quarantined stores in a data directory, oldest first. */
export function listQuarantined(path: string): readonly string[] {
  return quarantinedNames(path).map((name) => join(path, name));
}

/** Returns the path for the next quarantined store. */
export function nextQuarantinePath(path: string, engine: EngineKind): string {
  const last = quarantinedNames(path).at(-1);
  const number = last === undefined ? 1 : numberOf(last) + 1;
  return join(path, `${engine}.quarantine-${number}`);
}

/** The engine's files must be closed. Throws a DirectoryError. */
export function quarantineData(path: string, engine: EngineKind, quarantinePath: string): void {
  try {
    fs.renameSync(join(path, engine), quarantinePath);
    syncDirectory(path);
  } catch (error) {
    throw DirectoryError.of(path, `move its rows to ${quarantinePath}`, error);
  }
}

function quarantinedNames(path: string): readonly string[] {
  const names = fs
    .readdirSync(path)
    .filter((name) => isEngineKind(QUARANTINE_NAME.exec(name)?.[1] ?? ""));
  return names.toSorted((one, other) => numberOf(one) - numberOf(other));
}

function numberOf(name: string): number {
  return Number(QUARANTINE_NAME.exec(name)![2]);
}
