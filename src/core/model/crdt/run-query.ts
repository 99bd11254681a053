/** Answers a query from a view, in O(log n) for each part of the answer. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { Random } from "../../base/random.ts";
import { encodeRecord } from "../causality/record-codec.ts";
import type { Answer, KeySummary, MutationError, Part } from "./answer.ts";
import { HEADER_ROW, isCollectionPart } from "./collection.ts";
import { type DataType, partName, partPath, typeMismatch } from "./data-type.ts";
import type { KeyView } from "./key-view.ts";
import { isClaimed } from "./list-positions.ts";
import type { PartOrder } from "./part-order.ts";
import type { CrdtQuery } from "./query.ts";
import { scoreKey, scoreOf } from "./score.ts";
import type { NameBound, PartRange, ScoreBound, Selection } from "./selection.ts";
import { liveRecord } from "./stored-parts.ts";

/** The most that a selection returns from a key with chunks. It returns at least one part. */
export const PAGE_PARTS_MAX = 256;
const PAGE_BYTES_MAX = 1024 * 1024;
const FIRST_ROWS: Selection = { kind: "page", cursor: HEADER_ROW, count: PAGE_PARTS_MAX };

/** The parts that a request picks, and what it adds to the summary. */
export interface Selected extends Partial<Pick<KeySummary, "count" | "rank" | "cursor">> {
  readonly parts: readonly Part[];
}

const NOTHING: Selected = { parts: [] };

/** The ranks `from <= rank < to` of an order. */
export interface RankSpan {
  readonly order: PartOrder;
  readonly isByScore: boolean;
  readonly from: number;
  readonly to: number;
  /** The number of parts within the bounds, before the offset and the limit apply. */
  readonly count: number;
}

export function runQuery(view: KeyView, query: CrdtQuery): Answer | MutationError {
  const { dataType, paths } = query;
  const problem = checkType(view, dataType);
  if (problem !== undefined) return problem;
  if (query.select === undefined) {
    return paths === undefined ? wholeKey(view) : viewAnswer(view, { parts: partsAt(view, paths) });
  }
  const selected = select(view, query.select);
  if (query.select.kind === "record") return viewAnswer(view, selected, view.history);
  if (paths === undefined) return viewAnswer(view, selected);
  const names = new Set(selected.parts.map(([name]) => name));
  const named = partsAt(view, paths).filter(([name]) => !names.has(name));
  return viewAnswer(view, { ...selected, parts: [...selected.parts, ...named] });
}

export function checkType(
  view: KeyView,
  expected: DataType | undefined,
): MutationError | undefined {
  const detail = typeMismatch(view.dataType, expected);
  return detail === undefined ? undefined : { code: "WRONG_TYPE", detail };
}

/** Returns the key's history and the parts of its first rows, by name. Cursor 0 means all parts. */
export function wholeKey(view: KeyView): Answer {
  if (view.dataType === "text") {
    return viewAnswer(view, { parts: partsAt(view, [""]) }, view.history);
  }
  const { parts, cursor = 0 } = select(view, FIRST_ROWS);
  const sorted = parts.toSorted(([one], [other]) => (one < other ? -1 : 1));
  return viewAnswer(view, { parts: sorted, cursor }, view.history);
}

export function viewAnswer(
  { dataType, size, expiresAtMs }: KeyView,
  { parts, count = 0, rank = -1, cursor = 0 }: Selected,
  history: Uint8Array = EMPTY_BYTES,
): Answer {
  return { parts, summary: { dataType, size, expiresAtMs, count, rank, cursor }, history };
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

export function select(view: KeyView, selection: Selection): Selected {
  const { dataType } = view;
  if (selection.kind === "record") return { parts: [["", liveRecordOf(view)]] };
  if (dataType === undefined || dataType === "text") return NOTHING;
  switch (selection.kind) {
    case "summary":
      return NOTHING;
    case "range": {
      const { order, from, to, count } = spanOf(view, selection.range)!;
      return { parts: page(view, order.paths(from, to, selection.range.reverse)), count };
    }
    case "rank":
      return rankOf(view, partPath(dataType, selection.name));
    case "page":
      return rowPage(view, selection.cursor, selection.count);
    case "sample":
      return { parts: page(view, sample(view.byName(), selection.count, selection.seed)) };
  }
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

function liveRecordOf({ stored, wallMs }: KeyView): Uint8Array {
  return encodeRecord(liveRecord(stored.header, wallMs));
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

function rankOf(view: KeyView, path: string): Selected {
  const value = view.get(path);
  if (value === undefined || (view.dataType === "list" && isClaimed(path, view.wallMs))) {
    return NOTHING;
  }
  const rank =
    view.dataType === "sorted-set"
      ? view.byScore().rank(scoreKey(scoreOf(value), path))
      : view.byName().rank(path);
  return { parts: [[partName(path), value]], rank };
}

/** Selects whole rows. The parts that have no row yet come with the header. */
function rowPage(view: KeyView, cursor: number, count: number): Selected {
  const { stored } = view;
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
  return { parts: partsAt(view, paths) };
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
