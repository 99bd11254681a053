/**
 * Reads everything that rests, to find what has rotted while another owner still has a good copy:
 * all sealed segments once, from the oldest to the newest, and their hint files.
 *
 * It disturbs nobody: a step is one slice, made when nothing else waits to be done, and who asks
 * for steps decides how often. A segment that compaction takes away meanwhile is left out.
 */
import { type Disk, UNREADABLE } from "../disk.ts";
import { skipCorruptRegion } from "./corrupt-region.ts";
import { readHints } from "./hint-file.ts";
import { type LogIndex, DAMAGED_LENGTH } from "./log-index.ts";
import { isRecordOf, KIND_ROW } from "./log-record.ts";
import { SegmentReader } from "./segment-reader.ts";
import type { Segment } from "./segment.ts";
import type { Segments } from "./segments.ts";

export interface ScrubResult {
  readonly segments: number;
  readonly bytes: number;
  /** Current rows that were found to be unreadable, each counted once in the life of an engine. */
  readonly damagedRows: number;
}

export interface ScrubDeps {
  readonly disk: Disk;
  readonly segments: Segments;
  readonly index: LogIndex;
}

export class Scrub {
  readonly #deps: ScrubDeps;
  readonly #listeners: ((result: ScrubResult) => void)[] = [];
  readonly #pending: readonly Segment[];
  #next = 0;
  #segments = 0;
  #bytes = 0;
  #damagedRows = 0;
  #check: Generator<number, SegmentCheck, unknown> | undefined = undefined;

  constructor(deps: ScrubDeps) {
    this.#deps = deps;
    this.#pending = [...deps.segments].filter(({ isSealed }) => isSealed);
  }

  /** Who asks while it is under way hears of the same one. */
  addListener(done: (result: ScrubResult) => void): void {
    this.#listeners.push(done);
  }

  /** One slice; false when there was none left. */
  step(): boolean {
    const segment = this.#segment();
    if (segment === undefined) return false;
    const { disk, index } = this.#deps;
    this.#check ??= checkSegment(disk, segment, index);
    const step = this.#check.next();
    if (step.done === true) this.#finishSegment(segment, step.value);
    return true;
  }

  /** Tells everybody. */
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

  #finishSegment(segment: Segment, check: SegmentCheck): void {
    this.#check = undefined;
    this.#next++;
    this.#segments++;
    this.#bytes += check.bytes;
    this.#damagedRows += check.damagedRows;
    segment.isUnreadable = false;
    // One that is wrong is written anew, while the index still knows every key.
    if (segment.hasHint) segment.hasHint = this.#isHintValid(segment);
  }

  #isHintValid({ number, end, hintFile }: Segment): boolean {
    const { disk } = this.#deps;
    const length = disk.list().find(({ name }) => name === hintFile)?.bytes ?? 0;
    const bytes = disk.read(hintFile, 0, length);
    return bytes !== UNREADABLE && readHints(bytes, number, end, () => {}) !== undefined;
  }
}

/**
 * Reads a segment to its last byte and verifies every record in it. What the index holds for
 * current and nobody can read becomes damaged there, so that readers and repair hear of it before
 * they ask.
 *
 *     head ✓ row ✓     nothing to say
 *     head ✓ row ✗     the key of the record is damaged, if this is its current one
 *     head ✗           the keys that the index places there are damaged
 *
 * A bad sector takes more than itself from who reads in windows: what seems damaged is read once
 * more by itself, as a reader of that key would.
 *
 * It goes in slices: it yields what each has cost, and writes may happen in between.
 */

export interface SegmentCheck {
  /** Records with a good head. */
  records: number;
  bytes: number;
  /** Current rows that cannot be read, and were not known to be damaged. */
  damagedRows: number;
  /** Places where no record begins. */
  corruptRegions: number;
}

const SLICE_BYTES = 64 * 1024;

export function* checkSegment(
  disk: Disk,
  segment: Segment,
  index: LogIndex,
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

/** A key whose current record seems to be damaged. */
function verify(
  disk: Disk,
  { file, number: segment }: Segment,
  index: LogIndex,
  partition: number,
  number: number,
  check: SegmentCheck,
): void {
  const length = index.lengthOf(number);
  if (length === DAMAGED_LENGTH) return;
  const offset = index.offsetOf(number);
  const bytes = disk.read(file, offset, length);
  if (bytes !== UNREADABLE && isRecordOf(bytes, segment, offset, partition, length)) return;
  index.markDamaged(number);
  check.damagedRows++;
}
