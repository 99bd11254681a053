/** Reads one page of the parts of a view, in O(log n) for each part. */
import { Random } from "../../base/random.ts";
import type { KeyView } from "./key-view.ts";
import type { Part } from "./part.ts";
import { HEADER_ROW, isCollectionPart } from "./collection.ts";
import { type DataType, partPath } from "./data-type.ts";
import { isClaimed } from "./list-positions.ts";
import type { PartOrder } from "./part-order.ts";
import { scoreKey, scoreOf } from "./score.ts";
import type { NameBound, PartRange, ScoreBound } from "./part-range.ts";

/** The most that a page of a key with chunks holds. It has at least one part. */
export const PAGE_PARTS_MAX = 256;
const PAGE_BYTES_MAX = 1024 * 1024;

/** The ranks `from <= rank < to` of an order. */
export interface RankSpan {
  readonly order: PartOrder;
  readonly isByScore: boolean;
  readonly from: number;
  readonly to: number;
  /** The number of parts within the bounds, before the offset and the limit apply. */
  readonly count: number;
}

/** Returns each of these parts that exists, once. */
export function partsAt(view: KeyView, paths: readonly string[]): Part[] {
  const parts: Part[] = [];
  for (const path of paths.length > 1 ? new Set(paths) : paths) {
    const part = view.part(path);
    if (part !== undefined) parts.push(part);
  }
  return parts;
}

/** Returns the first page of a range, and the number of parts within its bounds. */
export function rangePage(view: KeyView, range: PartRange): { parts: Part[]; count: number } {
  const span = spanOf(view, range);
  if (span === undefined) return { parts: [], count: 0 };
  const { order, from, to, count } = span;
  return { parts: page(view, order.paths(from, to, range.reverse)), count };
}

/** Returns up to `count` distinct parts at random. */
export function samplePage(view: KeyView, count: number, seed: number): Part[] {
  return view.dataType === "text" ? [] : page(view, sample(view.byName(), count, seed));
}

/** Returns undefined if the key is not a collection. */
export function spanOf(view: KeyView, range: PartRange): RankSpan | undefined {
  const { dataType } = view;
  if (dataType === undefined || dataType === "text") return undefined;
  const isByScore = range.by === "score" || (range.by === "rank" && dataType === "sorted-set");
  const order = isByScore ? view.byScore() : view.byName();
  const [low, high] = boundRanks(order, dataType, range);
  const count = Math.max(0, high - low);
  const offset = Math.min(range.offset ?? 0, count);
  const length = Math.min(range.limit ?? Infinity, count - offset);
  const from = range.reverse === true ? high - offset - length : low + offset;
  return { order, isByScore, from, to: from + length, count };
}

/** Takes parts until the page is full. A single row is bounded already. */
function page(view: KeyView, paths: Iterable<string>): Part[] {
  const { isChunked } = view;
  const parts: Part[] = [];
  let bytes = 0;
  for (const path of paths) {
    const part = view.part(path)!;
    parts.push(part);
    bytes += path.length + part[1].length;
    if (isChunked && (parts.length >= PAGE_PARTS_MAX || bytes >= PAGE_BYTES_MAX)) break;
  }
  return parts;
}

/** Returns the ascending rank of a part, or undefined if no collection shows it. */
export function rankOf(view: KeyView, path: string): number | undefined {
  const { dataType, wallMs } = view;
  const value = dataType === "text" ? undefined : view.get(path);
  if (value === undefined || (dataType === "list" && isClaimed(path, wallMs))) return undefined;
  return dataType === "sorted-set"
    ? view.byScore().rank(scoreKey(scoreOf(value), path))
    : view.byName().rank(path);
}

/**
 * Returns whole rows from the one numbered `cursor`, until they hold `count` parts. The next cursor
 * is 0 after the last page. A part stays in its row, so the pages return every part that exists
 * throughout. The parts that have no row yet come with the header.
 */
export function rowPage(
  view: KeyView,
  cursor: number,
  count: number,
): { parts: Part[]; cursor: number } {
  const { stored, dataType } = view;
  if (dataType === undefined || dataType === "text") {
    return { parts: partsAt(view, [""]), cursor: 0 };
  }
  const paths = cursor === HEADER_ROW ? [...view.addedPaths()] : [];
  let [bytes, rows] = [0, 0];
  const take = (id: number): void => {
    for (const dot of stored.record(id).dots) {
      if (isCollectionPart(dot) && view.keepsStored(dot.path)) paths.push(dot.path);
    }
    bytes += stored.usage(id).bytes;
    rows++;
  };
  if (cursor === HEADER_ROW) take(HEADER_ROW);
  for (const { id } of stored.chunksFrom(cursor)) {
    const isFull = paths.length >= Math.min(count, PAGE_PARTS_MAX) || bytes >= PAGE_BYTES_MAX;
    if (rows >= PAGE_PARTS_MAX || (rows > 0 && isFull)) {
      return { parts: partsAt(view, paths), cursor: id };
    }
    take(id);
  }
  return { parts: partsAt(view, paths), cursor: 0 };
}

/** Yields the start of a random permutation, from a Fisher-Yates shuffle of a sparse array. */
function* sample(order: PartOrder, count: number, seed: number): Generator<string> {
  const random = new Random(seed);
  const moved = new Map<number, number>();
  for (let i = 0; i < Math.min(count, order.size); i++) {
    const at = i + random.integer(order.size - i);
    yield order.pathAt(moved.get(at) ?? at);
    moved.set(at, moved.get(i) ?? i);
  }
}

/** Returns the ascending ranks of the first part within the bounds and of the first one beyond. */
function boundRanks(order: PartOrder, dataType: DataType, range: PartRange): [number, number] {
  const { size } = order;
  if (range.by === "rank") {
    const start = Math.max(0, range.start < 0 ? size + range.start : range.start);
    const end = Math.min(size, (range.stop < 0 ? size + range.stop : range.stop) + 1);
    return range.reverse === true ? [size - end, size - start] : [start, end];
  }
  const { min, max } = range;
  return [
    min === undefined ? 0 : order.rank(boundKey(dataType, min, min.isOpen === true)),
    max === undefined ? size : order.rank(boundKey(dataType, max, max.isOpen !== true)),
  ];
}

/** Returns the lowest key that matches the bound, or the lowest one above all that match. */
function boundKey(dataType: DataType, bound: NameBound | ScoreBound, isAbove: boolean): string {
  const { name } = bound;
  const path = name === undefined ? undefined : partPath(dataType, name) + (isAbove ? "\0" : "");
  return "score" in bound ? scoreKey(bound.score, path ?? (isAbove ? "\u00ff" : "")) : path!;
}
