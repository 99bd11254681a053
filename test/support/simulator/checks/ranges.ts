/**
 * Checker `ranges`: the pages of a range are in order, and have no duplicate, gap or deleted value.
 *
 *     order, no duplicate   each key is in bounds and follows the previous one, across pages
 *     nothing invented      each value was written to its key
 *     no gap                a page has every acknowledged value that no write has replaced
 *     nothing deleted       a page has no value that an acknowledged write replaced or deleted
 *
 * The last two apply to the same writes as `regular-reads` does for a get: those that were
 * acknowledged before the page was requested, by replicas that it must overlap. Each client reads
 * one range at a time. A page may lack a value whose newer sibling had expired by its response (see
 * `inherited-expiries.ts`).
 */
import { utf8Decode } from "#src/core/base/utf8.ts";
import { contains } from "#src/core/model/causality/context.ts";
import { type CausalRecord, type Dot, REGISTER } from "#src/core/model/causality/record.ts";
import { type Key, kindOf } from "#src/core/model/keys/key.ts";
import { formatUserKey } from "#src/core/model/keys/tuple.ts";
import type { RangeQuery, RangeResult } from "#src/core/protocol/range.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { AcknowledgedWrites } from "./acknowledged-writes.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { InheritedExpiries } from "./storage/inherited-expiries.ts";
import { RefillTracker } from "./storage/refill-tracker.ts";
import { observeSentRows } from "./storage/sent-rows.ts";
import { deltaOf, isSuperseded, recordOf, sameDot, valueOf } from "./storage/stored-records.ts";

/** Everything that any node has stored or sent for a key. */
interface KeyVersions {
  /** A retry gives a value several dots. */
  readonly dotsByValue: Map<string, Dot[]>;
  joined: CausalRecord;
}

interface Expected {
  readonly key: Key;
  readonly writes: readonly HistoryEntry[];
  readonly lossCount: number;
}

export function ranges(run: RunView): Checker {
  return new RangesChecker(run);
}

class RangesChecker extends BaseChecker {
  readonly id = "ranges";
  readonly rule = "a range is in order, and has no duplicate, gap or deleted value";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #acknowledged: AcknowledgedWrites = new AcknowledgedWrites(
    this.run,
    this.#losses,
    this.track(new RefillTracker(this.run)),
  );
  readonly #inherited: InheritedExpiries = this.track(new InheritedExpiries(this.run));
  readonly #versions: Map<Key, KeyVersions> = new Map();
  readonly #expected: Map<HistoryEntry, readonly Expected[]> = new Map();
  /** The first query of each client's unfinished range, and where its last page ended. */
  readonly #unfinished: Map<string, { readonly query: RangeQuery; readonly next: string }> =
    new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (_node, writes) => {
        for (const { key, row } of writes) {
          if (kindOf(key) === "tuple" && row !== undefined) this.#onRecord(key, recordOf(row)!);
        }
      },
      // A coordinator with a full disk sends writes that it has not stored.
      ...observeSentRows(({ key, delta }) => this.#onRecord(key, deltaOf(delta))),
      onReply: (entry) => {
        const isWrite = entry.operation === "put" || entry.operation === "delete";
        if (!isWrite || entry.status !== "ok" || entry.context === undefined) return;
        if (!this.#losses.durableLossSince(entry)) this.#acknowledged.add(entry);
      },
      onRangeInvoke: (entry) => this.#onInvoke(entry),
      onRange: (entry, result) => {
        if (result !== undefined) this.#check(entry, result);
        this.#expected.delete(entry);
      },
    });
  }

  #onRecord(key: Key, record: CausalRecord): void {
    const versions = this.#versions.get(key) ?? { dotsByValue: new Map(), joined: record };
    this.#versions.set(key, versions);
    versions.joined = versions.joined.join(record);
    for (const dot of record.dots) {
      const dots: Dot[] = versions.dotsByValue.get(valueOf(dot)) ?? [];
      if (!dots.some((known) => sameDot(known, dot))) dots.push(dot);
      versions.dotsByValue.set(valueOf(dot), dots);
    }
  }

  #onInvoke(read: HistoryEntry): void {
    const keys = [...this.#versions.keys()].filter((key) => key.startsWith(read.key));
    const expected = keys.map((key) => ({
      key,
      writes: this.#acknowledged.writesFor(read, key),
      lossCount: this.#acknowledged.lossCount(key),
    }));
    this.#expected.set(read, expected);
  }

  #check(read: HistoryEntry, { entries, next }: RangeResult): void {
    const { query, next: after } = this.#unfinished.get(read.client) ?? { query: read.range! };
    if (next === undefined) this.#unfinished.delete(read.client);
    else this.#unfinished.set(read.client, { query, next });
    const follows = (suffix: string, other: string | undefined): boolean =>
      other === undefined || (query.reverse ? suffix < other : suffix > other);
    const isInPage = (suffix: string): boolean =>
      suffix >= query.from &&
      suffix < query.to &&
      follows(suffix, after) &&
      (next === undefined || !follows(suffix, next));
    if (entries.length > query.limit) this.#report(read, read.key, "exceeds its limit");
    if (next !== undefined && !isInPage(next)) this.#report(read, read.key, "does not advance");
    const returned = new Map<Key, readonly string[]>();
    for (const [index, { suffix, values }] of entries.entries()) {
      const key = (read.key + suffix) as Key;
      const texts = values.map((value) => utf8Decode(value)!);
      returned.set(key, texts);
      if (!isInPage(suffix) || !follows(suffix, entries[index - 1]?.suffix)) {
        this.#report(read, key, "returns the key twice, out of order or out of bounds");
      }
      if (texts.some((text) => this.#versions.get(key)?.dotsByValue.has(text) !== true)) {
        this.#report(read, key, "returns a value that was not written to the key");
      }
    }
    for (const { key, writes, lossCount } of this.#expected.get(read)!) {
      if (!isInPage(key.slice(read.key.length))) continue;
      // An entry without values is left to a get, which `regular-reads` checks.
      const values = returned.get(key);
      const isIntact = values?.length !== 0 && this.#acknowledged.lossCount(key) === lossCount;
      for (const write of writes) {
        if (this.counts(isIntact)) this.#checkWrite(read, write, values ?? []);
      }
    }
  }

  #checkWrite(read: HistoryEntry, write: HistoryEntry, values: readonly string[]): void {
    const { dotsByValue, joined } = this.#versions.get(write.key)!;
    const isCovered = (dot: Dot): boolean => contains(write.context!, dot, dot.n);
    for (const value of values) {
      if (value === write.value || dotsByValue.get(value)?.every(isCovered) !== true) continue;
      this.#report(read, write.key, `returns ${value}, which write ${write.sequence} removed`);
    }
    const isLive = (dotsByValue.get(write.value ?? "") ?? []).some((dot) => {
      const lasts = dot.kind === REGISTER && !this.#inherited.mayHaveExpired(write.key, dot);
      return lasts && isCovered(dot) && !isSuperseded(joined, dot);
    });
    const isShown = values.includes(write.value!);
    if (isLive && !isShown) this.#report(read, write.key, `misses ${write.value}`);
  }

  #report(read: HistoryEntry, key: Key, problem: string): void {
    this.violations.push(
      `${read.bucket}/${formatUserKey(key)}: the range of ${read.client} at ${read.node} with ` +
        `r ${read.r}, requested at ${read.invokedAt} ms, ${problem}`,
    );
  }
}
