/**
 * The keys that a program lists. A run reads pages of the rows that this node knows. Their bounds
 * are then prepared as ranges, and the run may commit if each page still has the same keys. See
 * docs/internals/listings.md.
 */
import type { Steps } from "../base/steps.ts";
import { recordBytes } from "../model/causality/record-codec.ts";
import { isDead } from "../model/causality/register.ts";
import { type DataType, dataTypeOf } from "../model/crdt/data-type.ts";
import { boundAfter, bucketOf, type Key, type KeyBounds, keyspace } from "../model/keys/key.ts";
import { ATOMIC_ITEMS_MAX } from "../protocol/atomic-batch.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { checkRangePrefix, RANGE_ROWS_MAX } from "../protocol/range.ts";
import type { ListedKeys, ListQuery } from "../protocol/transaction.ts";
import { DAMAGED } from "../storage/engine.ts";
import { COMMIT_ROWS_MAX, type DraftKey } from "./draft.ts";
import { damagedRow } from "./local-rows.ts";
import type { ListedRange, RunWatch } from "./open-keys.ts";
import type { PlannedWrite } from "./plan.ts";
import type { DeclaredRange } from "./prepared-range.ts";

/** The keys within the bounds, without the changes of the run. */
interface StoredPage extends KeyBounds {
  readonly types: ReadonlyMap<Key, DataType>;
  readonly expired: readonly Key[];
  readonly rows: number;
  readonly bytes: number;
}

/** The listings of one run. */
export class ProgramListings {
  /** The keys that a commit log must delete before the run may treat them as absent. */
  readonly expired: Set<Key> = new Set();
  /** A key whose local row needs a repair before it can be listed. */
  damagedKey: Key | undefined = undefined;
  readonly #wallMs: number;
  readonly #write: PlannedWrite;
  readonly #prefix: Key;
  /** All runs of a program share these, so no part is read twice. They are sorted and disjoint. */
  readonly #ranges: DeclaredRange[];
  readonly #pages: Map<string, StoredPage> = new Map();
  /** The bounds of the pages. Small pages that follow each other share one quorum read. */
  readonly #undeclared: { from: string; to: string; rows: number }[] = [];
  readonly #watch: RunWatch;
  /** Other writes wait for these bounds, so that the pages keep their keys until the commit. */
  readonly #held: ListedRange[] = [];
  #rows = 0;
  #bytes = 0;

  constructor(write: PlannedWrite, ranges: DeclaredRange[], wallMs: number, watch: RunWatch) {
    this.#watch = watch;
    this.#wallMs = wallMs;
    this.#write = write;
    this.#ranges = ranges;
    this.#prefix = keyspace(bucketOf(write.admitted.rowId.key), "plain") as Key;
  }

  list(query: ListQuery, mayWrite: boolean, opened: Iterable<DraftKey>): ListedKeys | Failed {
    const problem = checkRangePrefix(this.#write.env.layout().partitioner, this.#prefix);
    if (problem !== undefined) return failed("INVALID_REQUEST", problem);
    const page = query.isChecked ? this.#checkedPage(query) : this.#read(query, query.limit);
    if ("kind" in page) return page;
    const types = new Map(page.types);
    const [from, to] = [this.#prefix + page.from, this.#prefix + page.to];
    if (query.isChecked) this.#hold(from, to, mayWrite);
    for (const { key, view } of opened) {
      if (key < from || key >= to) continue;
      if (view.dataType === undefined) types.delete(key);
      else types.set(key, view.dataType);
    }
    const keys = [...types].sort((one, other) => (one[0] < other[0] ? -1 : 1));
    return { keys, next: page.to < query.to ? page.to : undefined };
  }

  #hold(from: string, to: string, mayWrite: boolean): void {
    const { env, keys } = this.#write;
    const hold = keys.holds.holdFor(mayWrite);
    const earlier = this.#held.findLast((each) => {
      return each.hold === hold && from >= each.from && from <= each.to;
    });
    if (earlier === undefined) {
      const range = { from, to, hold, watch: this.#watch };
      this.#held.push(range);
      env.openKeys.listed.add(range);
    } else if (to > earlier.to) earlier.to = to;
  }

  close(): void {
    for (const range of this.#held) this.#write.env.openKeys.listed.delete(range);
  }

  /** Returns the ranges to prepare, once the run has ended. */
  ranges(): readonly DeclaredRange[] {
    for (const listed of this.#undeclared.splice(0)) {
      for (const bounds of this.#gapsIn(listed)) {
        const firstPage = { ...bounds, reverse: false, limit: RANGE_ROWS_MAX };
        const at = this.#ranges.findLastIndex((range) => range.bounds.from < bounds.from) + 1;
        this.#ranges.splice(at, 0, { key: this.#prefix, bounds, firstPage });
      }
    }
    return this.#ranges;
  }

  /** Whether the prepared ranges cover every page, and it still has the same keys and types. */
  *isCurrent(): Steps<boolean> {
    for (const page of this.#pages.values()) {
      if (this.#gapsIn(page).length > 0) return false;
      const current = this.#read(page, RANGE_ROWS_MAX);
      if ("kind" in current || current.to !== page.to) return false;
      const isSame =
        current.types.size === page.types.size &&
        [...current.types].every(([key, type]) => page.types.get(key) === type) &&
        current.expired.every((key) => this.expired.has(key));
      if (!isSame) return false;
      yield Math.max(1, current.rows);
    }
    return true;
  }

  #checkedPage(query: ListQuery): StoredPage | Failed {
    const { from, to, limit } = query;
    const id = JSON.stringify([from, to, limit]);
    const cached = this.#pages.get(id);
    if (cached !== undefined) return cached;
    // Deletes would otherwise move the end of the page beyond the prepared ranges in every run.
    const preparedTo = this.#gapsIn(query)[0]?.from ?? to;
    const page = this.#read({ from, to: preparedTo > from ? preparedTo : to }, limit);
    if ("kind" in page) return page;
    this.#pages.set(id, page);
    for (const key of page.expired) this.expired.add(key);
    const last = this.#undeclared.at(-1);
    const follows = last !== undefined && from >= last.from && from <= last.to;
    if (follows && last.rows + page.rows <= RANGE_ROWS_MAX / 2) {
      last.rows += page.rows;
      if (page.to > last.to) last.to = page.to;
    } else this.#undeclared.push({ from, to: page.to, rows: page.rows });
    return this.#count(page) ?? page;
  }

  #count({ rows, bytes }: StoredPage): Failed | undefined {
    const { recordBytesMax } = this.#write.env.config;
    // A page may start with the last key of the one before it.
    this.#rows += Math.max(1, rows - 1);
    this.#bytes += bytes;
    const ranges = Math.max(this.#undeclared.length, this.#ranges.length);
    const fits = this.#rows <= COMMIT_ROWS_MAX && this.#bytes <= recordBytesMax;
    if (fits && ranges <= ATOMIC_ITEMS_MAX) return undefined;
    const detail =
      `the transaction lists more than ${COMMIT_ROWS_MAX} keys, including deleted ones, ` +
      `${ATOMIC_ITEMS_MAX} ranges or ${recordBytesMax} bytes (request.recordBytesMax); nothing ` +
      "was written, so start the pattern with a longer prefix, or use one SCAN per transaction";
    return failed("VALUE_TOO_LARGE", detail);
  }

  #read({ from, to }: KeyBounds, limit: number): StoredPage | Failed {
    const { env, admitted, keys } = this.#write;
    const query = { from, to, reverse: false, limit };
    const page = keys.ranges.knownPage(this.#prefix, query, this.#wallMs);
    if (page === DAMAGED) return damagedRow(env);
    const hasLog = admitted.rules.isLinearizable;
    const types = new Map<Key, DataType>();
    const expired: Key[] = [];
    let [rows, bytes] = [0, 0];
    for (const { suffix, record, isDamaged } of page.rows) {
      const key = (this.#prefix + suffix) as Key;
      if (isDamaged) {
        this.damagedKey = key;
        return damagedRow(env);
      }
      const type = dataTypeOf(record, this.#wallMs);
      if (type !== undefined && types.size === limit) break;
      if (type !== undefined) types.set(key, type);
      else if (hasLog && !record.isTombstone && isDead(record, this.#wallMs)) expired.push(key);
      rows++;
      bytes += suffix.length + recordBytes(record);
    }
    const isFull = page.isFull || rows < page.rows.length;
    const end = isFull ? boundAfter(page.rows[rows - 1]!.suffix) : to;
    return { from, to: end, types, expired, rows, bytes };
  }

  /** Returns the parts of the bounds that no range covers. */
  #gapsIn({ from, to }: KeyBounds): KeyBounds[] {
    const gaps: KeyBounds[] = [];
    let start = from;
    for (const range of this.#ranges) {
      if (range.bounds.from >= to) break;
      if (range.bounds.from > start) gaps.push({ from: start, to: range.bounds.from });
      const end = this.#write.keys.ranges.endOf(range);
      if (end > start) start = end;
    }
    return start < to ? [...gaps, { from: start, to }] : gaps;
  }
}
