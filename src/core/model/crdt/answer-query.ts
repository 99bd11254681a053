/** Answers queries from a collection's index, in O(log n) plus the size of the answer. */
import { Random } from "../../base/random.ts";
import { KEY_TTL } from "../causality/record.ts";
import { type Collection, HEADER_ROW, isCollectionPart } from "./collection.ts";
import { type DataType, dataTypeOfPath, hasMarker, partPath, typeMismatch } from "./data-type.ts";
import type { MutationError } from "./apply-steps.ts";
import { isClaimed } from "./list-positions.ts";
import type { PartOrder } from "./part-order.ts";
import { type CrdtQuery, effectiveExpiryOf, selectParts } from "./query.ts";
import { scoreKey, scoreOf } from "./score.ts";
import type { NameBound, PartRange, ScoreBound, Selection } from "./selection.ts";
import type { KeySummary, PartsAnswer } from "./summary.ts";

/** The most that a selection returns from a key with chunks. It returns at least one part. */
export const PAGE_PARTS_MAX = 256;
const PAGE_BYTES_MAX = 1024 * 1024;

const EVERYTHING: Selection = { kind: "range", range: { by: "name" } };

/** The paths that a selection picks, and what it adds to the summary. */
export interface Selected extends Partial<Pick<KeySummary, "count" | "rank" | "cursor">> {
  readonly paths: readonly string[];
}

/** The ranks `from <= rank < to` of an order. */
export interface RankSpan {
  readonly order: PartOrder;
  readonly isByScore: boolean;
  readonly from: number;
  readonly to: number;
  /** The number of parts within the bounds, before the offset and the limit apply. */
  readonly count: number;
}

export function answerQuery(
  collection: Collection,
  { dataType, paths, select }: CrdtQuery,
  wallMs: number,
): PartsAnswer | MutationError {
  const view = new CollectionView(collection, wallMs);
  const problem = view.checkType(dataType);
  if (problem !== undefined) return problem;
  if (select === undefined) return paths === undefined ? view.whole() : view.answer({ paths });
  const selected = view.select(select);
  return view.answer({ ...selected, paths: [...(paths ?? []), ...selected.paths] }, true);
}

/** A collection as it is visible at one time. It is valid until the collection changes. */
export class CollectionView {
  readonly dataType: DataType | undefined;
  /** True if the key has chunks, or a marker that announces some. */
  readonly isChunked: boolean;
  readonly #collection: Collection;
  readonly #wallMs: number;

  constructor(collection: Collection, wallMs: number) {
    this.#collection = collection;
    this.#wallMs = wallMs;
    this.dataType = collection.dataType(wallMs);
    this.isChunked = collection.chunkCount > 0 || hasMarker(collection.header);
  }

  checkType(expected: DataType | undefined): MutationError | undefined {
    const detail = typeMismatch(this.dataType, expected);
    return detail === undefined ? undefined : { code: "WRONG_TYPE", detail };
  }

  /**
   * Returns all parts of a single row, or else the marker and the first page by name. Every write
   * renews the marker, so in both cases the dots of the answer identify a version of the key.
   */
  whole(): PartsAnswer {
    if (this.isChunked) return this.outline(this.select(EVERYTHING));
    const record = selectParts(this.#collection.header, undefined, this.#wallMs);
    return { record, summary: this.#summary({ paths: [] }, false) };
  }

  /** Like `whole`, but returns only the selected parts from a key with chunks. */
  outline(selected: Selected = { paths: [] }): PartsAnswer {
    if (!this.isChunked) return this.whole();
    const { dots } = selectParts(this.#collection.header, undefined, this.#wallMs);
    if (this.dataType === undefined) return this.answer(selected);
    if (this.dataType === "text") return this.answer({ paths: [""] });
    const others = dots.filter((dot) => !isCollectionPart(dot));
    const record = this.#collection.parts(selected.paths, others);
    return { record, summary: this.#summary(selected, false) };
  }

  /** Returns the selected parts and the key's TTL. */
  answer(selected: Selected, needsSummary = false): PartsAnswer {
    const { header } = this.#collection;
    const summary = this.#summary(selected, needsSummary);
    if (!this.isChunked || this.dataType === "text") {
      return { record: selectParts(header, selected.paths, this.#wallMs), summary };
    }
    if (this.dataType === undefined) return { record: this.#collection.parts([]), summary };
    const ttls = header.dots.filter(({ kind }) => kind === KEY_TTL);
    return { record: this.#collection.parts(selected.paths, ttls), summary };
  }

  select(selection: Selection): Selected {
    const { dataType } = this;
    if (dataType === undefined || dataType === "text") return { paths: [] };
    switch (selection.kind) {
      case "summary":
        return { paths: [] };
      case "range": {
        const { order, from, to, count } = this.span(selection.range)!;
        return { paths: this.#page(order.paths(from, to, selection.range.reverse)), count };
      }
      case "rank":
        return this.#rank(dataType, partPath(dataType, selection.name));
      case "page":
        return this.#rows(selection.cursor, selection.count);
      case "sample":
        return { paths: this.#page(this.#sample(dataType, selection.count, selection.seed)) };
    }
  }

  /** Returns undefined if the key is not a collection. */
  span(range: PartRange): RankSpan | undefined {
    const { dataType } = this;
    if (dataType === undefined || dataType === "text") return undefined;
    const isByScore = range.by === "score" || (range.by === "rank" && dataType === "sorted-set");
    const order = this.#order(dataType, isByScore);
    const hasOrder = !isByScore || dataType === "sorted-set";
    const [low, high] = hasOrder ? boundRanks(order, dataType, range) : [0, 0];
    const count = Math.max(0, high - low);
    const offset = Math.min(range.offset ?? 0, count);
    const length = Math.min(range.limit ?? Infinity, count - offset);
    const from = range.reverse === true ? high - offset - length : low + offset;
    return { order, isByScore, from, to: from + length, count };
  }

  #order(dataType: DataType, isByScore: boolean): PartOrder {
    const collection = this.#collection;
    return isByScore ? collection.scoreOrder() : collection.nameOrder(dataType, this.#wallMs);
  }

  #summary(selected: Selected, isNeeded: boolean): KeySummary | undefined {
    const { dataType } = this;
    if (dataType === undefined || (dataType === "text" && !isNeeded)) return undefined;
    const { count = 0, rank = -1, cursor = 0 } = selected;
    const size = this.#collection.size(this.#wallMs);
    const expiresAtMs = effectiveExpiryOf(this.#collection.header, this.#wallMs);
    return { dataType, size, expiresAtMs, count, rank, cursor };
  }

  /** Takes paths until the page is full. A single row is bounded already. */
  #page(paths: Iterable<string>): readonly string[] {
    if (!this.isChunked) return [...paths];
    const page: string[] = [];
    const rows = new Set<number>();
    let bytes = 0;
    for (const path of paths) {
      page.push(path);
      // A part is no larger than its row, whose size is known without decoding it.
      for (const id of this.#collection.rowsOf(path)) {
        if (!rows.has(id)) bytes += this.#collection.usage(id).bytes;
        rows.add(id);
      }
      if (page.length >= PAGE_PARTS_MAX || bytes >= PAGE_BYTES_MAX) break;
    }
    return page;
  }

  #rank(dataType: DataType, path: string): Selected {
    const value = this.#collection.value(path);
    if (value === undefined || (dataType === "list" && isClaimed(path, this.#wallMs))) {
      return { paths: [] };
    }
    const isByScore = dataType === "sorted-set";
    const key = isByScore ? scoreKey(scoreOf(value), path) : path;
    return { paths: [path], rank: this.#order(dataType, isByScore).rank(key) };
  }

  #rows(cursor: number, count: number): Selected {
    const paths = new Set<string>();
    let [bytes, rows] = [0, 0];
    const take = (id: number): void => {
      for (const dot of this.#collection.record(id).dots) {
        if (isCollectionPart(dot) && dataTypeOfPath(dot.path) === this.dataType) {
          paths.add(dot.path);
        }
      }
      bytes += this.#collection.usage(id).bytes;
      rows++;
    };
    if (cursor === HEADER_ROW) take(HEADER_ROW);
    for (const { id } of this.#collection.chunksFrom(cursor)) {
      const isFull = paths.size >= Math.min(count, PAGE_PARTS_MAX) || bytes >= PAGE_BYTES_MAX;
      if (rows >= PAGE_PARTS_MAX || (rows > 0 && isFull)) return { paths: [...paths], cursor: id };
      take(id);
    }
    return { paths: [...paths] };
  }

  /** Yields the start of a random permutation, from a Fisher-Yates shuffle of a sparse array. */
  *#sample(dataType: DataType, count: number, seed: number): Generator<string> {
    const order = this.#order(dataType, false);
    const random = new Random(seed);
    const moved = new Map<number, number>();
    for (let i = 0; i < Math.min(count, order.size); i++) {
      const at = i + random.integer(order.size - i);
      yield order.pathAt(moved.get(at) ?? at);
      moved.set(at, moved.get(i) ?? i);
    }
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
