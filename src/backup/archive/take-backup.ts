/**
 * Takes consistent backups, once or continuously. See docs/internals/formats/backup.md.
 *
 * A scan sees each row at another moment. The journal of the same period has every write that the
 * scan may have seen in part, so merging both gives the state at the end of the scan.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { mapConcurrent } from "../../client/request/map-concurrent.ts";
import { EveryReplica } from "./every-replica.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import { BackupError } from "../storage/backup-error.ts";
import { type Archive, DamagedObjectError } from "./archive.ts";
import { BaseScan, type BaseScanOptions } from "./base-scan.ts";
import {
  type ArchivedObject,
  compareIds,
  type FinishedBase,
  lastSegmentOf,
  listObjects,
  manifestName,
  momentOf,
  readBases,
  readHeader,
  readManifest,
} from "./chains.ts";
import { JournalGapError, JournalRecorder, type RecorderOptions } from "./journal-recorder.ts";
import type { Manifest } from "./manifest.ts";

export interface BackupOptions extends BaseScanOptions, Pick<RecorderOptions, "onWait"> {
  /** The time limit for one request, and for a journal that waits for unreachable members. */
  readonly timeoutMs: number;
  /** Called before the backup starts over with a new chain. */
  readonly onGap?: () => void;
  /** Called for an unreadable object that the backup can do without. */
  readonly onDamage?: (error: DamagedObjectError) => void;
}

export interface FollowOptions extends Omit<BackupOptions, "owners" | "needs"> {
  readonly baseIntervalMs: number;
  readonly retentionMs: number;
  /** Ends the backup, after a last segment. */
  readonly signal: AbortSignal;
  /** Called after each base backup, and at the start if the chain already has one. */
  readonly onBase?: (manifest: Manifest, isNew: boolean) => void;
  /** Called when a base backup has failed and will be tried again. */
  readonly onRetry?: (error: BackupError) => void;
  readonly onPrune?: (objects: number) => void;
}

interface Pruned {
  readonly bases: readonly FinishedBase[];
  /** The manifests that were found, including unreadable ones. */
  readonly finished: readonly ArchivedObject[];
  readonly deleted: number;
}

const GAPS_MAX = 3;
const RETRY_DELAY_MS = 10_000;
const CONCURRENT_DELETES = 16;

/** Starts or resumes the only backup of an archive. */
export async function takeBackup(
  backend: RowBackend,
  archive: Archive,
  options: BackupOptions,
): Promise<Manifest> {
  if ((await listObjects(archive)).some(({ kind }) => kind === "manifest")) {
    const problem = `${archive.store.location} already contains a backup`;
    throw new BackupError("storage", problem, "choose a new or empty location, or add --follow");
  }
  return withRecorder(backend, archive, { ...options, gapsMax: GAPS_MAX }, async (recorder) => {
    const scope = { backend, archive, recorder, signal: recorder.signal };
    const manifest = await takeBase(scope, options, options.timeoutMs);
    await prune(archive, { ...options, retentionMs: 0 });
    return manifest;
  });
}

/** Archives the journal and takes base backups until the signal is aborted. */
export async function followBackup(
  backend: RowBackend,
  archive: Archive,
  options: FollowOptions,
): Promise<void> {
  await withRecorder(backend, archive, { ...options, gapsMax: Infinity }, async (recorder) => {
    const signal = AbortSignal.any([recorder.signal, options.signal]);
    try {
      recorder.register();
      await takeBases({ backend, archive, recorder, signal }, options);
    } catch (error) {
      recorder.signal.throwIfAborted();
      if (!options.signal.aborted) throw error;
      await recorder.archiveUntil(await recorder.now(), 0);
    }
  });
}

interface BackupScope {
  readonly backend: RowBackend;
  readonly archive: Archive;
  readonly recorder: JournalRecorder;
  readonly signal: AbortSignal;
}

/** Continues the newest chain. After a gap, it calls `use` again with a new chain. */
async function withRecorder<T>(
  backend: RowBackend,
  archive: Archive,
  {
    gapsMax,
    onGap,
    onWait,
    onDamage,
  }: Pick<BackupOptions, "onGap" | "onWait" | "onDamage"> & { gapsMax: number },
  use: (recorder: JournalRecorder) => Promise<T>,
): Promise<T> {
  const objects = await listObjects(archive);
  let chain = objects.at(-1)?.chain ?? 0;
  let segment = lastSegmentOf(objects, chain);
  try {
    if (segment > 0) await readHeader(archive, chain, segment);
  } catch (error) {
    if (!(error instanceof DamagedObjectError)) throw error;
    onDamage?.(error);
    segment = 0;
  }
  if (segment === 0) chain++;
  for (let gaps = 0; ; gaps++, chain++, segment = 0) {
    await using recorder = await JournalRecorder.start(backend, archive, {
      chain,
      segment,
      onWait,
    });
    try {
      return await use(recorder);
    } catch (error) {
      if (!(error instanceof JournalGapError) || gaps >= gapsMax) throw error;
      onGap?.();
    }
  }
}

/** Takes a base at each interval, and earlier if that completes a Dynamo bucket. */
async function takeBases(scope: BackupScope, options: FollowOptions): Promise<never> {
  const { archive, recorder, signal } = scope;
  for (let isNew = false, pauseMs = RETRY_DELAY_MS; ; isNew = true) {
    const { bases, finished, deleted } = await prune(archive, options);
    const base = bases.findLast(({ chain }) => chain === recorder.chain);
    recorder.isReporting = base?.end !== undefined;
    // This segment shows whether the chain has a gap, and gives the next base a new name.
    if (finished.some(({ chain }) => chain === recorder.chain)) await recorder.archiveUntil(0);
    const manifest = base?.end && (await readManifest(archive, base));
    if (manifest !== undefined) options.onBase?.(manifest, isNew);
    if (deleted > 0) options.onPrune?.(deleted);
    const dueMs = base?.end === undefined ? 0 : momentOf(base.end) + options.baseIntervalMs;
    const dueAt = performance.now() + Math.min(dueMs - Date.now(), options.baseIntervalMs);
    const leftMs = (): number => Math.max(0, dueAt - performance.now());
    do await sleep(Math.min(leftMs(), pauseMs), null, { signal });
    while (leftMs() > 0 && !recorder.canComplete(manifest!));
    // An early base can be incomplete again, as during a refill, so such bases get ever rarer.
    pauseMs = leftMs() > 0 ? 2 * pauseMs : RETRY_DELAY_MS;
    while (!(await tryBase(scope, options))) await sleep(RETRY_DELAY_MS, null, { signal });
  }
}

async function tryBase(scope: BackupScope, options: FollowOptions): Promise<boolean> {
  try {
    await takeBase(scope, { ...options, owners: "all", needs: "quorum" }, Infinity);
    return true;
  } catch (error) {
    scope.signal.throwIfAborted();
    if (!(error instanceof BackupError) || error.problem !== "unavailable") throw error;
    options.onRetry?.(error);
    return false;
  }
}

/** Resumes the chain's unfinished base, if it has one. */
async function takeBase(
  { backend, archive, recorder, signal }: BackupScope,
  options: BackupOptions,
  waitMsMax: number,
): Promise<Manifest> {
  const { chain } = recorder;
  const objects = (await listObjects(archive)).filter((each) => each.chain === chain);
  const finished = objects.findLast(({ kind }) => kind === "manifest")?.segment ?? 0;
  const packs = objects.filter(({ kind, segment }) => kind === "pack" && segment > finished);
  // After a crash, the next process continues from the durable segment, so the base starts there.
  const base = { chain, segment: packs[0]?.segment ?? recorder.segment };
  // The scan reads the writes that the earlier holes have hidden.
  if (packs.length === 0) recorder.holes = [];
  const calls = new EveryReplica(backend, options.timeoutMs);
  const scope = { base, signal, copysets: () => recorder.copysets };
  const scanned = await new BaseScan(calls, archive, scope, options).run(packs.length);
  const reached = await untilAborted(
    recorder.archiveAfterScan(packs.length > 0, waitMsMax),
    signal,
  );
  // A write that is older than the journal may be only on the replicas that were not read.
  const hasQuorums = scanned.partitions.every(({ hasQuorum }) => hasQuorum);
  const end = hasQuorums && reached && { end: reached };
  const unreadNodes = Math.max(...scanned.partitions.map((each) => each.unreadNodes));
  const incompleteBuckets = end ? recorder.incompleteBuckets(unreadNodes) : [];
  const manifest = { ...scanned, lastSegment: recorder.segment, ...end, incompleteBuckets };
  await archive.write(manifestName(base), { header: manifest, rows: [] });
  return manifest;
}

function untilAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void work.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/**
 * Keeps the newest consistent base that is older than the retention, and everything after it. It
 * also deletes earlier chains that never got a base. Returns the bases that were found.
 */
async function prune(
  archive: Archive,
  { retentionMs, onDamage }: Pick<FollowOptions, "retentionMs" | "onDamage">,
): Promise<Pruned> {
  const objects = await listObjects(archive);
  const bases = await readBases(archive, objects, (error) => onDamage?.(error));
  const limitMs = Date.now() - retentionMs;
  const oldest = bases.findLast(({ end }) => end && momentOf(end) <= limitMs);
  const finished = objects.filter(({ kind }) => kind === "manifest");
  const usedChains = new Set([...finished, ...objects.slice(-1)].map(({ chain }) => chain));
  const obsolete = objects.filter((each) => {
    return !usedChains.has(each.chain) || (oldest !== undefined && compareIds(each, oldest) < 0);
  });
  // Manifests go first, so that an interruption leaves no base that lacks objects.
  const manifests = obsolete.filter(({ kind }) => kind === "manifest");
  const remove = ({ name }: ArchivedObject): Promise<void> => archive.store.delete(name);
  await mapConcurrent(manifests, remove, CONCURRENT_DELETES);
  await mapConcurrent(
    obsolete.filter(({ kind }) => kind !== "manifest"),
    remove,
    CONCURRENT_DELETES,
  );
  return { bases, finished, deleted: obsolete.length };
}
