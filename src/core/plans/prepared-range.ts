/**
 * A range of keys that a write reads. Prepare reads it from a quorum, page by page. The plan
 * then sees those rows merged with the local ones, which may have changed in the meantime.
 */
import type { Instant } from "../base/instant.ts";
import { recordBytes } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { boundAfter, type Key, type KeyBounds } from "../model/keys/key.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { type LocalPage, RangePage } from "../protocol/range-page.ts";
import { RANGE_ROWS_MAX, rangeAfter, type RangeQuery } from "../protocol/range.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { OpenRange } from "./open-keys.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { PageRead } from "../quorum/reads/range.ts";
import { ReadOperation } from "../quorum/reads/read-operation.ts";
import { damagedRow } from "./local-rows.ts";
import type { PlanEnv } from "./env.ts";

/** The most rows in all ranges of one batch, including tombstones. Its plan reads them at once. */
export const RANGES_ROWS_MAX = 10_000;

/** The keys that start with `key`, and whose suffixes are within the bounds. */
export interface DeclaredRange {
  readonly key: Key;
  readonly bounds: KeyBounds;
  /** If set, only the first page of this query is read. It has the same bounds. */
  readonly firstPage?: RangeQuery;
}

/** The size of the ranges that one write has read. */
export interface RangeTotals {
  readonly rowsMax: number;
  rows: number;
  bytes: number;
}

export class PreparedRange {
  readonly prefix: Key;
  readonly open: OpenRange;
  /** The part of the range that has not been read from a quorum yet. */
  rest: RangeQuery | undefined;
  /** The keys that a replica could not read, so that each needs a quorum read of its own. */
  readonly damagedKeys: Key[] = [];
  readonly #env: PlanEnv;
  readonly #whole: RangeQuery;
  readonly #isOnePage: boolean;
  readonly #needsLocalRows: boolean;
  #lastPage: RangePage | undefined = undefined;
  #valueSuffixes: ReadonlySet<string> | undefined = undefined;
  /** The first local page, until the rows may have changed. */
  cachedPage: LocalPage | undefined = undefined;

  /** The leader of a commit log `needsLocalRows`, because only they may have the last entry. */
  constructor(env: PlanEnv, range: DeclaredRange, needsLocalRows: boolean) {
    const { key, bounds, firstPage } = range;
    const { from, to } = bounds;
    this.#isOnePage = firstPage !== undefined;
    this.#needsLocalRows = needsLocalRows;
    this.#env = env;
    this.prefix = key;
    this.rest = this.#whole = firstPage ?? { from, to, reverse: false, limit: RANGE_ROWS_MAX };
    this.open = new OpenRange({ from: key + from, to: key + to });
    env.openKeys.acquireRange(this.open);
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
  nextLocalPage(partition: number): RangePage | undefined {
    const local = this.#localPage(partition, this.rest!);
    if (local === DAMAGED || local.page.hasDamagedRows) return undefined;
    if (this.rest === this.#whole) this.cachedPage = local;
    return local.page;
  }

  /** Adds the next page of the quorum read. */
  add(page: RangePage, totals: RangeTotals): Failed | undefined {
    for (const { suffix, record, isDamaged } of page.rows) {
      const key = (this.prefix + suffix) as Key;
      this.open.merge(key, record);
      if (isDamaged) this.damagedKeys.push(key);
    }
    this.#lastPage = page;
    this.rest = this.#isOnePage ? undefined : restAfter(this.rest!, page);
    return this.#count(page, totals);
  }

  /** Returns the current record of each key in the range, including tombstones, in no order. */
  records(partition: number): Map<Key, CausalRecord> | Failed {
    if (this.#isOnePage) {
      const page = this.firstPage(partition);
      if ("kind" in page) return page;
      return new Map(page.rows.map((row) => [(this.prefix + row.suffix) as Key, row.record]));
    }
    const records = new Map(this.open.known);
    const totals = { rowsMax: RANGES_ROWS_MAX, rows: 0, bytes: 0 };
    for (let rest: RangeQuery | undefined = this.#whole; rest !== undefined;) {
      const local = this.#localPage(partition, rest);
      if (local === DAMAGED && this.#needsLocalRows) return damagedRow(this.#env);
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

  /** Returns the page of the quorum, joined with the current local rows. */
  firstPage(partition: number): RangePage | Failed {
    const local = this.#localPage(partition, this.#whole);
    if (local === DAMAGED) return damagedRow(this.#env);
    const { reverse, rows, isFull } = this.#lastPage!.join(local.page);
    const repaired = rows.map((row) => {
      const known = this.open.known.get((this.prefix + row.suffix) as Key) ?? EMPTY_RECORD;
      return row.isDamaged
        ? { suffix: row.suffix, record: row.record.join(known), isDamaged: false }
        : row;
    });
    return new RangePage(reverse, repaired, isFull);
  }

  #localPage(partition: number, query: RangeQuery): LocalPage | typeof DAMAGED {
    if (query === this.#whole && this.cachedPage !== undefined) return this.cachedPage;
    const { localReplica, wall } = this.#env;
    const local = localReplica.page({ partition, key: this.prefix }, query, wall.ms);
    if (local === DAMAGED || !this.#needsLocalRows) return local;
    return local.page.hasDamagedRows ? DAMAGED : local;
  }

  #count({ rows }: RangePage, totals: RangeTotals): Failed | undefined {
    const { recordBytesMax } = this.#env.config;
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

/** The quorum read of the next page of a prepared range. */
export class RangePageRead extends ReadOperation<RangePage> {
  readonly #onRead: (now: Instant, result: RangePage | Failed) => void;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    query: RangeQuery,
    onRead: (now: Instant, result: RangePage | Failed) => void,
  ) {
    super(env, admitted, new PageRead(env, admitted, query));
    this.#onRead = onRead;
  }

  /** The write is rerouted instead, and reads again. */
  override get isOutdated(): boolean {
    return false;
  }

  /** A write takes effect even if its client leaves. */
  override abandon(): void {}

  giveUp(now: Instant): void {
    this.retire(now);
  }

  protected succeed(now: Instant, page: RangePage): void {
    this.retire(now);
    this.quorumRead.startReadRepair(now, 0);
    this.#onRead(now, page);
  }

  protected override fail(now: Instant, detail: string): void {
    const counts = this.quorumRead.tracker.readFailureCounts;
    this.retire(now);
    this.#onRead(now, failed("QUORUM_NOT_MET", `${detail}; nothing was written`, counts));
  }
}
