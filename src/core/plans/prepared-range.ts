/**
 * The ranges of keys that a write reads. Prepare reads each from a quorum, page by page. The plan
 * then sees those rows merged with the local ones, which may have changed in the meantime.
 */
import { recordBytes } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { boundAfter, type Key, type KeyBounds } from "../model/keys/key.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { type LocalPage, RangePage } from "../protocol/range-page.ts";
import { RANGE_ROWS_MAX, rangeAfter, type RangeQuery } from "../protocol/range.ts";
import { DAMAGED } from "../storage/engine.ts";
import { OpenRange } from "./open-keys.ts";
import { damagedRow } from "./local-rows.ts";
import type { PrepareState } from "./prepared-key.ts";

/** The most rows in all ranges of one batch, including tombstones. Its plan reads them at once. */
const RANGES_ROWS_MAX = 10_000;

/** The keys that start with `key`, and whose suffixes are within the bounds. */
export interface DeclaredRange {
  readonly key: Key;
  readonly bounds: KeyBounds;
  /** If set, only the first page of this query is read. It has the same bounds. */
  readonly firstPage?: RangeQuery;
}

/** The size of the ranges that one write has read. */
interface RangeTotals {
  rowsMax: number;
  rows: number;
  bytes: number;
}

export class PreparedRanges {
  readonly totals: RangeTotals = { rowsMax: RANGES_ROWS_MAX, rows: 0, bytes: 0 };
  readonly #prepare: PrepareState;
  readonly #ranges: Map<DeclaredRange, PreparedRange> = new Map();

  constructor(prepare: PrepareState) {
    this.#prepare = prepare;
  }

  of(range: DeclaredRange): PreparedRange {
    let prepared = this.#ranges.get(range);
    if (prepared === undefined) {
      this.#ranges.set(range, (prepared = new PreparedRange(this.#prepare, range, this.totals)));
    }
    return prepared;
  }

  /** Like `of`, with the results of the reads of its damaged keys. */
  repaired(range: DeclaredRange): PreparedRange {
    const prepared = this.of(range);
    const { damagedKeys, open } = prepared;
    for (const key of damagedKeys) open.merge(key, this.#prepare.of(key).open.known);
    return prepared;
  }

  /** See `PreparedRange.end`. */
  endOf(range: DeclaredRange): string {
    return this.#ranges.get(range)?.end ?? range.bounds.to;
  }

  /**
   * Returns a local page in ascending order, joined with the prepared ranges and the pending
   * changes. The write then depends on those changes.
   */
  knownPage(prefix: Key, query: RangeQuery, wallMs: number): RangePage | typeof DAMAGED {
    const { localReplica, pending } = this.#prepare.env;
    const { partition } = this.#prepare.admitted.rowId;
    const local = localReplica.page({ partition, key: prefix }, query, wallMs);
    if (local === DAMAGED) return DAMAGED;
    const { page } = local;
    const to = page.isFull ? boundAfter(page.rows.at(-1)!.suffix) : query.to;
    const open = new OpenRange({ from: prefix + query.from, to: prefix + to });
    for (const range of this.#ranges.keys()) {
      if (range.bounds.from >= to || range.bounds.to <= query.from) continue;
      for (const [key, record] of this.repaired(range).open.known) open.merge(key, record);
    }
    for (const key of pending.keys()) {
      if (open.has(key)) open.merge(key, pending.joinedWith(key, this.#prepare.of(key).open.known));
    }
    const rows = [...open.known]
      .filter(([, record]) => record.context.length > 0)
      .map(([key, record]) => ({ suffix: key.slice(prefix.length), record, isDamaged: false }))
      .sort((one, other) => (one.suffix < other.suffix ? -1 : 1));
    return page.join(new RangePage(false, rows, false));
  }

  /**
   * Whether the key was created after the quorum read of its range, which then stands for a read of
   * the key. A program that uses the keys that it lists would otherwise never catch up.
   */
  isCreatedSince(key: Key, listed: readonly DeclaredRange[]): boolean {
    const range = listed.find((each) => this.of(each).wasAbsent(key));
    if (range === undefined) return false;
    const row = this.#prepare.of(key).row();
    if (row === DAMAGED || row.record.isTombstone) return false;
    return row.record.absorbs(this.of(range).open.known.get(key) ?? EMPTY_RECORD);
  }

  /** Call this when the local rows may have changed. */
  dropCachedPages(): void {
    for (const range of this.#ranges.values()) range.cachedPage = undefined;
  }

  close(): void {
    for (const { open } of this.#ranges.values()) this.#prepare.env.openKeys.releaseRange(open);
  }
}

export class PreparedRange {
  readonly prefix: Key;
  readonly open: OpenRange;
  /** The part of the range that has not been read from a quorum yet. */
  rest: RangeQuery | undefined;
  /** The keys that a replica could not read, so that each needs a quorum read of its own. */
  readonly damagedKeys: Key[] = [];
  readonly #prepare: PrepareState;
  readonly #totals: RangeTotals;
  readonly #whole: RangeQuery;
  readonly #isOnePage: boolean;
  #lastPage: RangePage | undefined = undefined;
  #valueSuffixes: ReadonlySet<string> | undefined = undefined;
  /** The first local page, until the rows may have changed. */
  cachedPage: LocalPage | undefined = undefined;

  constructor(prepare: PrepareState, range: DeclaredRange, totals: RangeTotals) {
    const { key, bounds, firstPage } = range;
    const { from, to } = bounds;
    this.#isOnePage = firstPage !== undefined;
    this.#prepare = prepare;
    this.#totals = totals;
    this.prefix = key;
    this.rest = this.#whole = firstPage ?? { from, to, reverse: false, limit: RANGE_ROWS_MAX };
    this.open = new OpenRange({ from: key + from, to: key + to });
    prepare.env.openKeys.acquireRange(this.open);
  }

  /** For a range of one page, the upper bound of the suffixes that its quorum read covers. */
  get end(): string {
    const page = this.#lastPage;
    return page?.isFull ? boundAfter(page.rows.at(-1)!.suffix) : this.#whole.to;
  }

  /** For a range of one page, whether its quorum read has shown that the key did not exist. */
  wasAbsent(key: Key): boolean {
    if (this.#lastPage === undefined || !this.open.has(key)) return false;
    this.#valueSuffixes ??= new Set(
      this.#lastPage.rows
        .filter(({ record, isDamaged }) => isDamaged || !record.isTombstone)
        .map(({ suffix }) => suffix),
    );
    const suffix = key.slice(this.prefix.length);
    return this.#lastPage.covers(suffix) && !this.#valueSuffixes.has(suffix);
  }

  /** Returns the next page from the local rows, unless one of them is damaged. */
  nextLocalPage(): RangePage | undefined {
    const local = this.#localPage(this.rest!);
    if (local === DAMAGED || local.page.hasDamagedRows) return undefined;
    if (this.rest === this.#whole) this.cachedPage = local;
    return local.page;
  }

  /** Adds the next page of the quorum read. */
  add(page: RangePage): Failed | undefined {
    for (const { suffix, record, isDamaged } of page.rows) {
      const key = (this.prefix + suffix) as Key;
      this.open.merge(key, record);
      if (isDamaged) this.damagedKeys.push(key);
    }
    this.#lastPage = page;
    this.rest = this.#isOnePage ? undefined : restAfter(this.rest!, page);
    return this.#count(page, this.#totals);
  }

  /** Returns the current record of each key in the range, including tombstones, in no order. */
  records(): Map<Key, CausalRecord> | Failed {
    if (this.#isOnePage) {
      const page = this.firstPage();
      if ("kind" in page) return page;
      return new Map(page.rows.map((row) => [(this.prefix + row.suffix) as Key, row.record]));
    }
    const records = new Map(this.open.known);
    const totals = { rowsMax: RANGES_ROWS_MAX, rows: 0, bytes: 0 };
    for (let rest: RangeQuery | undefined = this.#whole; rest !== undefined;) {
      const local = this.#localPage(rest);
      if (local === DAMAGED && this.#prepare.term) return damagedRow(this.#prepare.env);
      // The quorum has not counted this node, and `known` has its commits since then.
      if (local === DAMAGED) break;
      for (const { suffix, record } of local.page.rows) {
        const key = (this.prefix + suffix) as Key;
        records.set(key, record.join(records.get(key) ?? EMPTY_RECORD));
      }
      const excess = this.#count(local.page, totals);
      if (excess !== undefined) return excess;
      rest = restAfter(rest, local.page);
    }
    return records;
  }

  /** For a range of one page, returns that of the quorum, joined with the current local rows. */
  firstPage(): RangePage | Failed {
    const local = this.#localPage(this.#whole);
    if (local === DAMAGED) return damagedRow(this.#prepare.env);
    const { reverse, rows, isFull } = this.#lastPage!.join(local.page);
    const repaired = rows.map((row) => {
      const known = this.open.known.get((this.prefix + row.suffix) as Key) ?? EMPTY_RECORD;
      return row.isDamaged
        ? { suffix: row.suffix, record: row.record.join(known), isDamaged: false }
        : row;
    });
    return new RangePage(reverse, repaired, isFull);
  }

  #localPage(query: RangeQuery): LocalPage | typeof DAMAGED {
    if (query === this.#whole && this.cachedPage !== undefined) return this.cachedPage;
    const { env, admitted, term } = this.#prepare;
    const { partition } = admitted.rowId;
    const local = env.localReplica.page({ partition, key: this.prefix }, query, env.wall.ms);
    // The leader of a commit log needs its local rows, because only they may have the last entry.
    if (local === DAMAGED || term === undefined) return local;
    return local.page.hasDamagedRows ? DAMAGED : local;
  }

  #count({ rows }: RangePage, totals: RangeTotals): Failed | undefined {
    const { recordBytesMax } = this.#prepare.env.config;
    totals.rows += rows.length;
    for (const { suffix, record } of rows) totals.bytes += suffix.length + recordBytes(record);
    if (totals.rows <= totals.rowsMax && totals.bytes <= recordBytesMax) return undefined;
    const detail =
      `the checked ranges have more than ${totals.rowsMax} keys, including deleted ones, ` +
      `or more than ${recordBytesMax} bytes (request.recordBytesMax); nothing was written, so ` +
      "read smaller ranges";
    return failed("VALUE_TOO_LARGE", detail);
  }
}

function restAfter(query: RangeQuery, { rows, isFull }: RangePage): RangeQuery | undefined {
  return isFull ? rangeAfter(query, rows.at(-1)!.suffix) : undefined;
}
