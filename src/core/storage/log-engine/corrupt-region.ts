/**
 * Helpers for compaction, segment indexes and the scrub when part of a segment is unreadable. The
 * in-memory index still has the keys whose current records are in that part. Finding them takes a
 * sliced scan of all keys, which is acceptable because corruption is rare.
 *
 * A key may be written or removed between two slices, and marking it as damaged would undo that
 * change. The result is therefore checked against the index again at the end.
 */
import type { Key } from "../../model/keys/key.ts";
import { type Disk, UNREADABLE } from "../disk.ts";
import { NO_POSITION } from "../hash-table.ts";
import { FIRST_POSITION } from "../key-table.ts";
import type { KeyIndex } from "./key-index.ts";
import { isRowIntact, KIND_ROW, readHeader, RECORD_HEADER_BYTES, RecordHeader } from "./record.ts";
import type { SegmentReader } from "./segment-reader.ts";
import type { Segment } from "./segment.ts";

export interface LostKey {
  readonly partition: number;
  readonly key: Key;
  readonly offset: number;
}

const SLICE_KEYS = 4096;
/** The cost of checking one key, in bytes of the work budget. */
const BYTES_PER_KEY = 16;

export function* keysInRange(
  index: KeyIndex,
  segment: number,
  from: number,
  to: number,
): Generator<number, readonly LostKey[], unknown> {
  const { keys } = index;
  const lost: LostKey[] = [];
  let remaining = SLICE_KEYS;
  for (let partition = 0; partition < keys.partitions; partition++) {
    let position = FIRST_POSITION;
    while (position !== NO_POSITION) {
      const numbers: number[] = [];
      position = keys.walk(partition, position, remaining, numbers);
      for (const number of numbers) {
        const offset = index.offsetOf(number);
        if (index.segmentOf(number) !== segment || offset < from || offset >= to) continue;
        lost.push({ partition, key: keys.keyOf(number), offset });
      }
      remaining -= numbers.length;
      if (remaining > 0) continue;
      remaining = SLICE_KEYS;
      yield SLICE_KEYS * BYTES_PER_KEY;
    }
  }
  return lost.filter(({ partition, key, offset }) => {
    return index.isAt(keys.find(partition, key), segment, offset);
  });
}

/**
 * The result of skipping a corrupt region: the reader's new state, and the keys whose records were
 * in the region according to the index.
 */

interface CorruptRegion {
  /** Whether the reader is now at a record or at the end of the segment. */
  readonly next: "record" | "end";
  readonly lost: readonly LostKey[];
}

export function* skipCorruptRegion(
  reader: SegmentReader,
  segment: Segment,
  index: KeyIndex,
): Generator<number, CorruptRegion, unknown> {
  const from = reader.offset;
  const next = (yield* reader.resync()) ? "record" : "end";
  const to = next === "end" ? segment.end : reader.offset;
  return { next, lost: yield* keysInRange(index, segment.number, from, to) };
}

/** Scratch space for `rereadRow`. */

const HEADER = new RecordHeader();

/**
 * Reads one record by itself after `SegmentReader` failed on it. A bad sector fails a larger range
 * of a windowed read, and a read error, unlike wrong bytes, may be transient. Returns the row,
 * `UNREADABLE` on a read error, or undefined if there is no intact row at this offset.
 */
export function rereadRow(
  disk: Disk,
  { file, number, end }: Segment,
  offset: number,
  keyLength: number,
): Uint8Array | typeof UNREADABLE | undefined {
  const start = disk.read(file, offset, RECORD_HEADER_BYTES + keyLength);
  if (start === UNREADABLE) return UNREADABLE;
  if (!readHeader(HEADER, start, 0, start.length, number, offset)) return undefined;
  if (offset + HEADER.length > end) return undefined;
  const bytes = disk.read(file, offset, HEADER.length);
  if (bytes === UNREADABLE) return UNREADABLE;
  const isGood = HEADER.kind === KIND_ROW && isRowIntact(HEADER, bytes, 0, bytes.length);
  return isGood ? bytes.subarray(bytes.length - HEADER.rowLength) : undefined;
}
