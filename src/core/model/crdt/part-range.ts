/**
 * Ranges, which pick parts of a collection by their order instead of by name.
 *
 *     range       by u8 │ reverse u8 │ offset varint │ limit varint │ bounds
 *     limit       0 is unlimited · 1 + n is at most n parts
 *     bounds      by 0, rank    start f64 │ stop f64
 *                 by 1, score   2 × ( bound u8 │ score f64 │ has name u8 │ name )
 *                 by 2, name    2 × ( bound u8 │ name )
 *     bound       0 is absent, and nothing follows · 1 is inclusive · 2 is exclusive
 */
import type { ByteReader, ByteWriter } from "../../base/bytes.ts";

export interface NameBound {
  readonly name: string;
  /** Excludes the bound itself. */
  readonly isOpen?: boolean;
}

export interface ScoreBound {
  readonly score: number;
  /** Places the bound at one member among those with this score, to continue after a page. */
  readonly name?: string;
  readonly isOpen?: boolean;
}

export type RangeBounds =
  /**
   * Both ranks are inclusive and count in the direction of the range. A negative rank counts from
   * the end. Sorted sets are ranked by score, and other collections by name.
   */
  | { readonly by: "rank"; readonly start: number; readonly stop: number }
  | { readonly by: "score"; readonly min?: ScoreBound; readonly max?: ScoreBound }
  | { readonly by: "name"; readonly min?: NameBound; readonly max?: NameBound };

export type PartRange = RangeBounds & {
  readonly reverse?: boolean;
  readonly offset?: number;
  readonly limit?: number;
};

const ORDERS = ["rank", "score", "name"] as const;
const INCLUSIVE = 1;
const EXCLUSIVE = 2;

export function hasValidBounds(range: PartRange): boolean {
  if (range.by === "rank") return Number.isInteger(range.start) && Number.isInteger(range.stop);
  return range.by === "name" || !(Number.isNaN(range.min?.score) || Number.isNaN(range.max?.score));
}

export function writeRange(writer: ByteWriter, range: PartRange): void {
  const { reverse = false, offset = 0, limit = Infinity } = range;
  writer.u8(ORDERS.indexOf(range.by));
  writer.u8(reverse ? 1 : 0);
  writeCount(writer, offset);
  writeCount(writer, limit === Infinity ? 0 : 1 + limit);
  if (range.by === "rank") {
    writer.f64(range.start);
    writer.f64(range.stop);
    return;
  }
  for (const bound of [range.min, range.max]) {
    writer.u8(bound === undefined ? 0 : bound.isOpen === true ? EXCLUSIVE : INCLUSIVE);
    if (bound === undefined) continue;
    if ("score" in bound) {
      writer.f64(bound.score);
      writer.u8(bound.name === undefined ? 0 : 1);
    }
    if (bound.name !== undefined) writer.binary(bound.name);
  }
}

/** Fails the reader for malformed input. */
export function readRange(reader: ByteReader): PartRange {
  const by = ORDERS[reader.u8()];
  const reverse = readFlag(reader);
  const offset = reader.varint();
  const limit = reader.varint();
  const window = { reverse, offset, limit: limit === 0 ? Infinity : limit - 1 };
  if (by === "score") return { by, ...window, ...readBounds(reader, readScoreBound) };
  if (by === "name") {
    return { by, ...window, ...readBounds(reader, () => ({ name: reader.binary() })) };
  }
  const [start, stop] = [reader.f64(), reader.f64()];
  if (by === undefined) reader.fail();
  return { by: "rank", ...window, start, stop };
}

function readBounds<Bound>(
  reader: ByteReader,
  read: (reader: ByteReader) => Bound,
): { min?: Bound; max?: Bound } {
  const bounds: { min?: Bound; max?: Bound } = {};
  for (const side of ["min", "max"] as const) {
    const code = reader.u8();
    if (code > EXCLUSIVE) reader.fail();
    if (code > 0) bounds[side] = { ...read(reader), isOpen: code === EXCLUSIVE };
  }
  return bounds;
}

function readScoreBound(reader: ByteReader): ScoreBound {
  const score = reader.f64();
  return readFlag(reader) ? { score, name: reader.binary() } : { score };
}

function readFlag(reader: ByteReader): boolean {
  const flag = reader.u8();
  if (flag > 1) reader.fail();
  return flag === 1;
}

/** No collection is as large as the limit of a varint, so a larger count means the same. */
function writeCount(writer: ByteWriter, count: number): void {
  writer.varint(Math.min(count, Number.MAX_SAFE_INTEGER));
}
