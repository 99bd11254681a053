/**
 * The keys whose current records lie in a part of a segment that cannot be read: the index knows
 * what the disk has forgotten. It goes through all keys, in slices, because this is rare.
 *
 * Between two slices a key may be written again or removed, and is not lost then: who would call it
 * damaged would undo that. So what is answered is looked at once more, at the end.
 */
import type { Key } from "../../model/ring/key.ts";
import { type Disk, UNREADABLE } from "../disk.ts";
import { FIRST_POSITION, NO_POSITION } from "../key-table.ts";
import type { LogIndex } from "./log-index.ts";
import {
  isRowIntact,
  KIND_ROW,
  readHeader,
  RECORD_HEADER_BYTES,
  RecordHeader,
} from "./log-record.ts";
import type { SegmentReader } from "./segment-reader.ts";
import type { Segment } from "./segment.ts";

export interface LostKey {
  readonly partition: number;
  readonly key: Key;
  readonly offset: number;
}

const SLICE_KEYS = 4096;
/** What a key counts for in the budget of bytes. */
const BYTES_PER_KEY = 16;

export function* keysInRange(
  index: LogIndex,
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
 * Where a segment cannot be read: the way to the next record behind it, and the keys whose heads
 * are gone there, which the index still knows.
 */

interface CorruptRegion {
  /** What the reader stands at now. */
  readonly next: "record" | "end";
  readonly lost: readonly LostKey[];
}

export function* skipCorruptRegion(
  reader: SegmentReader,
  segment: Segment,
  index: LogIndex,
): Generator<number, CorruptRegion, unknown> {
  const from = reader.offset;
  const next = (yield* reader.resyncInSlices()) ? "record" : "end";
  const to = next === "end" ? segment.end : reader.offset;
  return { next, lost: yield* keysInRange(index, segment.number, from, to) };
}

/**
 * A second look at one record that a reader in windows could not read: by itself, as a reader of
 * its key would. A bad sector takes more than itself from who reads more at once, and what a device
 * cannot read now it may read in a moment, which bytes that are wrong never do.
 */

const HEADER = new RecordHeader();

/** The row at this place; nothing when it is no good row, or no longer one. */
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
