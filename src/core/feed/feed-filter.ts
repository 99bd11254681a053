/**
 * Turns the merged entries of a bucket's journals into the writes that a consumer gets. Commits
 * pass once and in order (`commit-sequences.ts`). Any other entry is that of a Dynamo bucket
 * (`dynamo-filter.ts`). Where the entries change from one kind to the other, the feed has a gap.
 */
import { hash64 } from "../base/hashes/hash.ts";
import { binaryToBytes } from "../base/utf8.ts";
import type { DataType } from "../model/crdt/data-type.ts";
import type { Key } from "../model/keys/key.ts";
import type { CommitId, JournalEntry } from "../journal/entry.ts";
import { CommitSequences } from "./commit-sequences.ts";
import type { FeedPosition, FilterState } from "./cursor.ts";
import { DeliveredStates } from "./delivered-states.ts";
import { DynamoFilter, type Verdict } from "./dynamo-filter.ts";
import type { MergedEntries } from "./journal-merge.ts";
import { decodeFeedRow, type FeedRow, type KeyChange, keyChangesOf } from "./key-changes.ts";

/** One atomic write, the result of a read, or the gap at a change of the bucket's kind. */
export interface FeedWrite {
  readonly kind: "write" | "read" | "gap";
  readonly time: number;
  /** Set if the write is a group of a commit log. */
  readonly commit: CommitId | undefined;
  readonly rows: readonly FeedRow[];
  readonly changes: readonly KeyChange[];
  /** Returns a position from which a reader gets this write again, or needs only the later ones. */
  readonly position: (isDone: boolean) => FeedPosition;
}

/** Asks for the present value of a key, or for some parts and the expiry of its collection. */
export interface FeedRead {
  readonly key: Key;
  readonly dataType: DataType;
  readonly names: Set<string>;
  /** The expiry that an entry has shown, or 0 if an entry has removed the expired value. */
  expiresMs: number | undefined;
}

export interface FeedRound {
  /** The caller reads these from a majority of the replicas. */
  readonly reads: readonly FeedRead[];
  /** Takes the result of each read, and returns what the caller must deliver. */
  readonly finish: (results: readonly KeyChange[], wallMs: number) => readonly FeedWrite[];
}

interface Doubt extends Verdict {
  /** The position before the entry. */
  readonly position: () => FeedPosition;
}

const NO_WRITE = { commit: undefined, rows: [], changes: [] } as const;
const READ_ORDER: readonly KeyChange["kind"][] = ["removal", "collection", "value"];
const READ_SEEDS = { high: 0x7265_6164, low: 0x6665_6564 };

export class FeedFilter {
  readonly delivered: DeliveredStates = new DeliveredStates();
  readonly #commits: CommitSequences;
  readonly #startedAt: number;
  /** It is undefined while the entries are those of a linearizable bucket. */
  #dynamo: DynamoFilter | undefined;
  #readCount = 0;

  constructor({ time, isLinearizable, startedAt, sequences }: FeedPosition) {
    this.#commits = new CommitSequences(sequences);
    this.#startedAt = startedAt;
    this.#dynamo = isLinearizable ? undefined : new DynamoFilter(time);
  }

  get state(): FilterState {
    return this.#snapshot()();
  }

  /** The size of the records that the filter remembers. */
  get bytes(): number {
    return this.#dynamo?.bytes ?? 0;
  }

  begin(merged: MergedEntries): FeedRound {
    const { entries } = merged;
    const writes: FeedWrite[] = [];
    let doubts: Doubt[] = [];
    const positionAt = (time: number): (() => FeedPosition) => {
      const state = this.#snapshot();
      // A reader that resumed after an entry in doubt would never make its read.
      return doubts[0]?.position ?? (() => merged.positionAt(time, state()));
    };
    for (const [at, entry] of entries.entries()) {
      const { time, commit } = entry;
      if (commit !== undefined && this.#isOld(entry, commit)) continue;
      if ((commit === undefined) === (this.#dynamo === undefined)) {
        this.#dynamo = commit === undefined ? new DynamoFilter(time) : undefined;
        this.delivered.clear();
        doubts = [];
        writes.push({ ...NO_WRITE, kind: "gap", time, position: positionAt(time - 1) });
      }
      const before = positionAt(time - 1);
      const verdict = commit === undefined ? this.#dynamo!.judge(entry) : this.#pass(entry, commit);
      if (verdict === undefined) continue;
      const { rows, isPassed, read } = verdict;
      if (read !== "never") doubts.push({ ...verdict, position: before });
      if (!isPassed) continue;
      const changes = keyChangesOf(rows);
      if (commit === undefined) for (const change of changes) this.delivered.add(change);
      const after = positionAt(entries[at + 1]?.time === time ? time - 1 : time);
      const position = (isDone: boolean): FeedPosition => (isDone ? after() : before());
      writes.push({ kind: "write", time, commit, rows, changes, position });
    }
    const { time } = merged.positionAt(Infinity, this.state);
    this.#dynamo?.endRound(time);
    const reads = this.#readsFor(doubts);
    const finish: FeedRound["finish"] = (results, wallMs) => {
      const changes = results.flatMap((result, at) => {
        return this.#newsOf(result, reads[at]!, time, wallMs) ?? [];
      });
      changes.sort((left, right) => READ_ORDER.indexOf(left.kind) - READ_ORDER.indexOf(right.kind));
      const end = merged.positionAt(Infinity, this.state);
      const found = changes.map((change, at): FeedWrite => {
        const isLast = at === changes.length - 1;
        const position = (isDone: boolean) => (isDone && isLast ? end : doubts[0]!.position());
        return { ...NO_WRITE, kind: "read", time, changes: [change], position };
      });
      return writes.concat(found);
    };
    return { reads, finish };
  }

  /** Takes constant time, because every write needs a snapshot and few of them are ever read. */
  #snapshot(): () => FilterState {
    const [isLinearizable, startedAt] = [this.#dynamo === undefined, this.#startedAt];
    const sequences = this.#commits.snapshot();
    return () => ({ isLinearizable, startedAt, sequences: sequences() });
  }

  /** A partition without a sequence had no commit in flight when the feed started. */
  #isOld({ stamp }: JournalEntry, commit: CommitId): boolean {
    const commits = this.#commits;
    return commits.knows(commit.partition) ? commits.has(commit) : stamp <= this.#startedAt;
  }

  #pass(entry: JournalEntry, commit: CommitId): Verdict {
    this.#commits.add(commit);
    // A leader also commits a row that it has not changed, if the replicas differ in it.
    const rows = entry.rows
      .flatMap((row) => decodeFeedRow(row) ?? [])
      .filter(({ paths, record }) => paths.length > 0 || record.isTombstone);
    return { rows, isPassed: rows.length > 0, read: "never" };
  }

  /** The entries of one round share a single read of each value and each collection. */
  #readsFor(doubts: readonly Doubt[]): readonly FeedRead[] {
    const reads = new Map<string, FeedRead>();
    for (const { rows, read: when } of doubts) {
      for (const shown of keyChangesOf(rows)) {
        const change = when === "always" ? shown : this.delivered.newsOf(shown);
        if (change === undefined) continue;
        const { key } = change;
        const dataType = change.kind === "collection" ? change.dataType : "text";
        const name = `${dataType} ${key}`;
        const read = reads.get(name) ?? { key, dataType, names: new Set(), expiresMs: undefined };
        reads.set(name, read);
        if (change.kind !== "removal") read.expiresMs = change.expiresMs ?? read.expiresMs;
        else read.expiresMs = change.isExpiry ? 0 : undefined;
        if (change.kind !== "collection") continue;
        for (const part of change.parts.keys()) read.names.add(part);
      }
    }
    return [...reads.values()];
  }

  #newsOf(result: KeyChange, read: FeedRead, time: number, wallMs: number): KeyChange | undefined {
    const news = this.delivered.newsOf(result);
    if (news === undefined) return undefined;
    this.delivered.add(news);
    // A read gets an ID of its own, or a consumer could drop it as a repetition of its write.
    const name = binaryToBytes(`${time} ${this.#readCount++} ${news.key}`);
    const id = hash64(name, 0, name.length, READ_SEEDS);
    const isExpiry = news.kind === "removal" && (read.expiresMs ?? Infinity) <= wallMs;
    return isExpiry ? { ...news, id, isExpiry } : { ...news, id };
  }
}
