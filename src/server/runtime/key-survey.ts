/**
 * Finds the largest keys of this member, and counts its live and expiring keys, by reading its rows
 * in the background. Writes do no work for it, and it runs only while someone asks for its results.
 *
 * It uses a hundredth of the node's time, or all of it while there are no clients. After a survey,
 * the next one waits until that share is restored. A short burst is free, so the results of a small
 * store are usually current. A count reads a keyspace of a few rows itself if they are not.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { type BackgroundJob, SLICE_BYTES } from "../../core/base/background-scheduler.ts";
import { isReserved } from "../../core/model/buckets/catalogue.ts";
import { bucketOf, type Key, kindOf, headerKeyOf } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import {
  keyNameOf,
  largestFirst,
  type MemberTopReport,
  TOP_ENTRIES_MAX,
} from "../../core/node/reports/top-report.ts";
import { isDeadRow, isMarkedRow, rowDeadFromMs } from "../../core/storage/row.ts";
import type {
  EngineReader,
  EngineStats,
  RowEntry,
  ScanPosition,
} from "../../core/storage/engine.ts";
import type { KeyCounts } from "../../net/admin-methods.ts";
import { RESULT_ITEMS_MAX } from "../../net/admin-rules.ts";

const TIME_SHARE = 0.01;
const BURST_MS = 200;
const SLICE_MS = 1;
/** The most rows of one call to the engine. They may be much larger than their keyspace's mean. */
const PAGE_ROWS_MAX = 32;
/** The most rows that one count reads itself. */
const COUNT_ROWS_MAX = 256;
/** A caller waits this long after the start of a survey for its end. */
const WAIT_MS = 100;
/** A survey pauses if nobody has asked for its results for this long. */
const UNWANTED_MS = 120_000;

export interface SurveyedHost {
  readonly id: NodeId;
  /** Undefined once the node has stopped. */
  readonly rows: EngineReader | undefined;
  readonly subsystems: {
    readonly background: { job(kind: "scans"): Pick<BackgroundJob, "isThrottled"> };
    readonly layouts: { readonly misplaced: { mayHave(bucket: string): boolean } };
  };
  layout(): Layout;
  wallMs(): number;
}

/** What a survey has found in one keyspace of one partition. */
interface Tally {
  /** The totals of the engine at the start of the survey. */
  readonly totals: EngineStats;
  /** The Unix time in milliseconds at which the first of the live keys expires. */
  firstExpiryMs: number;
  /** The rows that were read, apart from the misplaced ones. */
  rows: number;
  misplaced: number;
  live: number;
  expiring: number;
  /** The sum of the remaining lifetimes of the expiring keys. */
  ttlMs: number;
}

/** The time that work has used beyond its share. */
class TimeDebt {
  #paidUntil = Number.NEGATIVE_INFINITY;

  charge(now: number, ms: number): void {
    this.#paidUntil = Math.max(this.#paidUntil, now - BURST_MS / TIME_SHARE) + ms / TIME_SHARE;
  }

  waitMs(now: number): number {
    return Math.max(0, this.#paidUntil - now);
  }
}

export class KeySurveys {
  readonly #host: SurveyedHost;
  /** All work delays the next survey, and the work under client load delays the next slice. */
  readonly #allWork: TimeDebt = new TimeDebt();
  readonly #loadedWork: TimeDebt = new TimeDebt();
  #complete: Survey | undefined = undefined;
  #open: Survey | undefined = undefined;
  #running: Promise<void> | undefined = undefined;
  #wantedUntil = 0;

  constructor(host: SurveyedHost) {
    this.#host = host;
  }

  async largeKeys(
    limit: number,
  ): Promise<Pick<MemberTopReport, "largeKeys" | "surveyedShare" | "surveyAgeMs">> {
    const survey = await this.#latest();
    const largeKeys = largestFirst(survey?.largest ?? [], ([, bytes]) => bytes).slice(0, limit);
    return {
      largeKeys: largeKeys.map(([key, bytes]) => ({ ...keyNameOf(key), bytes })),
      surveyedShare: survey?.share ?? 0,
      surveyAgeMs: survey === undefined ? 0 : Math.round(performance.now() - survey.startedAt),
    };
  }

  /**
   * Counts the keys of these keyspaces, or of all that have plain or tuple keys. The engine knows
   * the current number of rows, and the survey knows which share of them is deleted, expired or
   * expiring.
   */
  async count(
    keyspaces: readonly string[] | undefined,
    partitions: readonly number[],
  ): Promise<readonly KeyCounts[]> {
    const wanted = keyspaces && new Set(keyspaces);
    const stored = new Map<string, number[]>();
    for (const partition of new Set(partitions)) {
      for (const name of this.#host.rows?.keyspaces(partition).keys() ?? []) {
        if (!(wanted?.has(name) ?? hasUserKeys(name)) || isReserved(name)) continue;
        if (!stored.get(name)?.push(partition)) stored.set(name, [partition]);
      }
    }
    if (stored.size === 0) return [];
    const { epoch } = this.#host.layout();
    const survey = await this.#latest();
    const { catalogue } = this.#host.layout();
    const hasMoved = [...stored.keys()].some((name) => catalogue.movedAt(bucketOf(name)) > epoch);
    if (hasMoved) return this.count(keyspaces, partitions);
    const reported = [...stored].slice(0, RESULT_ITEMS_MAX);
    const budget = { keys: COUNT_ROWS_MAX, bytes: SLICE_BYTES };
    return reported.map(([keyspace, its]) => this.#countKeyspace(keyspace, its, survey, budget));
  }

  #countKeyspace(
    keyspace: string,
    partitions: readonly number[],
    survey: Survey | undefined,
    budget: { keys: number; bytes: number },
  ): KeyCounts {
    const { rows, subsystems } = this.#host;
    const { catalogue, partitioner } = this.#host.layout();
    const [bucket, only] = [bucketOf(keyspace), partitioner.groupPartitionOf(keyspace)];
    const stored = partitions.flatMap((partition) => {
      const totals = rows?.keyspaces(partition).get(keyspace);
      return totals !== undefined && partition === (only ?? partition) ? { partition, totals } : [];
    });
    // A sharded bucket has its misplaced rows in one partition, which is then its largest.
    const rowsMax =
      only === undefined && subsystems.layouts.misplaced.mayHave(bucket)
        ? (largestFirst(stored, ({ totals }) => totals.keys)[1]?.totals.keys ?? Infinity)
        : Infinity;
    const tallies = survey && survey.epoch >= catalogue.movedAt(bucket) ? survey.tallies : null;
    // Other members may already count a closed bucket in its new partitions.
    const isOpen = !catalogue.isClosed(keyspace as Key);
    const sum = { keyspace, keys: 0, isExact: isOpen, expiring: 0, ttlMs: 0 };
    // An estimate would show a key in a bucket whose only key has just been deleted.
    const isSmall = stored.reduce((all, { totals }) => all + totals.keys, 0) <= PAGE_ROWS_MAX;
    const wallMs = this.#host.wallMs();
    for (const { partition, totals } of stored) {
      let found = tallies?.get(tallyName(partition, keyspace));
      const mayRead = isSmall && totals.keys <= budget.keys && totals.bytes <= budget.bytes;
      if (mayRead && !isCurrent(found, totals, wallMs)) {
        budget.keys -= totals.keys;
        budget.bytes -= totals.bytes;
        found = emptyTally(totals);
        const { entries } = rows!.scan(partition, undefined, PAGE_ROWS_MAX, keyspace);
        const placed = entries.filter(({ key }) => !partitioner.isMisplaced(partition, key));
        found.misplaced = entries.length - placed.length;
        for (const { row } of placed) countRow(found, row, wallMs);
      }
      const isExact = isCurrent(found, totals, wallMs);
      const tally = found?.rows ? found : { rows: 1, live: 1, expiring: 0, ttlMs: 0 };
      const scale = (isExact ? found!.rows : Math.min(totals.keys, rowsMax)) / tally.rows;
      sum.keys += Math.round(tally.live * scale);
      sum.isExact &&= isExact;
      sum.expiring += Math.round(tally.expiring * scale);
      sum.ttlMs += tally.ttlMs * scale;
    }
    return sum;
  }

  /** Starts a survey if one is due. Returns the last complete one, or else the first one. */
  async #latest(): Promise<Survey | undefined> {
    const now = performance.now();
    const { rows } = this.#host;
    this.#wantedUntil = now + UNWANTED_MS;
    if (rows === undefined) return undefined;
    if (this.#open === undefined && this.#allWork.waitMs(now) === 0) {
      this.#open = new Survey(rows, this.#host);
    }
    const open = this.#open;
    if (open === undefined) return this.#complete;
    this.#running ??= this.#run(open).finally(() => (this.#running = undefined));
    const waitMs = open.startedAt + WAIT_MS - now;
    if (waitMs > 0) await Promise.race([this.#running, sleep(waitMs, undefined, { ref: false })]);
    return this.#complete ?? open;
  }

  async #run(survey: Survey): Promise<void> {
    while (this.#host.rows !== undefined && performance.now() < this.#wantedUntil) {
      const startedAt = performance.now();
      let now = startedAt;
      while (survey.share < 1 && now < startedAt + SLICE_MS) {
        survey.readPage();
        now = performance.now();
      }
      const isLoaded = this.#host.subsystems.background.job("scans").isThrottled(now);
      this.#allWork.charge(now, now - startedAt);
      if (isLoaded) this.#loadedWork.charge(now, now - startedAt);
      if (survey.share === 1) {
        this.#complete = survey;
        this.#open = undefined;
        return;
      }
      const waitMs = isLoaded ? this.#loadedWork.waitMs(now) : 0;
      await (waitMs === 0 ? nextTurn() : sleep(waitMs, undefined, { ref: false }));
    }
  }
}

/** One pass over the rows. It starts with the keyspaces that have the largest rows. */
class Survey {
  readonly startedAt: number = performance.now();
  /** The layout epoch at the start. */
  readonly epoch: number;
  readonly tallies: Map<string, Tally> = new Map();
  /** The sizes of the largest keys so far. A scan may return a row twice if it is written. */
  largest: Map<Key, number> = new Map();
  readonly #rows: EngineReader;
  readonly #host: SurveyedHost;
  /** The keyspaces that remain, with the current one last. */
  readonly #spaces: { partition: number; name: string; meanBytes: number }[] = [];
  #position: ScanPosition | undefined = undefined;
  #rowsTotal = 0;
  #rowsRead = 0;
  /** A key must be larger than this to be among the largest. */
  #floorBytes = 0;
  /** The collection whose chunks are being read. Its chunks are adjacent. */
  #collection: { readonly key: Key; bytes: number } | undefined = undefined;

  constructor(rows: EngineReader, host: SurveyedHost) {
    this.#host = host;
    this.#rows = rows;
    this.epoch = host.layout().epoch;
    for (const partition of ownedPartitions(host.layout(), host.id)) {
      for (const [name, { keys, bytes }] of rows.keyspaces(partition)) {
        if (isReserved(name)) continue;
        this.#spaces.push({ partition, name, meanBytes: bytes / keys });
        this.#rowsTotal += keys;
        this.tallies.set(tallyName(partition, name), emptyTally({ keys, bytes }));
      }
    }
    this.#spaces.sort((one, other) => one.meanBytes - other.meanBytes);
  }

  /** It is 1 only at the end, although rows may be added in the meantime. */
  get share(): number {
    return this.#spaces.length === 0 ? 1 : Math.min(0.99, this.#rowsRead / this.#rowsTotal);
  }

  readPage(): void {
    const { partition, name, meanBytes } = this.#spaces.at(-1)!;
    const limit = Math.min(PAGE_ROWS_MAX, Math.ceil(SLICE_BYTES / meanBytes));
    const { entries, next } = this.#rows.scan(partition, this.#position, limit, name);
    this.#rowsRead += entries.length;
    const { partitioner } = this.#host.layout();
    const placed = entries.filter(({ key }) => !partitioner.isMisplaced(partition, key));
    const tally = this.tallies.get(tallyName(partition, name))!;
    tally.misplaced += entries.length - placed.length;
    if (kindOf(name) === "chunk") this.#onChunks(partition, placed);
    else this.#onKeys(tally, placed);
    this.#position = next;
    if (next !== undefined) return;
    this.#endCollection(partition);
    this.#spaces.pop();
  }

  #onKeys(tally: Tally, entries: readonly RowEntry[]): void {
    const wallMs = this.#host.wallMs();
    for (const { key, row } of entries) {
      // The header of a large collection counts together with its chunks.
      if (countRow(tally, row, wallMs) && !isMarkedRow(row)) this.#offer(key, row.length);
    }
  }

  #onChunks(partition: number, entries: readonly RowEntry[]): void {
    for (const { key: chunk, row } of entries) {
      const key = headerKeyOf(chunk);
      if (key !== this.#collection?.key) this.#endCollection(partition);
      this.#collection ??= { key, bytes: 0 };
      if (!isDeadRow(row, 0)) this.#collection.bytes += row.length;
    }
  }

  #endCollection(partition: number): void {
    if (this.#collection === undefined) return;
    const { key, bytes } = this.#collection;
    this.#collection = undefined;
    const header = this.#rows.get(partition, key);
    if (typeof header !== "object" || !isMarkedRow(header)) return;
    if (!isDeadRow(header, this.#host.wallMs())) this.#offer(key, bytes + header.length);
  }

  #offer(key: Key, bytes: number): void {
    if (bytes <= this.#floorBytes) return;
    if (this.largest.set(key, bytes).size < 2 * TOP_ENTRIES_MAX) return;
    const kept = largestFirst(this.largest, ([, size]) => size).slice(0, TOP_ENTRIES_MAX);
    this.largest = new Map(kept);
    this.#floorBytes = kept.at(-1)![1];
  }
}

function emptyTally(totals: EngineStats): Tally {
  return { totals, firstExpiryMs: Infinity, rows: 0, misplaced: 0, live: 0, expiring: 0, ttlMs: 0 };
}

/** Returns whether the row is that of a live key. */
function countRow(tally: Tally, row: Uint8Array, wallMs: number): boolean {
  const ttlMs = rowDeadFromMs(row) - wallMs;
  tally.rows++;
  if (ttlMs <= 0) return false;
  tally.live++;
  if (ttlMs !== Infinity) {
    tally.expiring++;
    tally.ttlMs += ttlMs;
    tally.firstExpiryMs = Math.min(tally.firstExpiryMs, wallMs + ttlMs);
  }
  return true;
}

/** Whether all rows were read, and no key has been added, deleted or has expired since. */
function isCurrent(
  tally: Tally | undefined,
  { keys, bytes }: EngineStats,
  wallMs: number,
): boolean {
  if (tally === undefined) return false;
  const { rows, misplaced, totals, firstExpiryMs } = tally;
  const isUnchanged = totals.keys === keys && totals.bytes === bytes;
  return rows + misplaced === keys && isUnchanged && wallMs < firstExpiryMs;
}

function hasUserKeys(keyspace: string): boolean {
  return keyspace !== "" && (kindOf(keyspace) === "plain" || kindOf(keyspace) === "tuple");
}

function ownedPartitions(layout: Layout, id: NodeId): readonly number[] {
  const all = Array.from({ length: layout.partitionCount }, (_, partition) => partition);
  return all.filter((partition) => layout.owners(partition).includes(id));
}

function tallyName(partition: number, name: string): string {
  return `${partition} ${name}`;
}
