/**
 * `index-queries` and `unique-indexes` judge secondary indexes. Their evidence is the history of
 * the clients and the rows of the keys. They evaluate documents by themselves, and never read an
 * index.
 *
 * `index-queries`, for each query that has read all of its pages:
 *
 *     matches    each returned value is within the selection, and the values are in order
 *     complete   it has read every key whose matching value was acknowledged by a majority of the
 *                replicas before it began, and is still stored when it ends
 *     returned   a key that had the same matching value at each read is returned exactly once
 *
 * A query may miss a value whose newer sibling had expired by its end (`inherited-expiries.ts`).
 *
 * `unique-indexes`: once a put is acknowledged, no other key in the scope of a unique index has its
 * value in that field. Only a linearizable bucket has such an index.
 */
import { type CausalRecord, KEY_TTL, REGISTER } from "#src/core/model/causality/record.ts";
import { bucketOf, type Key, kindOf, partitionKeyOf } from "#src/core/model/keys/key.ts";
import { formatUserKey } from "#src/core/model/keys/tuple.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { type CommandEntry, writesOf } from "#src/sim/cluster/commands.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { type IndexQueryRecord, parseDocument } from "#src/sim/cluster/index-history.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { InheritedExpiries } from "./storage/inherited-expiries.ts";
import { hintOf, mergedRecord, valueOf } from "./storage/stored-records.ts";

export const indexQueries: CheckerFactory = (run) => new QueryChecker(run);
export const uniqueIndexes: CheckerFactory = (run) => new UniqueChecker(run);

abstract class IndexChecker extends BaseChecker {
  protected readonly losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #inherited: InheritedExpiries = this.track(new InheritedExpiries(this.run));
  /** The acknowledged puts of documents, by their value. */
  protected readonly puts: Map<string, HistoryEntry> = new Map();
  protected readonly keys: Set<Key> = new Set();

  constructor(run: RunView) {
    super(run);
    const add = (put: HistoryEntry): void => {
      if (put.status !== "ok" || put.ttlMs !== 0 || !parseDocument(put.value)) return;
      this.puts.set(put.value!, put);
      this.keys.add(put.key);
      this.onPut?.(put);
    };
    this.observe({ onReply: add, onCommand: (entry) => putsOf(entry).forEach(add) });
  }

  protected onPut?(put: HistoryEntry): void;

  /** Returns the puts whose values no node has seen replaced. */
  protected livePuts(key: Key): readonly HistoryEntry[] {
    const { run } = this;
    // The hints of a removed node are never delivered, and the rows may have pruned their dots.
    const hints = run.layout.nodes.flatMap(({ id }) => hintOf(run.hint(id, key))?.record ?? []);
    const rows = mergedRecord(run, key);
    const all = hints.reduce((record: CausalRecord, hint) => record.join(hint), rows);
    // The TTL of a key, or a concurrent part of a collection, can hide its documents.
    if (all.dots.some(({ kind, path }) => kind === KEY_TTL || path !== "")) return [];
    const values = all.dots
      .filter((dot) => dot.kind === REGISTER && !this.#inherited.mayHaveExpired(key, dot))
      .map(valueOf);
    return values.flatMap((value) => this.puts.get(value) ?? []);
  }

  /** Whether a majority of the replicas had the put, and at most one of them has lost data. */
  protected isOnMajority(put: HistoryEntry): boolean {
    const { receipt, key, bucket, attempts } = put;
    const losses = countSince(put, this.losses.durableLossTimes(key));
    const replicas = this.run.replicas(key).length;
    if (losses > (replicas > 2 ? 1 : 0)) return false;
    // An earlier attempt may have stored the value under another dot, on fewer replicas.
    if (attempts.length > 1) return false;
    const stored = receipt!.stored.toString(2).replaceAll("0", "").length;
    const isCounted = receipt!.hinted === 0 && Math.min(stored, receipt!.needed) * 2 > replicas;
    return bucket === "linearizable" || isCounted;
  }
}

function countSince({ invokedAt }: HistoryEntry, times: readonly number[]): number {
  return times.filter((at) => at >= invokedAt).length;
}

/** Describes each text that a command may have written as a put of its own. */
function putsOf(entry: CommandEntry): readonly HistoryEntry[] {
  return writesOf(entry).flatMap(([write]) => {
    const key = keyIn(entry.call.bucket, write.key);
    return (write.kind === "mutate" ? write.steps : [write]).flatMap((step) => {
      if (!("value" in step)) return [];
      const ttlMs = "ttlMs" in step && step.ttlMs !== Infinity ? (step.ttlMs ?? 0) : 0;
      return { ...entry.call, key, value: step.value, ttlMs };
    });
  });
}

class QueryChecker extends IndexChecker {
  readonly id = "index-queries";
  readonly rule = "A query of an index sees every acknowledged write, and returns only matches.";

  constructor(run: RunView) {
    super(run);
    this.observe({ onIndexQuery: (query) => this.#check(query) });
  }

  #check(query: IndexQueryRecord): void {
    const { bucket, field, start, end, reverse, invokedAt, reads, pages } = query;
    const report = (key: Key, problem: string): void => {
      const selection = `${field} ${start} to ${end}`;
      this.violations.push(`the query of ${selection} ${problem} ${bucket}/${formatUserKey(key)}`);
    };
    const sortValueOf = (value: string | undefined): number | undefined => {
      const selected = [parseDocument(value)?.[field] ?? []]
        .flat()
        .filter((each) => each >= start && each < end);
      if (selected.length === 0) return undefined;
      return reverse ? -Math.max(...selected) : Math.min(...selected);
    };
    const matches = pages.flat();
    for (const [at, { key, value }] of matches.entries()) {
      this.checked++;
      const [own, before] = [sortValueOf(value), sortValueOf(matches[at - 1]?.value)];
      if (own === undefined) report(key, "returned no match for");
      else if (own < (before ?? -Infinity)) report(key, "has the wrong place for");
    }
    for (const key of [...this.keys].filter((each) => bucketOf(each) === bucket)) {
      const live = this.livePuts(key);
      const put = live.find((each) => {
        const isBefore = each.completedAt! < invokedAt && this.isOnMajority(each);
        return isBefore && sortValueOf(each.value) !== undefined;
      });
      if (put === undefined) continue;
      this.checked++;
      const read = reads.get(key) ?? [];
      const count = matches.filter((match) => match.key === key).length;
      if (read.length === 0) report(key, `has missed ${put.value} in`);
      else if (read.every((value) => value === put.value) && count !== 1) {
        report(key, `has ${count} results for`);
      }
    }
  }
}

class UniqueChecker extends IndexChecker {
  readonly id = "unique-indexes";
  readonly rule = "No two keys get the same value in a unique index.";

  protected override onPut(put: HistoryEntry): void {
    const { run, losses } = this;
    const bucket = bucketOf(put.key);
    const settings = run.layout.catalogue.get(bucket);
    if (settings?.indexes?.["byName"] === undefined) return;
    if (!this.livePuts(put.key).includes(put)) return;
    const { name } = parseDocument(put.value)!;
    if (name === undefined) return;
    for (const key of this.keys) {
      const isNear = kindOf(key) === "tuple" && partitionKeyOf(key) === partitionKeyOf(put.key);
      const isInScope = bucketOf(key) === bucket && (Boolean(settings.group) || isNear);
      if (key === put.key || !isInScope) continue;
      this.checked++;
      const other = this.livePuts(key).find((each) => parseDocument(each.value)!.name === name);
      if (other === undefined || countSince(other, losses.durableLossTimes(key)) > 0) continue;
      this.violations.push(`${put.value} and ${other.value} have the same name in ${bucket}`);
    }
  }
}
