/**
 * The names of an archive's objects, and the moments that they can restore.
 *
 *     chain 1   segments  1  2  3  4  5  6  7  8      a gap      chain 2   1  2  3
 *               bases     └─────┘     └──┘                                 └──┘
 *               periods         ├──────────────┤                              ├──┤
 *
 * A chain is a part of the journal without gaps, and the base backups that were taken during it. A
 * base is named after the first segment that it needs.
 */
import * as v from "valibot";
import type { MissingEntries, WeakQuorum } from "../../core/feed/incomplete-buckets.ts";
import type { CatalogueEntry } from "../../core/model/buckets/catalogue.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { BackupError } from "../storage/backup-error.ts";
import { type Archive, DamagedObjectError } from "./archive.ts";
import {
  BUCKETS,
  COUNT,
  JOURNAL_TIME,
  type JournalTime,
  type Manifest,
  MANIFEST,
  PRINTABLE,
  sumOf,
} from "./manifest.ts";

export interface BaseId {
  readonly chain: number;
  readonly segment: number;
}

export interface ArchivedObject extends BaseId {
  readonly name: string;
  readonly kind: "segment" | "pack" | "manifest";
}

/** It has only numbers from the manifest, because a location can have any number of large ones. */
export interface FinishedBase extends BaseId, Pick<Manifest, "packs" | "lastSegment"> {
  readonly end: JournalTime | undefined;
  readonly keys: number;
  /** The last segment of the base's chain. */
  readonly chainEnd: number;
  /** The number of objects that the whole archive has. */
  readonly objectCount: number;
}

/** The segments up to this one have all entries up to `time`, except for late ones. */
export interface JournalSegmentHeader extends JournalTime {
  readonly cursor: string;
  readonly buckets: readonly CatalogueEntry[];
  /** It is empty in the backup of one bucket, which waits for all nodes that the bucket needs. */
  readonly weakQuorums: readonly WeakQuorum[];
  /** The holes that were found since the previous segment. */
  readonly holes: readonly MissingEntries[];
  /** The entries up to `time` that later segments may have, because their members were skipped. */
  readonly unread: readonly MissingEntries[];
  /** The latest corrected time of a commit so far, if any. No later commit gets an earlier one. */
  readonly correctedTime?: number | undefined;
}

/** Both ends are inclusive, in milliseconds since 1970. */
export interface RecoverablePeriod {
  readonly fromMs: number;
  readonly toMs: number;
}

/** What a restore reads: the base, and the entries up to `time` of the segments up to the last. */
export interface RestorePoint {
  readonly base: FinishedBase;
  readonly lastSegment: number;
  readonly time: number;
  /** Undefined if the base is not consistent. */
  readonly momentMs: number | undefined;
}

/** How long members keep their journal for a backup that has stopped reading it. */
export const LEASE_MS = 600_000;
const CURSOR_LENGTH_MAX: number = 256 * 1024;
const MEMBER = v.pipe(
  PRINTABLE,
  v.transform((id) => id as NodeId),
);
const MISSING_ENTRIES = v.array(v.object({ member: MEMBER, from: COUNT, to: COUNT }));

export const SEGMENT_HEADER: v.GenericSchema<unknown, JournalSegmentHeader> = v.intersect([
  JOURNAL_TIME,
  v.object({
    cursor: v.pipe(v.string(), v.maxLength(CURSOR_LENGTH_MAX)),
    buckets: BUCKETS,
    weakQuorums: v.array(v.tuple([PRINTABLE, COUNT])),
    holes: MISSING_ENTRIES,
    unread: MISSING_ENTRIES,
    correctedTime: v.optional(COUNT),
  }),
]);

const NAME = /^(\d{1,12})-(?:journal-(\d{1,12})|base-(\d{1,12})-(manifest|pack)(?:-\d+)?)$/;
/** With more missing objects than this, a count is wrong, and they are not listed one by one. */
const MISSING_OBJECTS_MAX = 10_000;

export function segmentName(chain: number, segment: number): string {
  return `${pad(chain)}-journal-${pad(segment)}`;
}

export function packName({ chain, segment }: BaseId, pack: number): string {
  return `${pad(chain)}-base-${pad(segment)}-pack-${pad(pack)}`;
}

export function manifestName({ chain, segment }: BaseId): string {
  return `${pad(chain)}-base-${pad(segment)}-manifest`;
}

export function compareIds(left: BaseId, right: BaseId): number {
  return left.chain - right.chain || left.segment - right.segment;
}

/** Returns the objects from the oldest to the newest. */
export async function listObjects({ store }: Archive): Promise<readonly ArchivedObject[]> {
  const objects = (await store.list()).flatMap((name): ArchivedObject[] => {
    const [, chain, segment, base, kind = "segment"] = NAME.exec(name) ?? [];
    if (chain === undefined) return [];
    const id = { chain: Number(chain), segment: Number(segment ?? base) };
    return [{ ...id, name, kind: kind as ArchivedObject["kind"] }];
  });
  return objects.sort(compareIds);
}

/** Returns 0 if the chain has no segment. */
export function lastSegmentOf(objects: readonly ArchivedObject[], chain: number): number {
  return objects.findLast((each) => each.kind === "segment" && each.chain === chain)?.segment ?? 0;
}

/** Returns the finished bases from the oldest to the newest. `onDamage` skips damaged ones. */
export async function readBases(
  archive: Archive,
  objects: readonly ArchivedObject[],
  onDamage?: (error: DamagedObjectError, base: BaseId) => void,
): Promise<readonly FinishedBase[]> {
  const bases: FinishedBase[] = [];
  for (const { name, chain, segment } of objects.filter(({ kind }) => kind === "manifest")) {
    const read = await archive.read(name, MANIFEST).catch((error: unknown) => {
      if (onDamage === undefined || !(error instanceof DamagedObjectError)) throw error;
      onDamage(error, { chain, segment });
    });
    if (read === undefined) continue;
    const { packs, lastSegment, end } = read.header;
    const counts = { packs, keys: sumOf(read.header, "keys"), objectCount: objects.length };
    const chainEnd = Math.max(lastSegment, lastSegmentOf(objects, chain));
    bases.push({ chain, segment, lastSegment, end, chainEnd, ...counts });
  }
  return bases;
}

export async function readManifest(archive: Archive, base: BaseId): Promise<Manifest> {
  return (await archive.read(manifestName(base), MANIFEST)).header;
}

/** Throws if far more objects are needed than the archive has. */
export function assertObjectCount(archive: Archive, base: FinishedBase, needed: number): void {
  if (needed <= base.objectCount + MISSING_OBJECTS_MAX) return;
  const problem = `needs ${needed} objects, but there are only ${base.objectCount}`;
  throw archive.damaged(manifestName(base), problem);
}

/** Returns the names of a base's packs, and of its segments up to the given one. */
export function namesOf(archive: Archive, base: FinishedBase, lastSegment: number): string[] {
  const { chain, segment, packs } = base;
  const length = Math.max(0, lastSegment - segment + 1);
  assertObjectCount(archive, base, packs + length);
  return [
    ...Array.from({ length: packs }, (_, at) => packName(base, at + 1)),
    ...Array.from({ length }, (_, at) => segmentName(chain, segment + at)),
  ];
}

/** Translates a cluster time to the clock of the process that took the backup. */
export function momentOf({ time, aheadUs }: JournalTime): number {
  return Math.floor((time - aheadUs) / 1_000);
}

export function formatMoment(ms: number): string {
  return new Date(ms).toISOString();
}

export function formatPeriod({ fromMs, toMs }: RecoverablePeriod): string {
  return `${formatMoment(fromMs)} to ${formatMoment(toMs)}`;
}

export async function readPeriods(
  archive: Archive,
  bases: readonly FinishedBase[],
): Promise<readonly RecoverablePeriod[]> {
  const periods = new Map<number, RecoverablePeriod>();
  for (const { chain, chainEnd, end } of bases) {
    if (end === undefined || periods.has(chain)) continue;
    const [fromMs, last] = [momentOf(end), await readHeader(archive, chain, chainEnd)];
    periods.set(chain, { fromMs, toMs: Math.max(fromMs, momentOf(last)) });
  }
  return [...periods.values()];
}

/** Without `atMs`, it finds the newest moment. */
export async function findRestorePoint(archive: Archive, atMs?: number): Promise<RestorePoint> {
  const { location } = archive.store;
  let damaged: { readonly error: DamagedObjectError; readonly base: BaseId } | undefined;
  const bases = await readBases(archive, await listObjects(archive), (error, base) => {
    damaged = { error, base };
  });
  const newest = bases.at(-1);
  // An earlier base of the same chain reaches the same moments, but one of another chain does not.
  const lacksNewest = damaged !== undefined && damaged.base.chain > (newest?.chain ?? 0);
  if (lacksNewest && (atMs === undefined || newest === undefined)) throw damaged!.error;
  if (newest === undefined) {
    const problem = `${location}: the backup is unfinished`;
    throw new BackupError("damaged", problem, "wait for gramme backup, or run it again to resume");
  }
  const point = await (atMs === undefined
    ? lastPoint(archive, newest)
    : pointAt(archive, bases, atMs));
  if (point !== undefined) return point;
  const periods = (await readPeriods(archive, bases)).map(formatPeriod);
  const remedy =
    periods.length === 0
      ? "omit --at, because the backup is not consistent"
      : `choose a moment in a recoverable period: ${periods.join(", ")}`;
  throw new BackupError("usage", `${location} cannot restore ${formatMoment(atMs!)}`, remedy);
}

/**
 * Throws if most keys have vanished during the last gap. The cluster has then probably been created
 * again, and its backup has started before the restore.
 */
export async function assertNewestIsWanted(archive: Archive): Promise<void> {
  const bases = await readBases(archive, await listObjects(archive), () => {});
  const at = bases.findIndex(({ chain }) => chain === bases.at(-1)!.chain);
  if (at < 1) return;
  const [before, after] = [bases[at - 1]!.keys, bases.at(-1)!.keys];
  if (2 * after >= before) return;
  const periods = (await readPeriods(archive, bases)).map(formatPeriod).join(", ");
  const counts = `${before} keys before its last gap, and ${after} after it`;
  const problem = `${archive.store.location} has ${counts}, so the cluster may have lost its data`;
  throw new BackupError("usage", problem, `choose a moment with --at: ${periods}`);
}

export async function readHeader(
  archive: Archive,
  chain: number,
  segment: number,
): Promise<JournalSegmentHeader> {
  return (await archive.read(segmentName(chain, segment), SEGMENT_HEADER)).header;
}

async function lastPoint(archive: Archive, base: FinishedBase): Promise<RestorePoint> {
  const { end, lastSegment } = base;
  if (end === undefined) return { base, lastSegment, time: Infinity, momentMs: undefined };
  const last = await readHeader(archive, base.chain, base.chainEnd);
  const momentMs = Math.max(momentOf(end), momentOf(last));
  return { base, lastSegment: base.chainEnd, time: Math.max(end.time, last.time), momentMs };
}

async function pointAt(
  archive: Archive,
  bases: readonly FinishedBase[],
  atMs: number,
): Promise<RestorePoint | undefined> {
  const base = bases.findLast(({ end }) => end && momentOf(end) <= atMs);
  if (base === undefined) return undefined;
  const end = base.end!;
  const first = await findSegment(archive, base, (each) => momentOf(each) >= atMs);
  const header = await readHeader(archive, base.chain, first);
  if (atMs > Math.max(momentOf(end), momentOf(header))) return undefined;
  // Moments are rounded down, so a moment includes its whole millisecond.
  const time = Math.max(end.time, Math.min(header.time, atMs * 1_000 + 999 + header.aheadUs));
  // A member that was unreachable delivers its entries late, but it keeps them only for the lease.
  const complete = await findSegment(archive, base, (each) => {
    const hasAll = each.time >= time && each.unread.every(({ from }) => from >= time);
    return hasAll || momentOf(each) >= atMs + LEASE_MS;
  });
  return { base, lastSegment: Math.max(first, complete), time, momentMs: atMs };
}

/**
 * Returns the first segment after the base that is late enough, or else the last one. A damaged
 * segment counts as late enough, so that it does not prevent the restore of earlier moments.
 */
async function findSegment(
  archive: Archive,
  base: FinishedBase,
  isLateEnough: (header: JournalSegmentHeader) => boolean,
): Promise<number> {
  let [low, high] = [base.lastSegment, base.chainEnd];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const isEnough = await readHeader(archive, base.chain, middle).then(
      isLateEnough,
      (error: unknown) => {
        if (error instanceof DamagedObjectError) return true;
        throw error;
      },
    );
    if (isEnough) high = middle;
    else low = middle + 1;
  }
  return low;
}

function pad(number: number): string {
  return String(number).padStart(8, "0");
}
