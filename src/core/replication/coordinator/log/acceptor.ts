/**
 * A holder's votes on the commit logs.
 *
 * A leader proposes an entry only after the previous one is chosen. The acceptor merges that one
 * into its rows before it stores the new one. Once an entry is chosen, a majority therefore has the
 * previous one in its rows, where every quorum read finds it, and no log needs it any more.
 *
 * A promise or an acceptance is reported only once it is durable. The rows are written first, so
 * they are durable by then too.
 */
import { assert } from "../../../base/assert.ts";
import type { Instant } from "../../../base/instant.ts";
import type { Key } from "../../../model/ring/key.ts";
import { isHigherBallot, isSameBallot } from "../../../protocol/ballot.ts";
import type { LogRow } from "../../journal/written-row.ts";
import type { RowDelta } from "../../../protocol/messages.ts";
import type { RowChange } from "../../../protocol/row-change.ts";
import type { LogStore } from "./log-store.ts";
import {
  type AcceptorRequest,
  type AcceptorResponse,
  groupsOf,
  type LogAccept,
  type LogEntry,
  type LogRejection,
} from "./messages.ts";
import type { StoredReplies } from "./stored-replies.ts";

/** This node's rows. The methods that write return false if the disk has no space. */
export interface ChosenRows {
  /** Adds a group of a chosen entry to the journals. Its rows must be merged next. */
  journalChosen(
    commit: { readonly partition: number; readonly sequence: number },
    rows: readonly LogRow[],
    stamp: number,
    canUseReserve: boolean,
  ): boolean;
  mergeChosen(partition: number, rows: readonly RowDelta[], canUseReserve: boolean): boolean;
  /** Merges the changes that this node has planned from its current rows. */
  storeChosen(partition: number, changes: readonly RowChange[]): boolean;
  /** Counts the changes that were not merged, because their row is damaged. */
  readonly skippedChanges: number;
}

export type Respond = (now: Instant, response: AcceptorResponse) => void;

export class LogAcceptor {
  readonly #store: LogStore;
  readonly #rows: ChosenRows;
  readonly #replies: StoredReplies;
  readonly #onStored: (now: Instant, partition: number, rows: readonly RowDelta[]) => void;

  /** `onStored` is called for the rows of each entry that enters a log. */
  constructor(
    store: LogStore,
    rows: ChosenRows,
    replies: StoredReplies,
    onStored: (now: Instant, partition: number, rows: readonly RowDelta[]) => void,
  ) {
    this.#store = store;
    this.#rows = rows;
    this.#replies = replies;
    this.#onStored = onStored;
  }

  /** Returns the reason for a rejection. Otherwise it responds, at once or after a disk write. */
  handle(now: Instant, request: AcceptorRequest, respond: Respond): LogRejection | undefined {
    const { partition, ballot } = request;
    const log = this.#store.log(partition);
    // Rule L1: The leader of the promised ballot has read this log, and would miss a later change.
    // A confirmation would let a former leader answer from rows that lack the new leader's writes.
    if (this.isPreempted(request)) return "preempted";
    if (request.kind === "log-confirm") {
      respond(now, { kind: "log-confirmed", partition, ballot, round: request.round });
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
   * Merges the last entry as soon as this node, its leader, knows that it is chosen. `changes` are
   * its rows, unless the entry is inherited from an earlier term.
   */
  onChosen(partition: number, changes: readonly RowChange[] | undefined): boolean {
    const log = this.#store.log(partition);
    const { entry } = log.tail!;
    assert(!log.isMerged, "entry {} is chosen twice", log.tail!.sequence);
    assert(
      changes === undefined || changes.length === entry.rows.length,
      "a chosen entry has other rows than its leader has planned",
    );
    const planned = changes && groupsOf(entry, changes);
    return (log.isMerged = groupsOf(entry, entry.rows).every((rows, at) => {
      if (!this.#journal(partition, entry, at, rows, true)) return false;
      return planned === undefined
        ? this.#rows.mergeChosen(partition, rows, true)
        : this.#rows.storeChosen(partition, planned[at]!);
    }));
  }

  /** See `ChosenRows.skippedChanges`. */
  get skippedChanges(): number {
    return this.#rows.skippedChanges;
  }

  /** Merges a chosen entry before the log forgets the one before it. */
  mergePrevious(partition: number, entry: LogEntry, canUseReserve: boolean): boolean {
    return groupsOf(entry, entry.rows).every(
      (rows, at) =>
        this.#journal(partition, entry, at, rows, canUseReserve) &&
        this.#rows.mergeChosen(partition, rows, canUseReserve),
    );
  }

  /** Whether the log has a delta of this row, which may still be merged somewhere. */
  holds(partition: number, key: Key): boolean {
    const { tail } = this.#store.log(partition);
    if (tail === undefined) return false;
    return [tail.entry, tail.previous].some(({ rows }) => rows.some((row) => row.key === key));
  }

  /** A token is a wall-clock time, so it stands in for the stamp of a leader without journals. */
  #journal(
    partition: number,
    { token, stamp }: LogEntry,
    group: number,
    rows: readonly LogRow[],
    canUseReserve: boolean,
  ): boolean {
    const commit = { partition, sequence: token + group };
    return this.#rows.journalChosen(commit, rows, stamp || token, canUseReserve);
  }

  #accept(now: Instant, request: LogAccept, respond: Respond): LogRejection | undefined {
    const { partition, ballot, sequence, entry, canUseReserve } = request;
    const { tail, isMerged } = this.#store.log(partition);
    const done = (at: Instant): void => {
      respond(at, { kind: "log-accepted", partition, ballot, sequence });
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
    if (previous === undefined) return "gap";
    this.#replies.add(now, partition, sequence - 1, previous);
    // Rule L4: Once the new entry is chosen, later leaders look for the previous one only in the
    // rows of a quorum. This acceptance therefore also states that these rows have it.
    if (!(isNext && isMerged) && !this.mergePrevious(partition, previous, canUseReserve)) {
      return "full";
    }
    const next = { ballot, sequence, entry, previous };
    if (!this.#store.accept(partition, next, canUseReserve, done)) return "full";
    this.#store.log(partition).acceptedAt = now;
    this.#onStored(now, partition, isNext ? entry.rows : [...previous.rows, ...entry.rows]);
    return undefined;
  }
}
