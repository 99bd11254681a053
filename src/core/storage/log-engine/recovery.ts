/**
 * Recovers a log at startup: rebuilds the index and the segment list from the files, and reports
 * any damage.
 *
 * Without a valid saved index, segments are read in order, from their segment indexes where
 * possible. An invalid record is either a torn write, which is truncated before anything is
 * appended, or corruption, which is left in place and never treated as an absent row.
 * `docs/internals/formats/log-engine.md` explains how the two are distinguished. Recovery runs in
 * slices, because an embedded store shares its event loop with the application.
 */
import { bytesEqual } from "../../base/bytes.ts";
import type { Key } from "../../model/keys/key.ts";
import { type AppendResult, type Disk, UNREADABLE } from "../disk.ts";
import { type DiskTask, type SlicedTask, runInSlices } from "./disk-task.ts";
import { type SegmentIndexVisitor, readSegmentIndex } from "./segment-index.ts";
import { DAMAGED_LENGTH, KeyIndex, REMOVED_LENGTH } from "./key-index.ts";
import type { LogEngineOptions } from "./options.ts";
import { type RecordHeader, KIND_REMOVED, KIND_ROW, RECORD_HEADER_BYTES } from "./record.ts";
import type { SegmentManifest, ManifestSegment } from "./manifest.ts";
import { decodeManifest, encodeManifest } from "./manifest.ts";
import { MANIFEST_FILES, ManifestFile } from "./manifest-file.ts";
import { DiskReserve } from "./reserve.ts";
import { loadIndex, SAVED_INDEX_FILE } from "./saved-index.ts";
import type { SegmentHeader } from "./segment.ts";
import {
  decodeSegmentHeader,
  FILE_VERSION,
  Segment,
  SEGMENT_HEADER_BYTES,
  segmentFile,
  segmentNumberOf,
} from "./segment.ts";
import { SegmentReader } from "./segment-reader.ts";
import { Segments } from "./segments.ts";
import { DAMAGED_SUMMARY, type RowSummary } from "../row-index.ts";
import { PREFETCH_KEYS, type WorkCount } from "../sort-keys.ts";

/**
 * The problems that recovery found. All counts are zero for a healthy log after a clean shutdown.
 */
export interface RecoveryFindings {
  /** The bytes of an incomplete write that were truncated. */
  tornBytes: number;
  /** Unreadable rows whose keys are known. */
  damagedRows: number;
  /** Regions in which records with unknown keys were lost. See `Segments.loss`. */
  lostRegions: number;
}

export interface RecoveredSegments {
  readonly store: Uint8Array;
  readonly segments: Segments;
  readonly index: KeyIndex;
  /** The segment to append to. If undefined, the writer starts a new one. */
  readonly active: Segment | undefined;
  readonly sequence: number;
  readonly manifest: ManifestFile;
  readonly reserve: DiskReserve;
  readonly findings: RecoveryFindings;
}

/** An index entry that is applied once the last record of its write has been read. */
interface PendingEntry {
  readonly partition: number;
  readonly key: Key;
  readonly offset: number;
  readonly length: number;
  readonly summary: RowSummary;
}

/** A step of a recovery counts the bytes of the saved index, the segments, or the keys. */
export interface RecoveryProgress extends WorkCount {
  readonly step: "load" | "rebuild" | "sort";
  readonly total: number;
}

/** Returns a function that tells how far the recovery has come. */
export function recoverSegments(
  disk: Disk,
  options: LogEngineOptions,
  recovered: (log: RecoveredSegments | { readonly problem: string }) => void,
): () => RecoveryProgress {
  const recovery = new LogRecovery(disk, options);
  runInSlices(recovery.run(), options.pause, recovered);
  return () => recovery.progress;
}

type Problem = string | undefined;

const WINDOW_BYTES = 64 * 1024;
/** An offset beyond the end of any segment. */
const OFFSET_MAX = 0xffff_ffff;

class LogRecovery {
  progress: RecoveryProgress = { step: "rebuild", done: 0, total: 0 };
  readonly #disk: Disk;
  readonly #files: ReadonlyMap<string, number>;
  readonly #options: LogEngineOptions;
  #segments = new Segments();
  #index: KeyIndex;
  readonly #findings: RecoveryFindings = { tornBytes: 0, damagedRows: 0, lostRegions: 0 };
  readonly #manifest: SegmentManifest | undefined;
  /** The format version of a manifest written by a newer release. */
  readonly #newerVersion: number | undefined;
  readonly #listed: ReadonlyMap<number, ManifestSegment>;
  #store: Uint8Array | undefined;
  #sequence = 0;
  /** Both manifests agree, so the corruption of one would lose nothing. */
  readonly #isPaired: boolean;
  /** A segment with records is missing from the manifest. */
  #isUnlisted = false;

  constructor(disk: Disk, options: LogEngineOptions) {
    this.#disk = disk;
    this.#options = options;
    this.#files = new Map(disk.list().map(({ name, bytes }) => [name, bytes]));
    this.#index = new KeyIndex(options.hashSecret, this.#segments, options.deadEntriesMin);
    const { manifest, newerVersion, isPaired } = readManifests(disk, this.#files);
    this.#manifest = manifest;
    this.#newerVersion = newerVersion;
    this.#isPaired = isPaired;
    this.#listed = new Map(this.#manifest?.segments.map((listed) => [listed.number, listed]));
    this.#store = this.#manifest?.store;
    if (this.#manifest?.loss !== undefined) this.#segments.recordLoss(this.#manifest.loss);
  }

  *run(): SlicedTask<RecoveredSegments | { readonly problem: string }> {
    if (this.#newerVersion !== undefined) {
      return { problem: newerFormatProblem("the manifest", this.#newerVersion) };
    }
    const numbers = this.#segmentNumbers();
    if (!(yield* this.#loadSavedIndex(numbers))) {
      const problem = yield* this.#rebuild(numbers);
      if (problem !== undefined) return { problem };
    }
    this.#sealAfterLoss(numbers.at(-1) ?? 0);
    yield* this.#index.summarizeLoss();
    const store = this.#store ?? this.#options.newStoreId;
    const manifest = new ManifestFile(
      this.#disk,
      store,
      this.#manifest?.generation ?? 0,
      this.#segments,
    );
    const index = this.#index;
    const reserve = new DiskReserve(this.#disk, this.#options, () => index.recordBytes);
    const problem = yield* this.#finalize(manifest, reserve);
    if (problem !== undefined) return { problem };
    const { last } = this.#segments;
    return {
      store,
      segments: this.#segments,
      index,
      manifest,
      active: last?.isSealed === false ? last : undefined,
      sequence: this.#sequence,
      reserve,
      findings: this.#findings,
    };
  }

  /**
   * Returns the segments in the manifest and any newer segment files, or all segment files if there
   * is no manifest.
   */
  #segmentNumbers(): readonly number[] {
    const numbers = new Set(this.#listed.keys());
    const lastListed = Math.max(0, ...numbers);
    const found = [...this.#files.keys()]
      .filter((file) => file.endsWith(".log"))
      .map((file) => segmentNumberOf(file) ?? 0);
    for (const number of found) if (number > lastListed) numbers.add(number);
    return [...numbers].sort((left, right) => left - right);
  }

  /** Returns false if the index must be rebuilt. A saved index covers only listed segments. */
  *#loadSavedIndex(numbers: readonly number[]): SlicedTask<boolean> {
    if (this.#manifest?.segments.length !== numbers.length) return false;
    const files = this.#files;
    this.progress = { step: "load", done: 0, total: files.get(SAVED_INDEX_FILE) ?? 0 };
    const saved = yield* loadIndex(this.#disk, this.#options, this.#manifest, files, this.progress);
    if (saved === undefined) return false;
    [this.#segments, this.#index, this.#sequence] = [saved.segments, saved.index, saved.sequence];
    return true;
  }

  *#rebuild(numbers: readonly number[]): SlicedTask<Problem> {
    const { keys } = this.#index;
    keys.keyspaces.deferOrder();
    for (const [done, number] of numbers.entries()) {
      this.progress = { step: "rebuild", done, total: numbers.length };
      const problem = yield* this.#load(number, number === numbers.at(-1));
      if (problem !== undefined) return problem;
    }
    this.progress = { step: "sort", done: 0, total: keys.count };
    yield* keys.keyspaces.sort(this.progress);
    return undefined;
  }

  /**
   * The first manifest is saved right after the first segment is created. If there is a later
   * segment and no manifest, the manifest was lost, and any segment may be missing.
   *
   * A segment at or before a loss is sealed, so appends go to a new one. Its sequence numbers skip
   * as many records as the last segment could hold, because records that are unreadable now may be
   * readable at the next startup, and two records must never share a number.
   */
  #sealAfterLoss(lastNumber: number): void {
    const { last } = this.#segments;
    if (last === undefined) return;
    if (this.#manifest === undefined && lastNumber > 1) this.#recordLoss(last.number, OFFSET_MAX);
    if (!this.#segments.isBeforeLoss(last.number, 0)) return;
    last.isSealed = true;
    const bytes = Math.max(last.end, this.#listed.get(last.number)?.bytes ?? 0);
    this.#sequence += Math.ceil(bytes / (RECORD_HEADER_BYTES + 1));
  }

  *#load(number: number, isLast: boolean): SlicedTask<Problem> {
    const listed = this.#listed.get(number);
    const file = segmentFile(number);
    const fileBytes = this.#files.get(file) ?? 0;
    const header = this.#headerOf(file);
    if (header !== undefined && "version" in header) {
      return newerFormatProblem(file, header.version);
    }
    if (header !== undefined && !this.#belongsToStore(header)) {
      return `${file} belongs to another store: move it out of this directory`;
    }
    // A segment is listed in the manifest before its first record is written, so this one is an
    // orphan: a leftover file that is not part of the log.
    if (listed === undefined && fileBytes <= SEGMENT_HEADER_BYTES) return undefined;
    const next = this.#sequence + 1;
    const segment = new Segment(number, listed?.first ?? Math.max(next, header?.first ?? 0));
    const isReadable = header?.number === number && header.first === segment.firstSequence;
    if (listed === undefined) {
      this.#isUnlisted = true;
      // Without a manifest, a gap in the sequence numbers may be the result of compaction.
      if (this.#manifest !== undefined && segment.firstSequence > next) this.#recordLoss(number, 1);
    }
    segment.isCreated = true;
    segment.isSealed = listed?.isSealed === true || !isLast;
    segment.end =
      listed?.isSealed === true ? listed.bytes : Math.max(fileBytes, SEGMENT_HEADER_BYTES);
    this.#segments.add(segment);
    if (segment.isSealed && (yield* this.#loadSegmentIndex(segment, isReadable))) return undefined;
    if (isReadable) return yield* this.#scan(segment, listed?.bytes ?? 0);
    segment.isSealed = true;
    this.#recordLoss(number, OFFSET_MAX);
    return undefined;
  }

  #headerOf(file: string): ReturnType<typeof decodeSegmentHeader> {
    const bytes = this.#disk.read(file, 0, SEGMENT_HEADER_BYTES);
    return bytes === UNREADABLE ? undefined : decodeSegmentHeader(bytes);
  }

  #belongsToStore({ store }: SegmentHeader): boolean {
    // Without a manifest, the first readable segment header determines the store ID.
    this.#store ??= store;
    return bytesEqual(store, this.#store);
  }

  *#loadSegmentIndex(segment: Segment, isReadable: boolean): SlicedTask<boolean> {
    const entries: PendingEntry[] = [];
    const visit: SegmentIndexVisitor = (partition, key, offset, listed, stored) => {
      // A removal has no row to read, so it is valid even if the segment is unreadable.
      const length = isReadable || listed === REMOVED_LENGTH ? listed : DAMAGED_LENGTH;
      const summary = isReadable ? stored : DAMAGED_SUMMARY;
      entries.push({ partition, key, offset, length, summary });
      if (entries.length === PREFETCH_KEYS) this.#applyEntries(segment, entries.splice(0));
      if (length === DAMAGED_LENGTH) this.#findings.damagedRows++;
    };
    const fileBytes = this.#files.get(segment.indexFile) ?? 0;
    const lastSequence = yield* readSegmentIndex(this.#disk, segment, fileBytes, visit);
    this.#applyEntries(segment, entries);
    if (lastSequence === undefined) return false;
    segment.isIndexed = true;
    this.#sequence = Math.max(this.#sequence, lastSequence);
    return true;
  }

  /**
   * Reads every record of a segment. For the active segment, the first `durable` bytes are known to
   * have been durable.
   */
  *#scan(segment: Segment, durable: number): SlicedTask<Problem> {
    const reader = new SegmentReader(this.#disk, segment, segment.end);
    const { header } = reader;
    /** The records of a write whose last record has not been read yet. */
    let open: PendingEntry[] = [];
    let certain = -1;
    let found = reader.next();
    while (found !== "end") {
      const isBad = found === "bad" || header.sequence <= this.#sequence;
      const isIntact = !isBad && reader.isIntact;
      if (!segment.isSealed && !isIntact) {
        // One look-ahead from the first invalid record is enough: it covers all later records, and
        // a record's durable offset never exceeds its own offset.
        const start = open[0]?.offset ?? reader.offset;
        if (certain < 0) {
          certain = Math.max(durable, yield* this.#durableOffsetAfter(segment, start));
        }
        if (reader.offset >= certain) return yield* this.#truncate(segment, start);
      }
      if (isBad) {
        // These records were durable, so a later torn write must not truncate them.
        this.#applyEntries(segment, open);
        open = [];
        found = (yield* reader.resync()) ? "record" : "end";
        this.#recordLoss(segment.number, found === "record" ? reader.offset : OFFSET_MAX);
        continue;
      }
      this.#sequence = header.sequence;
      const length = lengthOf(header, isIntact);
      if (length === DAMAGED_LENGTH) this.#findings.damagedRows++;
      const { partition } = header;
      const isRow = length > REMOVED_LENGTH;
      const summary = isRow ? this.#index.summaryOf(partition, reader.row()) : DAMAGED_SUMMARY;
      open.push({ partition, key: reader.key(), offset: reader.offset, length, summary });
      if (!header.hasMore) {
        this.#applyEntries(segment, open);
        open = [];
      }
      yield header.length;
      found = reader.next();
    }
    if (open.length > 0 && !segment.isSealed) {
      return yield* this.#truncate(segment, open[0]!.offset);
    }
    this.#applyEntries(segment, open);
    if (durable > segment.end) this.#recordLoss(segment.number, OFFSET_MAX);
    return undefined;
  }

  #applyEntries(segment: Segment, entries: readonly PendingEntry[]): void {
    this.#index.keys.visitPrefetched(entries, (entry) => this.#applyEntry(segment, entry));
  }

  #applyEntry(
    { number }: Segment,
    { partition, key, offset, length, summary }: PendingEntry,
  ): void {
    if (length === REMOVED_LENGTH) this.#index.remove(partition, key, number, offset);
    else this.#index.set(partition, key, number, offset, length, summary);
  }

  /**
   * Returns the highest durable offset stored in the records from `offset` on. After a read error,
   * the whole segment counts as durable, because a read error does not indicate a torn write and
   * may hide such records.
   */
  *#durableOffsetAfter(segment: Segment, offset: number): SlicedTask<number> {
    const reader = new SegmentReader(this.#disk, segment, segment.end, offset);
    let durable = 0;
    let found = reader.next();
    while (found !== "end") {
      if (found === "bad" && !(yield* reader.resync())) break;
      durable = Math.max(durable, reader.header.durable);
      yield reader.header.length;
      found = reader.next();
    }
    return reader.unreadableEnd > offset ? OFFSET_MAX : durable;
  }

  *#truncate(segment: Segment, from: number): SlicedTask<Problem> {
    this.#findings.tornBytes += (yield* this.#writtenEnd(segment, from)) - from;
    segment.end = from;
    const cut = yield (done) => this.#disk.remove(segment.file, from, done);
    return problemOf(cut);
  }

  /** Returns the end of the written bytes, ignoring trailing zeros left by preallocation. */
  *#writtenEnd({ file, end }: Segment, from: number): SlicedTask<number> {
    for (let stop = end; stop > from; stop -= WINDOW_BYTES) {
      const start = Math.max(from, stop - WINDOW_BYTES);
      const bytes = this.#disk.read(file, start, stop - start);
      if (bytes === UNREADABLE) return stop;
      const last = bytes.findLastIndex((byte) => byte !== 0);
      if (last >= 0) return start + last + 1;
      yield bytes.length;
    }
    return from;
  }

  /**
   * Deletes orphan files, syncs the last segment, allocates the reserve and records any loss in the
   * manifest.
   */
  *#finalize(manifest: ManifestFile, reserve: DiskReserve): DiskTask<Problem> {
    const removed = yield* this.#removeOrphanFiles();
    if (removed !== undefined) return removed;
    const { last, loss } = this.#segments;
    if (last !== undefined && this.#listed.get(last.number)?.isSealed !== true) {
      // The writes of a killed process may still be only in the page cache.
      const problem = problemOf(yield (done) => this.#disk.sync(last.file, done));
      if (problem !== undefined) return problem;
      last.durable = last.end;
    }
    const filled = problemOf(yield* reserve.fill());
    if (filled !== undefined) return filled;
    const known = this.#manifest?.loss;
    const isKnown = loss?.segment === known?.segment && loss?.offset === known?.offset;
    return isKnown && !this.#isUnlisted && this.#isPaired
      ? undefined
      : problemOf(yield (done) => manifest.save(done));
  }

  /**
   * Syncs the manifests first. A killed process may have left the newest one only in the page
   * cache, and after a power failure the older one would list the deleted files. The sync is needed
   * even without orphans, because the next save overwrites the older manifest, which may be the
   * only durable one.
   */
  *#removeOrphanFiles(): DiskTask<Problem> {
    const files = [...this.#files.keys()].filter((file) => {
      // The next write makes the saved index stale.
      if (file === SAVED_INDEX_FILE) return true;
      const number = segmentNumberOf(file);
      return number !== undefined && !this.#segments.has(number);
    });
    const manifests = MANIFEST_FILES.filter((file) => this.#files.has(file));
    for (const manifest of manifests) {
      const problem = problemOf(yield (done) => this.#disk.sync(manifest, done));
      if (problem !== undefined) return problem;
    }
    for (const file of files) {
      const problem = problemOf(yield (done) => this.#disk.remove(file, 0, done));
      if (problem !== undefined) return problem;
    }
    return undefined;
  }

  #recordLoss(segment: number, offset: number): void {
    this.#findings.lostRegions++;
    this.#segments.recordLoss({ segment, offset });
    // A lost record may have rewritten any of the keys removed so far.
    this.#index.clearKnownRemovals();
  }
}

/** Returns the length to store in the index, or the marker for a removal or a damaged row. */
function lengthOf({ kind, length }: RecordHeader, isIntact: boolean): number {
  if (kind === KIND_REMOVED) return REMOVED_LENGTH;
  return kind === KIND_ROW && isIntact ? length : DAMAGED_LENGTH;
}

/**
 * A full disk does not fail recovery: the next recovery detects again anything that was not saved.
 */
function problemOf(result: AppendResult): Problem {
  return result === "done" || result === "full" ? undefined : result.problem;
}

interface FoundManifests {
  /** The valid manifest with the highest generation. */
  readonly manifest: SegmentManifest | undefined;
  /** The version of a manifest in an unsupported format. */
  readonly newerVersion: number | undefined;
  /** The other manifest has the same contents, or there is no valid manifest. */
  readonly isPaired: boolean;
}

function readManifests(disk: Disk, files: ReadonlyMap<string, number>): FoundManifests {
  const found: SegmentManifest[] = [];
  for (const file of MANIFEST_FILES) {
    const bytes = disk.read(file, 0, files.get(file) ?? 0);
    const manifest = bytes === UNREADABLE ? undefined : decodeManifest(bytes);
    if (manifest === undefined) continue;
    if ("version" in manifest) {
      return { manifest: undefined, newerVersion: manifest.version, isPaired: false };
    }
    found.push(manifest);
  }
  const [newest, other] = found.sort((left, right) => right.generation - left.generation);
  const isPaired = newest === undefined || (other !== undefined && isPair(newest, other));
  return { manifest: newest, newerVersion: undefined, isPaired };
}

/** Returns whether both manifests come from one save. A crash during a save leaves one outdated. */
function isPair(newest: SegmentManifest, other: SegmentManifest): boolean {
  const before = { ...newest, generation: other.generation };
  const isNext = newest.generation === other.generation + 1;
  return isNext && bytesEqual(encodeManifest(before), encodeManifest(other));
}

function newerFormatProblem(subject: string, version: number): string {
  const found = `${subject} has format ${version}`;
  return `${found}, and this release reads ${FILE_VERSION}: upgrade to a newer release`;
}
