/**
 * The scrub reads all sealed segments and their indexes, from oldest to newest, to detect
 * corruption while another replica still has a good copy.
 *
 * Each step reads one slice and runs only when there is no other background job, so the caller
 * controls the pace. A segment that is compacted in the meantime is skipped.
 */
import { type Disk, UNREADABLE } from "../disk.ts";
import { skipCorruptRegion } from "./corrupt-region.ts";
import { readSegmentIndex } from "./segment-index.ts";
import { type KeyIndex, DAMAGED_LENGTH } from "./key-index.ts";
import { isRecordOf, KIND_ROW } from "./record.ts";
import { SegmentReader } from "./segment-reader.ts";
import type { Segment } from "./segment.ts";
import type { Segments } from "./segments.ts";

export interface ScrubResult {
  readonly segments: number;
  readonly bytes: number;
  /** Live rows newly found to be unreadable. A row is counted once while the engine is open. */
  readonly damagedRows: number;
}

export interface ScrubDeps {
  readonly disk: Disk;
  readonly segments: Segments;
  readonly index: KeyIndex;
}

export class Scrub {
  readonly #deps: ScrubDeps;
  readonly #listeners: ((result: ScrubResult) => void)[] = [];
  readonly #pending: readonly Segment[];
  #next = 0;
  #segments = 0;
  #bytes = 0;
  #damagedRows = 0;
  #firstDamaged: number | undefined = undefined;
  #check: Generator<number, void, unknown> | undefined = undefined;

  /** Skips the segments before number `from`. */
  constructor(deps: ScrubDeps, from: number) {
    this.#deps = deps;
    this.#pending = [...deps.segments].filter(({ isSealed, number }) => isSealed && number >= from);
  }

  /** The number of the first segment with a damaged row, or else of the one being checked. */
  get position(): number | undefined {
    return this.#firstDamaged ?? this.#pending[this.#next]?.number;
  }

  /** Adds a callback for the result. Callers that arrive during a scrub share it. */
  addListener(done: (result: ScrubResult) => void): void {
    this.#listeners.push(done);
  }

  /** Checks one slice. Returns false if none was left. */
  step(): boolean {
    const segment = this.#segment();
    if (segment === undefined) return false;
    this.#check ??= this.#checkFiles(segment);
    if (this.#check.next().done === true) {
      this.#check = undefined;
      this.#next++;
    }
    return true;
  }

  /** Passes the result to all listeners. */
  finish(): void {
    const result = {
      segments: this.#segments,
      bytes: this.#bytes,
      damagedRows: this.#damagedRows,
    };
    for (const done of this.#listeners) done(result);
  }

  #segment(): Segment | undefined {
    for (; this.#next < this.#pending.length; this.#next++) {
      const segment = this.#pending[this.#next]!;
      if (this.#deps.segments.has(segment.number)) return segment;
      this.#check = undefined;
    }
    return undefined;
  }

  *#checkFiles(segment: Segment): Generator<number, void, unknown> {
    const { disk, index } = this.#deps;
    const check = yield* checkSegment(disk, segment, index);
    this.#segments++;
    this.#bytes += check.bytes;
    this.#damagedRows += check.damagedRows;
    if (check.damagedRows > 0) this.#firstDamaged ??= segment.number;
    segment.isUnreadable = false;
    if (!segment.isIndexed) return;
    // An invalid segment index is rewritten while the in-memory index
    // still has every key.
    const length = disk.list().find(({ name }) => name === segment.indexFile)?.bytes ?? 0;
    segment.isIndexed = (yield* readSegmentIndex(disk, segment, length)) !== undefined;
  }
}

/**
 * The result of `checkSegment`, which verifies every record of a segment. It marks unreadable live
 * rows as damaged in the index, so that reads and repair see the damage without accessing the disk.
 *
 *     header ✓ row ✓     intact
 *     header ✓ row ✗     the key is damaged if this is its current record
 *     header ✗           the keys that the index locates in this region are damaged
 *
 * A bad sector fails a larger range of a windowed read, so a suspect record is read again by
 * itself, as `get` would read it.
 *
 * The check yields the cost of each slice, and writes may happen between slices.
 */

export interface SegmentCheck {
  /** Records with a valid header. */
  records: number;
  bytes: number;
  /** Unreadable live rows that were not already marked as damaged. */
  damagedRows: number;
  /** Regions without a valid record header. */
  corruptRegions: number;
}

const SLICE_BYTES = 64 * 1024;

export function* checkSegment(
  disk: Disk,
  segment: Segment,
  index: KeyIndex,
): Generator<number, SegmentCheck, unknown> {
  const check: SegmentCheck = { records: 0, bytes: 0, damagedRows: 0, corruptRegions: 0 };
  const reader = new SegmentReader(disk, segment, segment.end);
  const { header } = reader;
  let sliceStart = reader.offset;
  let found = reader.next();
  while (found !== "end") {
    if (found === "bad") {
      check.corruptRegions++;
      const { next, lost } = yield* skipCorruptRegion(reader, segment, index);
      for (const { partition, key } of lost) {
        verify(disk, segment, index, partition, index.keys.find(partition, key), check);
      }
      found = next;
      sliceStart = reader.offset;
      continue;
    }
    check.records++;
    if (header.kind === KIND_ROW && !reader.isIntact) {
      const number = index.keys.find(header.partition, reader.key());
      if (index.isAt(number, segment.number, reader.offset)) {
        verify(disk, segment, index, header.partition, number, check);
      }
    }
    const cost = reader.offset + header.length - sliceStart;
    if (cost >= SLICE_BYTES) {
      sliceStart += cost;
      yield cost;
    }
    found = reader.next();
  }
  check.bytes = reader.bytesRead;
  return check;
}

/** Rereads the current record of a key, and marks it as damaged if that fails too. */
function verify(
  disk: Disk,
  { file, number: segment }: Segment,
  index: KeyIndex,
  partition: number,
  number: number,
  check: SegmentCheck,
): void {
  const length = index.lengthOf(number);
  if (length === DAMAGED_LENGTH) return;
  const offset = index.offsetOf(number);
  const bytes = disk.read(file, offset, length);
  if (bytes !== UNREADABLE && isRecordOf(bytes, segment, offset, partition, length)) return;
  index.markDamaged(partition, number);
  check.damagedRows++;
}
