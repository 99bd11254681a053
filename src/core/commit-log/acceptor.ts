/**
 * A holder's votes on the commit logs.
 *
 * A leader proposes an entry only after the previous one is chosen. The acceptor merges that one
 * into its rows before it stores the new one. Once an entry is chosen, a majority therefore has the
 * previous one in its rows, where every quorum read finds it, and no log needs it any more.
 *
 * A promise or an acceptance is reported only once it is durable. The rows are written first, so
 * they are durable by then too.
 *
 * A large entry is merged in slices, over several turns of the event loop. That needs no further
 * rule on an acceptor, because a crash or a full disk can also leave it with a part of an entry.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { advance, complete, type Steps } from "../base/steps.ts";
import type { Key } from "../model/keys/key.ts";
import { isHigherBallot, isSameBallot } from "../protocol/ballot.ts";
import type { LogRow } from "../journal/written-row.ts";
import type { RowDelta } from "../protocol/messages.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { LogStore } from "./log-store.ts";
import {
  type AcceptorRequest,
  type AcceptorResponse,
  type LogAccept,
  type LogEntry,
  type LogRejection,
} from "./messages.ts";
import type { ReplySearch } from "./reply-search.ts";

/** This node's rows. The methods that write return false if the disk has no space. */
export interface ChosenRows {
  isJournaled(rows: readonly LogRow[]): boolean;
  /** Adds a group of a chosen entry to the journals. Its rows must be merged next. */
  journalChosen(
    commit: { readonly partition: number; readonly sequence: number },
    rows: readonly LogRow[],
    stamp: number,
    canUseReserve: boolean,
  ): Steps<boolean>;
  mergeChosen(partition: number, rows: readonly RowDelta[], canUseReserve: boolean): boolean;
  /** Merges the changes that this node has planned from its current rows. */
  storeChosen(partition: number, changes: readonly RowChange[], canUseReserve: boolean): boolean;
  /** Counts the changes that were not merged, because their row is damaged. */
  readonly skippedChanges: number;
}

/** With "merging", the request has had no response, and must be repeated in a later turn. */
export type Refusal = LogRejection | "merging";

export type MergeResult = "merged" | "merging" | "full";

/** A chosen entry, and the ballot of the term in which it is merged. */
type ChosenEntry = Pick<LogAccept, "partition" | "ballot" | "sequence" | "entry">;

/** The rows of an entry as its leader has planned them, which spares their decoding. */
export interface PlannedRows {
  readonly changes: readonly RowChange[];
  /** It is set for deletes. Any other entry must fail on a full disk, which ends the term. */
  readonly canUseReserve: boolean;
}

export type Respond = (now: Instant, response: AcceptorResponse) => void;

export class LogAcceptor {
  /** Set while the rows get the deltas of an entry. */
  isMerging = false;
  readonly #store: LogStore;
  readonly #rows: ChosenRows;
  readonly #replies: ReplySearch;
  readonly #sliceRows: number;
  readonly #onStored: (now: Instant, partition: number, rows: readonly RowDelta[]) => void;

  /** `onStored` is called for the rows of each entry that enters a log. */
  constructor(
    store: LogStore,
    rows: ChosenRows,
    replies: ReplySearch,
    sliceRows: number,
    onStored: (now: Instant, partition: number, rows: readonly RowDelta[]) => void,
  ) {
    this.#store = store;
    this.#rows = rows;
    this.#replies = replies;
    this.#sliceRows = sliceRows;
    this.#onStored = onStored;
  }

  /** Returns the reason for a rejection. Otherwise it responds, at once or after a disk write. */
  handle(now: Instant, request: AcceptorRequest, respond: Respond): Refusal | undefined {
    const { partition, ballot } = request;
    const log = this.#store.log(partition);
    // Rule L1: The leader of the promised ballot has read this log, and would miss a later change.
    // A confirmation would let a former leader answer from rows that lack the new leader's writes.
    if (this.isPreempted(request)) return "preempted";
    if (request.kind === "log-confirm") {
      respond(now, {
        kind: "log-confirmed",
        partition,
        ballot,
        round: request.round,
        root: undefined,
      });
      return undefined;
    }
    log.writtenAt = now;
    if (request.kind === "log-accept") return this.#accept(now, request, respond);
    const response = { kind: "log-promised", partition, ballot, tail: log.tail } as const;
    return this.#store.promise(partition, ballot, (at) => respond(at, response))
      ? undefined
      : "full";
  }

  isPreempted({ partition, ballot }: AcceptorRequest): boolean {
    return isHigherBallot(this.#store.log(partition).promised, ballot);
  }

  /**
   * Merges the last entry as soon as this node knows that it is chosen. `planned` is undefined
   * unless this node has proposed the entry in its present term.
   */
  onChosen(partition: number, planned: PlannedRows | undefined): MergeResult {
    const log = this.#store.log(partition);
    const { entry, ballot, sequence } = log.tail!;
    assert(!log.isMerged, "entry {} is chosen twice", sequence);
    assert(
      planned === undefined || planned.changes.length === entry.rows.length,
      "a chosen entry has other rows than its leader has planned",
    );
    const result = this.#mergeSlice({ partition, ballot, sequence, entry }, planned, true);
    log.isMerged = result === "merged";
    return result;
  }

  /** See `ChosenRows.skippedChanges`. */
  get skippedChanges(): number {
    return this.#rows.skippedChanges;
  }

  /** Merges a chosen entry, or its next slice, before the log forgets the one before it. */
  mergePrevious(chosen: ChosenEntry, canUseReserve: boolean): MergeResult {
    return this.#mergeSlice(chosen, undefined, canUseReserve);
  }

  /** Merges all of a chosen entry that a recovery has found. */
  mergeRecovered(partition: number, entry: LogEntry): boolean {
    return complete(this.#merge(partition, entry, undefined, true));
  }

  /** Whether the log has a delta of this row, which may still be merged somewhere. */
  holds(partition: number, key: Key): boolean {
    const { tail } = this.#store.log(partition);
    if (tail === undefined) return false;
    return [tail.entry, tail.previous].some(({ rows }) => rows.some((row) => row.key === key));
  }

  /** Merges the next slice of a large entry, or all of any other one. */
  #mergeSlice(
    { partition, ballot, sequence, entry }: ChosenEntry,
    planned: PlannedRows | undefined,
    canUseReserve: boolean,
  ): MergeResult {
    // An entry of several groups is never very large, and its groups reach a journal in one turn. A
    // journal that was turned on between them would seem to have all commits from there on.
    if (entry.rows.length <= this.#sliceRows || entry.groupSizes.length > 1) {
      return complete(this.#merge(partition, entry, planned, canUseReserve))
        ? "merged"
        : this.#onFull(partition);
    }
    const log = this.#store.log(partition);
    // Rule L42: A new term merges the whole entry again, because a row may have been lost since.
    if (log.merging?.sequence !== sequence || !isSameBallot(log.merging.ballot, ballot)) {
      log.merging = {
        ballot,
        sequence,
        steps: this.#merge(partition, entry, planned, canUseReserve),
      };
    }
    const step = advance(log.merging.steps, this.#sliceRows);
    if (step.done !== true) return "merging";
    log.merging = undefined;
    return step.value ? "merged" : this.#onFull(partition);
  }

  #onFull(partition: number): "full" {
    // Rule L55: The rows may have changes that the log does not show as merged.
    this.#store.log(partition).isExact = false;
    return "full";
  }

  *#merge(
    partition: number,
    entry: LogEntry,
    planned: PlannedRows | undefined,
    canUseReserve: boolean,
  ): Steps<boolean> {
    const { token, stamp, groupSizes } = entry;
    const size = this.#sliceRows;
    let from = 0;
    for (let group = 0; group < groupSizes.length; group++) {
      const end = from + groupSizes[group]!;
      const rows = partOf(entry.rows, from, end);
      if (this.#rows.isJournaled(rows)) {
        // A token is a wall-clock time, so it stands in for the stamp of a leader without journals.
        const commit = { partition, sequence: token + group };
        if (!(yield* this.#rows.journalChosen(commit, rows, stamp || token, canUseReserve))) {
          return false;
        }
      }
      while (from < end) {
        const to = Math.min(from + size, end);
        const { skippedChanges } = this.#rows;
        this.isMerging = true;
        const isStored = planned
          ? this.#rows.storeChosen(
              partition,
              partOf(planned.changes, from, to),
              planned.canUseReserve,
            )
          : this.#rows.mergeChosen(partition, partOf(entry.rows, from, to), canUseReserve);
        this.isMerging = false;
        // Rule L55: The read error may pass, and the row would then have its old value.
        this.#store.log(partition).isExact &&= this.#rows.skippedChanges === skippedChanges;
        if (!isStored) return false;
        if ((from = to) < end) yield size;
      }
    }
    return true;
  }

  #accept(now: Instant, request: LogAccept, respond: Respond): Refusal | undefined {
    const { partition, ballot, sequence, entry, canUseReserve } = request;
    const { tail, isMerged } = this.#store.log(partition);
    const done = (at: Instant): void => {
      respond(at, { kind: "log-accepted", partition, ballot, sequence, root: undefined });
    };
    const last = tail !== undefined && isSameBallot(tail.ballot, ballot) ? tail : undefined;
    // Rule L3: A late request must not replace a later entry of its ballot, which may be chosen.
    if (last !== undefined && last.sequence >= sequence) {
      // Rule L2: The first copy of a repeated request may not be durable yet. Writes complete in
      // order, so the response waits for another write.
      if (last.sequence === sequence) this.#store.promise(partition, ballot, done);
      return undefined;
    }
    // The own last entry is the chosen one only if this ballot has proposed it. Another ballot's
    // entry at that sequence may have been replaced.
    const isNext = last?.sequence === sequence - 1;
    const previous = isNext ? last.entry : request.previous;
    // Rule L55: Any other entry may follow some that this node has never had.
    this.#store.log(partition).isExact &&= isNext;
    if (previous === undefined) return "gap";
    // Rule X14: A reader may rely on this node for its last entry, because another replica has
    // answered before it had that one. This ballot has gone on, so the entry is chosen.
    if (last !== undefined && !isNext && !isMerged) {
      const result = this.mergePrevious({ ...last, partition }, canUseReserve);
      if (result !== "merged") return result;
      this.#store.log(partition).isMerged = true;
    }
    this.#replies.add(now, partition, sequence - 1, previous);
    // Rule L4: Once the new entry is chosen, later leaders look for the previous one only in the
    // rows of a quorum. This acceptance therefore also states that these rows have it.
    if (!(isNext && isMerged)) {
      const chosen = { partition, ballot, sequence: sequence - 1, entry: previous };
      const result = this.mergePrevious(chosen, canUseReserve);
      if (result !== "merged") return result;
    }
    // Rule X14: A reader may also rely on this node for an intent, or for the last entry of an
    // earlier ballot. A majority has that write in its rows by now, so the reader must ask again.
    const isSkip = tail !== undefined && sequence > tail.sequence + 1;
    if (isSkip && this.#store.log(partition).losesWriteBefore(previous)) {
      this.#store.skippedAt = now;
    }
    const next = { ballot, sequence, entry, previous };
    if (!this.#store.accept(partition, next, canUseReserve, done)) return this.#onFull(partition);
    this.#store.log(partition).acceptedAt = now;
    this.#onStored(now, partition, isNext ? entry.rows : [...previous.rows, ...entry.rows]);
    return undefined;
  }
}

/** Like `slice`, without a copy of a whole list. */
function partOf<Item>(items: readonly Item[], from: number, to: number): readonly Item[] {
  return to - from === items.length ? items : items.slice(from, to);
}
