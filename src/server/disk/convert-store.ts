/**
 * Copies the rows of a locked data directory into a new store, which replaces the old one.
 *
 *     step                                     the next start after a crash
 *     copy to DIR/rows.converting, verify      uses the old store, and deletes the copy
 *     DIR/log ──▶ DIR/log.quarantine-1         fails (`conversion-directory.ts`)
 *     DIR/rows.converting ──▶ DIR/rocksdb      finds another store than the identity names
 *     write the store mark to the identity     uses the new store
 *     delete DIR/log.quarantine-1
 *
 * A node that finds another store treats it as restored: it takes a new actor, and refills from its
 * replicas. A conversion that has skipped anything therefore leaves out the last two steps.
 */
import { renameSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { formatCount } from "../../core/base/format-count.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import {
  type BuiltInEngineKind,
  DAMAGED,
  type Engine,
  type EngineStats,
} from "../../core/storage/engine.ts";
import { isIndexed } from "../../core/storage/row-index.ts";
import { isBehind, type StoreMark } from "../../core/storage/store-mark.ts";
import { CONVERSION_DIRECTORY, discardConversion } from "./directory/conversion-directory.ts";
import { awaitDiskWrite, type DataDirectory } from "./directory/data-directory.ts";
import { DirectoryError } from "./directory/directory-error.ts";
import { measureDiskSpace } from "./disk-space.ts";
import { syncDirectory } from "./directory/ensure-directory.ts";
import { type OfflineStore, withStore } from "./offline-store.ts";
import { nextQuarantinePath, quarantineData } from "./directory/quarantine.ts";
import { GAP, salvageRows } from "./salvage-rows.ts";
import { ENGINE_KINDS, STORAGE_DEFAULTS } from "./resolved-storage.ts";
import { storedEngines } from "./stored-engines.ts";

export interface ConvertOptions {
  readonly engine: BuiltInEngineKind;
  readonly skipDamaged: boolean;
  /** Receives the bytes since the last call, and the total of the stage. */
  readonly onProgress: (stage: "copied" | "verified", bytes: number, totalBytes: number) => void;
}

/** `keys` and `bytes` count the copied rows, including hints and the node's own state. */
export interface Conversion extends EngineStats {
  readonly directory: string;
  readonly from: BuiltInEngineKind;
  /** Describes each kind of damage that was skipped. */
  readonly skipped: readonly string[];
  /** The path of the old store, which is kept only if something was skipped. */
  readonly quarantined: string | null;
}

/** The old store is damaged, and `skipDamaged` is not set. */
export class DamagedStoreError extends DirectoryError {}

interface PartitionSummary extends EngineStats {
  readonly root: object | undefined;
}

interface Copy {
  readonly partitions: ReadonlyMap<number, PartitionSummary>;
  readonly totals: EngineStats;
  readonly skipped: readonly string[];
  readonly sourceMark: StoreMark;
}

/** The engines store a partition number in 16 bits. */
const PARTITIONS_END = 2 ** 16;
/** An estimate of a store's size, with its indexes, its reserve and the space for compaction. */
const SPACE = { perByte: 1.5, perKey: 100, fixedBytes: 2 * STORAGE_DEFAULTS.reserveBytes };

/** Rejects with a DirectoryError or a MissingPackageError. */
export async function convertStore(
  directory: DataDirectory,
  options: ConvertOptions,
): Promise<Conversion> {
  const { path } = directory;
  const copyPath = join(path, CONVERSION_DIRECTORY);
  try {
    await discardConversion(path);
    const from = sourceEngineOf(directory);
    const { copy, mark } = await writeCopy(directory, from, options).catch(async (error) => {
      await rm(copyPath, { recursive: true, force: true });
      throw error;
    });
    const { skipped, totals, sourceMark } = copy;
    const isComplete = skipped.length === 0;
    // After a crash in its first boot, a node has the mark of an empty store, which matches any.
    const { stored } = directory.identityFile;
    if (!isComplete && stored.kind === "found" && (stored.identity.rows?.writes ?? 0) === 0) {
      await updateIdentity(directory, { rows: { ...sourceMark, writes: 1 }, isClean: false });
    }
    const quarantined = nextQuarantinePath(path, from);
    quarantineData(path, from, quarantined);
    renameSync(copyPath, join(path, options.engine));
    syncDirectory(path);
    if (isComplete) {
      await updateIdentity(directory, { rows: mark });
      await rm(quarantined, { recursive: true });
    }
    const kept = isComplete ? null : quarantined;
    return { directory: path, from, ...totals, skipped, quarantined: kept };
  } catch (error) {
    throw DirectoryError.of(path, "convert it", error);
  }
}

function sourceEngineOf({ path, identityFile }: DataDirectory): BuiltInEngineKind {
  if (identityFile.stored.kind === "newer") {
    const remedy = "run gramme convert from that release or a later one";
    throw new DirectoryError(path, "its identity was written by a newer release", remedy);
  }
  const [stored, other] = storedEngines(path);
  if (stored === undefined) {
    throw new DirectoryError(path, "it has no rows", "start the node with the new engine");
  }
  if (other !== undefined) {
    const problem = `it has rows of both ${stored} and ${other}`;
    throw new DirectoryError(path, problem, "move the store that the node does not use elsewhere");
  }
  const engine = ENGINE_KINDS.find((kind) => kind === stored);
  if (engine !== undefined) return engine;
  const problem = `it was written by the engine ${stored}, which is not built in`;
  throw new DirectoryError(path, problem, "use gramme backup and gramme restore instead");
}

async function writeCopy(
  directory: DataDirectory,
  from: BuiltInEngineKind,
  options: ConvertOptions,
): Promise<{ readonly copy: Copy; readonly mark: StoreMark }> {
  const { path, identityFile } = directory;
  const copyPath = join(path, CONVERSION_DIRECTORY);
  const copy = await withStore(join(path, from), from, async (source) => {
    const { findings, mark } = source.opened;
    // A start would do the same. The engine may not report the findings a second time.
    if (findings !== "") await updateIdentity(directory, { isClean: false });
    const known = identityFile.stored.kind === "found" ? identityFile.stored.identity : undefined;
    const problems = [
      findings,
      source.engine.hasLostKeys === true ? "rows with unknown keys were lost" : "",
      isBehind(mark, known?.rows) ? "the rows are older than the node identity" : "",
    ].filter((problem) => problem !== "");
    rejectDamage(path, problems, options);
    checkSpace(path, source.engine.stats());
    const copied = await withStore(copyPath, options.engine, (target) =>
      copyRows(path, source.engine, target, options),
    );
    return { ...copied, skipped: [...problems, ...copied.skipped], sourceMark: mark };
  });
  const mark = await withStore(copyPath, options.engine, async (target) => {
    verifyCopy(path, target, copy, options);
    return target.opened.mark;
  });
  return { copy, mark };
}

async function copyRows(
  path: string,
  source: Engine,
  target: OfflineStore,
  options: ConvertOptions,
): Promise<Omit<Copy, "sourceMark">> {
  const partitions = new Map<number, PartitionSummary>();
  const totals = { keys: 0, bytes: 0 };
  const totalBytes = source.stats().bytes;
  const damage = { rows: 0, ranges: 0, partitions: 0 };
  for (let partition = 0; partition < PARTITIONS_END; partition++) {
    const keyspaces = [...source.keyspaces(partition).values()];
    if (keyspaces.length === 0) continue;
    let [keys, bytes, isIntact] = [0, 0, true];
    for (const entry of salvageRows(source, partition)) {
      if (entry === GAP || entry.row === DAMAGED) {
        isIntact = false;
        damage[entry === GAP ? "ranges" : "rows"]++;
        if (!options.skipDamaged) rejectDamage(path, ["it has unreadable rows"], options);
        continue;
      }
      const size = entry.key.length + entry.row.length;
      keys++;
      bytes += size;
      options.onProgress("copied", size, totalBytes);
      if (target.add({ partition, key: entry.key, row: entry.row }, size)) await target.commit();
    }
    const root = rootOf(target.engine, partition);
    const sourceKeys = keyspaces.reduce((sum, each) => sum + each.keys, 0);
    const isSame = keys === sourceKeys && isDeepStrictEqual(root, rootOf(source, partition));
    if (isIntact && !isSame) damage.partitions++;
    partitions.set(partition, { keys, bytes, root });
    totals.keys += keys;
    totals.bytes += bytes;
  }
  await target.commit();
  const skipped = [
    damage.rows > 0 ? formatCount(damage.rows, "damaged row") : "",
    damage.ranges > 0 ? `an unreadable range in ${formatCount(damage.ranges, "partition")}` : "",
    damage.partitions > 0
      ? `the rows of ${formatCount(damage.partitions, "partition")} do not match their index`
      : "",
  ].filter((problem) => problem !== "");
  rejectDamage(path, skipped, options);
  return { partitions, totals, skipped };
}

/** Reads every row of the reopened copy, which verifies its checksum. */
function verifyCopy(
  path: string,
  store: OfflineStore,
  copy: Copy,
  { onProgress }: ConvertOptions,
): void {
  const { engine, opened } = store;
  const reject = (problem: string): never => {
    const remedy = "the old rows are unchanged; check the disk, and run the command again";
    throw new DirectoryError(path, `the copy is not correct: ${problem}`, remedy);
  };
  if (opened.findings !== "") reject(opened.findings);
  if (!isDeepStrictEqual(engine.stats(), copy.totals)) reject("it has other totals");
  for (const [partition, written] of copy.partitions) {
    const found = { keys: 0, bytes: 0, root: rootOf(engine, partition) };
    for (const entry of salvageRows(engine, partition)) {
      if (entry === GAP || entry.row === DAMAGED) return reject("it has unreadable rows");
      const size = entry.key.length + entry.row.length;
      found.keys++;
      found.bytes += size;
      onProgress("verified", size, copy.totals.bytes);
    }
    if (!isDeepStrictEqual(found, written)) reject(`partition ${partition} differs`);
  }
}

function rootOf(engine: Engine, partition: number): object | undefined {
  return isIndexed(partition) ? { ...engine.tree(partition).root } : undefined;
}

function rejectDamage(path: string, problems: readonly string[], options: ConvertOptions): void {
  if (problems.length === 0 || options.skipDamaged) return;
  throw new DamagedStoreError(
    path,
    `it was not converted, because ${problems.join("; ")}`,
    "start the node, run gramme repair and stop it again, or add --skip-damaged",
  );
}

function checkSpace(path: string, { keys, bytes }: EngineStats): void {
  const needed = bytes * SPACE.perByte + keys * SPACE.perKey + SPACE.fixedBytes;
  const free = measureDiskSpace(path)?.freeBytes ?? Infinity;
  if (free >= needed) return;
  const [neededMib, freeMib] = [Math.ceil(needed / 2 ** 20), Math.floor(free / 2 ** 20)];
  const problem = `the copy needs about ${neededMib} MiB, but only ${freeMib} MiB are free`;
  throw new DirectoryError(path, problem, "free some disk space, or enlarge the volume");
}

/** A node replaces an unreadable identity at its start. */
async function updateIdentity(
  { path, identityFile }: DataDirectory,
  changes: Partial<NodeIdentity>,
): Promise<void> {
  const { stored } = identityFile;
  if (stored.kind !== "found") return;
  const identity = { ...stored.identity, ...changes };
  await awaitDiskWrite(path, "the identity", (done) => identityFile.write(identity, done));
}
