/**
 * The first phase of a write. It brings the local rows of the write's keys up to date from a read
 * quorum, and gives the plan access to them.
 *
 *     a key in one row     a quorum read, whose result is merged into the local row
 *     a large collection   a sync of all its rows with R replicas, once its index is loaded
 *     a range              a quorum read of each of its pages
 *     an index lookup      a quorum read of the keys that may match it (`holders-read.ts`)
 *
 * `PreparedKeys` has the keys of one write, and coordinates these parts:
 *
 *     PrepareReads      runs the quorum reads (`prepare-reads.ts`)
 *     PreparedKey       has the row of one key (`prepared-key.ts`)
 *     PreparedRanges    has the pages of the ranges (`prepared-range.ts`)
 *     PreparedEntries   has the keys that match the index lookups (`prepared-entries.ts`)
 *     PausedPlan        spreads a large plan over several turns (`paused-plan.ts`)
 *     PlanHolds         makes other writes wait during those turns (`key-hold.ts`)
 *
 * Most writes need none of the last four, so each is created at its first use.
 */
import type { Instant } from "../base/instant.ts";
import { advance, type Steps } from "../base/steps.ts";
import { type Key, kindOf } from "../model/keys/key.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import {
  COLLECTION_BUSY_DETAIL,
  type Failed,
  failed,
  KEYS_BUSY_DETAIL,
} from "../protocol/outcomes.ts";
import { isReadOnly, resolvesHold } from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { RecordRead } from "../quorum/reads/record-read.ts";
import type { DAMAGED } from "../storage/engine.ts";
import type { PlanEnv } from "./env.ts";
import { type KeyHold, PlanHolds } from "./key-hold.ts";
import { forKeySlices, keysPerSlice, PausedPlan } from "./paused-plan.ts";
import { PrepareReads, type Unread } from "./prepare-reads.ts";
import { PreparedEntries } from "./prepared-entries.ts";
import { type PrepareState, PreparedKey, type PreparedRow, type ReadTerm } from "./prepared-key.ts";
import { type DeclaredRange, PreparedRanges } from "./prepared-range.ts";

/** The commit needs the rest of the timeout. A failure before it has no effect. */
const PREPARE_TIMEOUT_RATIO = 3 / 4;
/** A write from another region needs a round trip to be forwarded, one to commit, and a margin. */
const DISTANT_ROUND_TRIPS = 2.5;
/** Its prepare keeps the time for one read from that region, and a margin. */
const READ_ROUND_TRIPS = 1.5;

/** The keys and ranges that must be brought up to date before a plan runs. */
export interface Reads {
  readonly keys: readonly Key[];
  /** They need `needsQuorum`. A plan must return the same object for a range in every call. */
  readonly ranges?: readonly DeclaredRange[];
  /** Ranges of one page that the plan reads with `knownPage`, which includes pending changes. */
  readonly listed?: readonly DeclaredRange[];
  /** Replaces `RANGES_ROWS_MAX`, for a plan that reads its ranges in slices. */
  readonly rangeRowsMax?: number;
  /** The time of a program's run. It sees keys that have expired since then as live. */
  readonly runAtMs?: number;
  /** The lookups of indexes. They need `needsQuorum` too. */
  readonly entries?: readonly IndexLookup[];
  /** Set if the plan reads every key that it writes, and has no `ranges`. */
  readonly hasWrites?: true;
  /** If false, the plan only adds data, and may run without a read quorum to stay available. */
  readonly needsQuorum: boolean;
}

export const NO_READS: Reads = { keys: [], needsQuorum: false };

export class PreparedKeys implements PrepareState {
  readonly env: PlanEnv;
  readonly admitted: AdmittedRequest;
  readonly onReady: (now: Instant, failure: Failed | undefined) => void;
  readonly term: ReadTerm | undefined;
  isClosed = false;
  readonly #firstDeadlineAt: Instant;
  /** See `KeyHold.arrival`. */
  readonly #arrival: number;
  readonly #keys: Map<Key, PreparedKey> = new Map();
  /** A plan mostly asks about the same key again, or about the next one, which spares a lookup. */
  #last: PreparedKey | undefined = undefined;
  #newest: PreparedKey | undefined = undefined;
  #waitsFor: "hold" | "index" | undefined = undefined;
  readonly #reads: PrepareReads;
  #ranges: PreparedRanges | undefined = undefined;
  #entries: PreparedEntries | undefined = undefined;
  #paused: PausedPlan | undefined = undefined;
  #holds: PlanHolds | undefined = undefined;

  /**
   * `onReady` is called after `prepare` has returned false. With the `term` of a linearizable
   * request, every read needs its quorum, and a key is read at most once in the term.
   */
  constructor(
    env: PlanEnv,
    admitted: AdmittedRequest,
    onReady: (now: Instant, failure: Failed | undefined) => void,
    term?: ReadTerm,
    KeyRead: typeof RecordRead = RecordRead,
  ) {
    this.env = env;
    this.admitted = admitted;
    this.onReady = onReady;
    this.term = term;
    this.#reads = new PrepareReads(this, KeyRead);
    this.#arrival = env.openKeys.arrive();
    this.#firstDeadlineAt =
      Math.max(admitted.startedAt, admitted.runsAt) + prepareMsOf(env, admitted);
  }

  /** The time by which the plan must have run. */
  get deadlineAt(): Instant {
    return this.#firstDeadlineAt + this.computedMs;
  }

  /** The time for the plan's slices, which postpones that deadline. */
  get computedMs(): number {
    return this.#paused?.computedMs ?? 0;
  }

  get isReading(): boolean {
    return this.#reads.isReading;
  }

  /** Whether the request waits for another plan of its keys, or for the index of a collection. */
  get isWaiting(): boolean {
    return this.#waitsFor !== undefined;
  }

  get ranges(): PreparedRanges {
    return (this.#ranges ??= new PreparedRanges(this));
  }

  get entries(): PreparedEntries {
    return (this.#entries ??= new PreparedEntries(this));
  }

  get holds(): PlanHolds {
    const { deadlines, turns } = this.env;
    return (this.#holds ??= new PlanHolds(
      deadlines,
      this.#arrival,
      turns.of(this.admitted).budget,
    ));
  }

  /** Returns true if all keys of `reads` are up to date, and all of their indexes are available. */
  prepare(now: Instant, reads: () => Reads): boolean {
    if (this.#paused?.isPaused === true) return false;
    this.#ranges?.dropCachedPages();
    for (;;) {
      const needed = reads();
      this.#reads.needsQuorum = needed.needsQuorum || this.term !== undefined;
      const unread = this.#unreadOf(now, needed);
      const isRead = unread.length === 0;
      this.#reads.start(now, unread);
      if (isRead) return needed.keys.every((key) => this.#isReady(now, key));
      if (this.isClosed || this.isReading) return false;
    }
  }

  /** Like `prepare`, but it starts no read and does not wait, so `onReady` is not called. */
  isPrepared(now: Instant, { keys, entries = [] }: Reads): boolean {
    const isAgreed = this.#reads.isAgreed();
    const { partition } = this.admitted.rowId;
    const hasHolders = (entry: IndexLookup): boolean =>
      isAgreed && this.env.indexes.holdersOf(partition, entry) !== undefined;
    const isReady = (key: Key): boolean => {
      if (!this.#reads.isRead(now, this.of(key), isAgreed) || this.isHeld(key)) return false;
      const collection = this.of(key).collection(now);
      return collection === undefined || collection.index(now) !== undefined;
    };
    return entries.every(hasHolders) && keys.every(isReady);
  }

  /** Whether the plan of another write makes the writes of the key wait. */
  isHeld(key: Key): boolean {
    return this.#holdOf(key) !== undefined;
  }

  /** Returns true, and calls `onReady` later, if a write of the keys must wait for a turn. */
  awaitTurns(now: Instant, writes: readonly Key[]): boolean {
    const hold = this.env.turns.holdOf(now, this.admitted, writes);
    if (hold !== undefined) this.awaitHold(now, hold);
    return hold !== undefined;
  }

  /** Calls `onReady` at the release of the hold. */
  awaitHold(now: Instant, hold: KeyHold, isWrite?: boolean): void {
    hold.enqueue(now, this.#waitFor("hold"), isWrite);
  }

  /** Adds time that the plan has spent on work in other logs to its deadline. */
  postpone(elapsedMs: number): void {
    this.#pausedPlan.addElapsed(elapsedMs);
  }

  /** Returns the state of a key, which is open from now until `close`. */
  of(key: Key): PreparedKey {
    const last = this.#last;
    let prepared =
      last?.key === key ? last : last?.next?.key === key ? last.next : this.#keys.get(key);
    if (prepared === undefined) {
      prepared = new PreparedKey(this.env, this.admitted.rowId.partition, key);
      this.#keys.set(key, prepared);
      if (this.#newest !== undefined) this.#newest.next = prepared;
      this.#newest = prepared;
    }
    return (this.#last = prepared);
  }

  row(key: Key): PreparedRow | typeof DAMAGED {
    return this.of(key).row();
  }

  /** A number that differs after every change to the key. */
  versionOf(key: Key): number {
    // Damage changes the index of a large collection without a write.
    return this.of(key).open.version + (this.env.collections.loaded(key)?.rollbacks ?? 0);
  }

  /**
   * Returns the result of the computation that `start` begins. If that takes more than one slice,
   * it returns undefined, and the plan must call it again in its next run. See `paused-plan.ts`.
   * A program passes its own `version`, and has already added its keys to its hold.
   */
  inSteps<Result>(
    now: Instant,
    start: () => Steps<Result>,
    version?: () => number,
  ): Result | undefined {
    const result = this.#paused?.takeResult();
    if (result !== undefined) return result as Result;
    const steps = start();
    const step = advance(steps, this.env.collections.sliceRows);
    if (step.done === true) return step.value;
    const completed = this.#pausedPlan.pause(now, steps, version ?? (() => this.#versionOfAll()));
    if (completed !== undefined) return completed;
    const hold = this.holds.renew(false);
    if (version === undefined) for (const { open } of this.#keys.values()) hold.add(open);
    return undefined;
  }

  /** Prepares the next slice of a program's keys in a later turn, and holds them until then. */
  prepareLater(now: Instant): void {
    this.holds.renew(false);
    this.#pausedPlan.skipTurn(now);
  }

  /** Discards the paused work of a program's last run, and holds the keys for its next one. */
  startRun(now: Instant): void {
    this.#paused?.cancel();
    this.holds.startRun(now);
  }

  giveUpAt(now: Instant): Instant {
    return this.#reads.giveUpAt(now);
  }

  giveUp(now: Instant): boolean {
    return this.#reads.giveUp(now);
  }

  timeoutFailure(): Failed {
    if (this.isReading) {
      const detail = "too few replicas responded before the timeout; nothing was written";
      return failed("QUORUM_NOT_MET", detail, { needed: this.admitted.readNeeded });
    }
    const isProgram = this.admitted.request.operation === "transaction";
    const cause =
      isProgram || this.#waitsFor === "hold" ? KEYS_BUSY_DETAIL : COLLECTION_BUSY_DETAIL;
    // `needed` keeps a forwarder from trying a second coordinator.
    return failed("OVERLOADED", `node ${this.env.self} ${cause}; nothing was written, so retry`, {
      needed: 1,
      retryAfterMs: 1,
    });
  }

  /** See `PreparedEntries.keep`. */
  keepEntries(): (() => void) | undefined {
    return this.#entries?.keep();
  }

  /** For a commit that has not been pending. */
  onCommitted(changes: readonly RowChange[]): void {
    for (const { key } of changes) if (kindOf(key) !== "chunk") this.of(key).open.onChanged();
    this.env.openKeys.onCommitted(changes);
  }

  /** Adds to `OpenKey.unstoredCommits` of these keys. */
  countUnstored(keys: readonly Key[], change: 1 | -1): void {
    for (const key of keys) this.of(key).open.unstoredCommits += change;
  }

  get hasUnstoredCommit(): boolean {
    for (const { open } of this.#keys.values()) if (open.unstoredCommits > 0) return true;
    return false;
  }

  /** Whether a key that the plan has used may have changes that are pending in a commit log. */
  get hasPending(): boolean {
    const { pending } = this.env;
    // It is always safe to follow the pending changes, and that is cheaper than a long search.
    if (this.#keys.size > keysPerSlice(this.env)) return true;
    for (const key of this.#keys.keys()) if (pending.has(key)) return true;
    return false;
  }

  close(now: Instant): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#paused?.cancel();
    this.#holds?.close(now);
    this.#reads.close(now);
    forKeySlices(this.env, now, this.#keys.values(), (_, slice) => {
      for (const { key, open } of slice) this.env.openKeys.release(key, open);
    });
    this.#ranges?.close();
    this.#entries?.close();
  }

  #unreadOf(now: Instant, { keys, ranges, listed, entries, rangeRowsMax }: Reads): Unread[] {
    const unread: Unread[] = [];
    const isAgreed = this.#reads.isAgreed();
    for (const key of keys) {
      const isCovered = isAgreed || (!!listed?.length && this.ranges.isCreatedSince(key, listed));
      if (!this.#reads.isRead(now, this.of(key), isCovered)) unread.push(this.of(key));
    }
    if (listed) for (const range of listed) this.#addUnread(now, range, unread);
    if (ranges) for (const range of new Set(ranges)) this.#addUnread(now, range, unread);
    if (rangeRowsMax !== undefined && this.#ranges) this.#ranges.totals.rowsMax = rangeRowsMax;
    for (const entry of entries ?? []) {
      if (!this.entries.of(entry).isRead) unread.push(this.entries.of(entry));
    }
    return unread;
  }

  #addUnread(now: Instant, declared: DeclaredRange, unread: Unread[]): void {
    const range = this.ranges.of(declared);
    if (range.rest !== undefined) unread.push(range);
    for (const key of range.damagedKeys) {
      if (!this.#reads.isRead(now, this.of(key), false)) unread.push(this.of(key));
    }
  }

  get #pausedPlan(): PausedPlan {
    return (this.#paused ??= new PausedPlan(this.env, (now) => {
      this.holds.whileHolding(now, () => this.#resume(now));
    }));
  }

  #versionOfAll(): number {
    let sum = 0;
    for (const key of this.#keys.keys()) sum += this.versionOf(key);
    return sum;
  }

  #hasIndex(now: Instant, key: Key): boolean {
    const collection = this.of(key).collection(now);
    if (collection === undefined || collection.index(now) !== undefined) return true;
    collection.enqueue(now, this.#waitFor("index"));
    return false;
  }

  #holdOf(key: Key): KeyHold | undefined {
    const { open, isMutated } = this.of(key);
    const { hold } = open;
    const isProgram = this.admitted.request.operation === "transaction";
    const isOfOther = hold?.isActive === true && hold.arrival !== this.#arrival;
    if (isOfOther && !(isProgram && hold.isOfRunningProgram)) return hold;
    const readerHold = isProgram && !isMutated ? undefined : open.readerHold();
    return readerHold ?? this.env.openKeys.rangeHoldOf(key, this.#arrival);
  }

  #isReady(now: Instant, key: Key): boolean {
    const { request } = this.admitted;
    // Rule X12: The plan that holds the key may itself be waiting for this finish.
    const passes = isReadOnly(request.operation) || resolvesHold(request);
    const hold = passes ? undefined : this.#holdOf(key);
    if (hold === undefined) return this.#hasIndex(now, key);
    const resume = this.#waitFor("hold");
    if (hold.isOfReader && this.of(key).isMutated) {
      // The program keeps its other keys, or a series of readers could make it run again forever.
      this.holds.renew(true);
      hold.enqueue(now, (at) => this.holds.whileHolding(at, () => resume(at)));
    } else hold.enqueue(now, resume);
    return false;
  }

  /** Returns the function that ends the wait. */
  #waitFor(cause: "hold" | "index"): (now: Instant) => void {
    this.#waitsFor = cause;
    return (now) => {
      this.#waitsFor = undefined;
      this.#resume(now);
    };
  }

  #resume(now: Instant): void {
    if (!this.isClosed) this.onReady(now, undefined);
  }
}

function prepareMsOf(env: CoordinatorEnv, admitted: AdmittedRequest): number {
  const { rules, regions, runsAt, deadlineAt, forwarder = env.self } = admitted;
  const timeoutMs = deadlineAt - runsAt;
  const usualMs = timeoutMs * PREPARE_TIMEOUT_RATIO;
  if (regions === undefined || rules.isLinearizable) return usualMs;
  const region = env.layout().regionOf(forwarder);
  if (region === env.layout().regionOf(env.self)) return usualMs;
  const distant = admitted.replicas.filter((node) => env.layout().regionOf(node) === region);
  const roundTripMs = Math.min(...distant.map((node) => env.liveness.lastLatencyMs(node)));
  const readMs = Math.min(timeoutMs / 2, READ_ROUND_TRIPS * roundTripMs);
  return Math.min(usualMs, Math.max(readMs, timeoutMs - DISTANT_ROUND_TRIPS * roundTripMs));
}
