/**
 * The first phase of a write. It brings the local rows of the write's keys up to date from a read
 * quorum, and gives the plan access to them.
 *
 *     a key in one row     a quorum read, whose result is merged into the local row
 *     a large collection   a sync of all its rows with R replicas, once its index is loaded
 *     a range              a quorum read of each of its pages (`prepared-range.ts`)
 *     an index lookup      a quorum read of the keys that may match it (`holders-read.ts`)
 *
 * Each key is read by an operation of its own, so the reads use digests, hedges and fallbacks like
 * any other. These operations are parts of the write, and do not count as requests.
 *
 * The leader of a commit log needs none of this for intact local rows, once a quorum has had the
 * same root of the partition (docs/internals/agreement.md).
 *
 * A plan that only adds data may run without the quorum. It does so if the read cannot succeed, or
 * if the read is slow and the write can succeed with fewer replicas.
 */
import { Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { advance, type Steps } from "../base/steps.ts";
import { descends } from "../model/causality/context.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import type { Collection } from "../model/crdt/collection.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import { boundAfter, type Key, kindOf } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { type Outcome, type Failed, COLLECTION_BUSY_DETAIL, failed } from "../protocol/outcomes.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import { CollectionRead } from "../quorum/reads/collection-read.ts";
import type { LocalRow, LocalCollection, CoordinatorEnv } from "../quorum/env.ts";
import { isLarge, loadRow } from "./local-rows.ts";
import { HoldersRead } from "../quorum/reads/holders-read.ts";
import { entryId, type OpenEntry, type OpenKey, OpenRange, type RunWatch } from "./open-keys.ts";
import {
  type AdmittedRequest,
  type CoordinatorOperation,
  writeTracker,
} from "../quorum/operation.ts";
import {
  type DeclaredRange,
  PreparedRange,
  RangePageRead,
  RANGES_ROWS_MAX,
  type RangeTotals,
} from "./prepared-range.ts";
import { KeyHold } from "./key-hold.ts";
import { forKeySlices, keysPerSlice, PausedPlan } from "./paused-plan.ts";
import { isReadOnly } from "../protocol/requests.ts";
import { ReadOperation } from "../quorum/reads/read-operation.ts";
import { RecordRead } from "../quorum/reads/record-read.ts";
import { RangePage } from "../protocol/range-page.ts";
import type { RangeQuery } from "../protocol/range.ts";
import type { PlanEnv } from "./env.ts";
import { mayUseFallbacks } from "../quorum/fallback-selector.ts";
import { isDead } from "../model/causality/register.ts";

/** The commit needs the rest of the timeout. A failure before it has no effect. */
const PREPARE_TIMEOUT_RATIO = 3 / 4;
/** A write from another region needs a round trip to be forwarded, one to commit, and a margin. */
const DISTANT_ROUND_TRIPS = 2.5;
/** Its prepare keeps the time for one read from that region, and a margin. */
const READ_ROUND_TRIPS = 1.5;
/** The number of keys that one write reads at the same time. On a busy node, it is one. */
const READS_MAX = 16;
/** How long a program holds the keys that its caller may not write. */
const READ_HOLD_MS = 200;
const UNCONFIRMED_EXPIRY = "too few replicas are reachable to confirm that the key has expired";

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

/** The local state of a key's own row. */
export interface PreparedRow {
  /** The stored row with its pending changes. The next dot follows from it. */
  readonly stored: LocalRow;
  /** The stored record, joined with everything else that this node knows of it. */
  readonly record: CausalRecord;
}

class PreparedKey {
  readonly key: Key;
  /** The key that the write has first used after this one. */
  next: PreparedKey | undefined = undefined;
  readonly open: OpenKey;
  /** The `generationOf` a large collection at its read, or -1 for the read of a single row. */
  readAt: number | undefined = undefined;
  hasQuorum = false;
  /** Whether an agreement stands for the read. Unlike a read, that can end. */
  isAgreed = false;
  hadMismatch = false;
  /** These two are cached for one version of the key. */
  row: PreparedRow | undefined = undefined;
  isLarge: boolean | undefined = undefined;
  version: number;

  constructor(key: Key, open: OpenKey) {
    this.key = key;
    this.open = open;
    this.version = open.version;
  }
}

class PreparedEntry {
  readonly entry: IndexLookup;
  readonly open: OpenEntry;
  isRead = false;

  constructor(entry: IndexLookup, open: OpenEntry) {
    this.entry = entry;
    this.open = open;
  }
}

/** What the leader of a commit log knows of its rows, as implemented by `Term`. */
interface ReadTerm {
  readonly agreement: { isReached(): boolean };
  isCurrent(key: Key): boolean;
  markCurrent(key: Key): void;
}

export class PreparedKeys {
  /** The time by which the plan must have run. */
  deadlineAt: Instant;
  /** The time for the plan's slices, up to `requestTimeoutMsMax`. It postpones that deadline. */
  computedMs = 0;
  readonly #env: PlanEnv;
  readonly #admitted: AdmittedRequest;
  readonly #onReady: (now: Instant, failure: Failed | undefined) => void;
  readonly #term: ReadTerm | undefined;
  readonly #KeyRead: typeof RecordRead;
  readonly #keys: Map<Key, PreparedKey> = new Map();
  /** A plan mostly asks about the same key again, or about the next one, which spares a lookup. */
  #last: PreparedKey | undefined = undefined;
  #newest: PreparedKey | undefined = undefined;
  #ranges: Map<DeclaredRange, PreparedRange> | undefined = undefined;
  #rangeTotals: RangeTotals | undefined = undefined;
  #rangeRowsMax: number = RANGES_ROWS_MAX;
  #entries: Map<string, PreparedEntry> | undefined = undefined;
  readonly #reads: Set<RowRead | ChunksRead | RangePageRead | HoldersRead> = new Set();
  #unread: (Key | PreparedRange | PreparedEntry)[] = [];
  #paused: PausedPlan<unknown> | undefined = undefined;
  #hold: KeyHold | undefined = undefined;
  /** The hold of the keys that the caller of a program may not write. */
  #readHold: { readonly hold: KeyHold; readonly end: Deadline } | undefined = undefined;
  readonly #arrival: number;
  #isBetweenSlices = false;
  #waitsFor: "hold" | "index" | undefined = undefined;
  #isHoldNeeded = false;
  #needsQuorum = false;
  #hasGivenUp = false;
  /** Whether `prepare` is running, so that a read that ends at once must not call `onReady`. */
  #isStarting = false;
  #isClosed = false;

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
    this.#env = env;
    this.#admitted = admitted;
    this.#onReady = onReady;
    this.#term = term;
    this.#KeyRead = KeyRead;
    this.#arrival = env.openKeys.arrive();
    this.deadlineAt = Math.max(admitted.startedAt, admitted.runsAt) + prepareMsOf(env, admitted);
  }

  get isReading(): boolean {
    return this.#reads.size > 0;
  }

  /** Whether the request waits for another plan of its keys, or for the index of a collection. */
  get isWaiting(): boolean {
    return this.#waitsFor !== undefined;
  }

  /** Returns true if all keys of `reads` are up to date, and all of their indexes are available. */
  prepare(now: Instant, reads: () => Reads): boolean {
    if (this.#isBetweenSlices || this.#paused?.isComputing === true) return false;
    this.#ranges?.forEach((range) => (range.cachedPage = undefined));
    for (;;) {
      const { keys, ranges, listed, entries, needsQuorum, rangeRowsMax } = reads();
      this.#rangeRowsMax = rangeRowsMax ?? RANGES_ROWS_MAX;
      this.#needsQuorum = needsQuorum || this.#term !== undefined;
      const isAgreed = this.#isAgreed();
      this.#unread = keys.filter((key) => {
        return !this.#isRead(now, key, isAgreed || this.#isCreatedSince(key, listed));
      });
      if (listed) for (const range of listed) this.#addUnread(now, this.#range(range));
      for (const range of ranges ? new Set(ranges) : []) this.#addUnread(now, this.#range(range));
      for (const entry of entries ?? []) {
        if (!this.#entry(entry).isRead) this.#unread.push(this.#entry(entry));
      }
      if (this.#unread.length === 0) {
        return keys.every((key) => this.#isFree(key) && this.#hasIndex(now, key));
      }
      this.#startReads(now);
      if (this.#isClosed || this.isReading) return false;
    }
  }

  /** Like `prepare`, but it starts no read and does not wait, so `onReady` is not called. */
  isPrepared(now: Instant, { keys, entries = [] }: Reads): boolean {
    const isAgreed = this.#isAgreed();
    const { partition } = this.#admitted.rowId;
    const hasHolders = (entry: IndexLookup): boolean =>
      isAgreed && this.#env.indexes.holdersOf(partition, entry) !== undefined;
    const isReady = (key: Key): boolean => {
      if (!this.#isRead(now, key, isAgreed) || this.isHeld(key)) return false;
      const collection = this.collection(now, key);
      return collection === undefined || collection.index(now) !== undefined;
    };
    return entries.every(hasHolders) && keys.every(isReady);
  }

  /** Whether the plan of another write makes the writes of the key wait. */
  isHeld(key: Key): boolean {
    return this.#holdOf(key) !== undefined;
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
    const step = advance(steps, this.#env.collections.sliceRows);
    if (step.done === true) return step.value;
    this.#paused ??= new PausedPlan(this.#env, {
      version: version ?? (() => this.#versionOfAll()),
      onSlice: (elapsedMs) => this.#onSlice(elapsedMs),
      resume: (at) => this.whileHolding(at, () => this.#resume(at)),
    });
    const completed = this.#paused.pause(now, steps);
    if (completed !== undefined) return completed as Result;
    const hold = this.#renewHold(false);
    if (version === undefined) for (const { open } of this.#keys.values()) hold.add(open);
    return undefined;
  }

  /** Prepares the next slice of a program's keys in a later turn, and holds them until then. */
  prepareLater(now: Instant): void {
    this.#renewHold(false);
    this.#isBetweenSlices = true;
    const onDeadline = (at: Instant): void => {
      this.#isBetweenSlices = false;
      this.#onSlice(at - now);
      this.whileHolding(at, () => this.#resume(at));
    };
    this.#env.deadlines.deferSlice(now, { onDeadline });
  }

  #onSlice(elapsedMs: number): void {
    const addedMs = Math.min(elapsedMs, this.#env.config.requestTimeoutMsMax - this.computedMs);
    this.computedMs += addedMs;
    this.deadlineAt += addedMs;
  }

  /** Starts the holds for a run of a program. They still have the keys of its earlier runs. */
  startRun(now: Instant): void {
    this.#paused?.cancel();
    this.#renewHold(true);
    if (this.#readHold === undefined) {
      const hold = new KeyHold(this.#arrival);
      this.#readHold = { hold, end: new Deadline({ onDeadline: (at) => hold.release(at) }) };
    }
    this.#readHold.hold.activate(true);
    this.#env.deadlines.set(this.#readHold.end, now + READ_HOLD_MS);
  }

  /**
   * Returns the hold for a key or range of a running program. It is brief unless the caller may
   * write those keys, or a client that may only read them could keep their writers waiting.
   */
  holdFor(mayWrite: boolean): KeyHold {
    return mayWrite ? this.#hold! : this.#readHold!.hold;
  }

  /** Holds a key that a run has opened, and reports its changes to the watch of that run. */
  watch(key: Key, watch: RunWatch, mayWrite: boolean): void {
    const { open } = this.#key(key);
    this.holdFor(mayWrite).add(open);
    open.watchFor(watch);
  }

  /** Makes the other writes of the plan's keys wait. See `key-hold.ts`. */
  #renewHold(isOfRunningProgram: boolean): KeyHold {
    this.#isHoldNeeded = true;
    (this.#hold ??= new KeyHold(this.#arrival)).activate(isOfRunningProgram);
    return this.#hold;
  }

  /** Lets the plan go on after its work, and then ends the hold unless the plan has renewed it. */
  whileHolding(now: Instant, proceed: () => void): void {
    this.#isHoldNeeded = false;
    proceed();
    if (!this.#isHoldNeeded) this.#releaseHolds(now);
  }

  #releaseHolds(now: Instant): void {
    this.#hold?.release(now);
    this.#readHold?.hold.release(now);
  }

  /** The time at which `giveUp` is due. The write must keep enough time to try a fallback. */
  giveUpAt(now: Instant): Instant {
    if (this.#needsQuorum || !this.isReading) return this.deadlineAt;
    const { fallbackDelayMs } = this.#env.config;
    const leftMs = this.#admitted.deadlineAt - now;
    return now + (leftMs > fallbackDelayMs ? leftMs - fallbackDelayMs : leftMs) / 2;
  }

  /** Ends slow reads if the plan may run without them, and returns true in that case. */
  giveUp(now: Instant): boolean {
    const env = this.#env;
    const admitted = this.#admitted;
    const { readNeeded, writeNeeded, writePrimaries, writeReplicas } = admitted;
    const hasSpareNodes = env.layout().nodes.length > writeReplicas.length;
    const primaries =
      hasSpareNodes && mayUseFallbacks(env, admitted) ? writePrimaries : writeNeeded;
    if (this.#needsQuorum || !this.isReading || primaries >= readNeeded) return false;
    for (const read of this.#reads) read.giveUp(now);
    this.#reads.clear();
    return (this.#hasGivenUp = true);
  }

  timeoutFailure(): Failed {
    if (this.isReading) {
      const detail = "too few replicas responded before the timeout; nothing was written";
      return failed("QUORUM_NOT_MET", detail, { needed: this.#admitted.readNeeded });
    }
    const isProgram = this.#admitted.request.operation === "transaction";
    const cause =
      isProgram || this.#waitsFor === "hold"
        ? "is busy with other transactions or large writes of these keys"
        : COLLECTION_BUSY_DETAIL;
    // `needed` keeps a forwarder from trying a second coordinator.
    return failed("OVERLOADED", `node ${this.#env.self} ${cause}; nothing was written, so retry`, {
      needed: 1,
      retryAfterMs: 1,
    });
  }

  /** Whether R replicas have responded to a read of the key, or have had the same root. */
  hasQuorum(key: Key): boolean {
    const { hasQuorum, isAgreed } = this.#key(key);
    return hasQuorum || isAgreed;
  }

  /** Whether the replicas returned different rows, so that too few of them may have the merge. */
  hadMismatch(key: Key): boolean {
    return this.#key(key).hadMismatch;
  }

  /** Whether another open write uses the key. */
  isShared(key: Key): boolean {
    return this.#key(key).open.users > 1;
  }

  /** A number that differs after every change to the key. */
  versionOf(key: Key): number {
    // Damage changes the index of a large collection without a write.
    return this.#key(key).open.version + (this.#env.collections.loaded(key)?.rollbacks ?? 0);
  }

  row(key: Key): PreparedRow | typeof DAMAGED {
    const prepared = this.#key(key);
    if (prepared.row !== undefined) return prepared.row;
    const stored = loadRow(this.#env, this.#admitted.rowId.partition, key);
    if (stored === DAMAGED) return stored;
    return (prepared.row = { stored, record: stored.record.join(prepared.open.known) });
  }

  /** Returns the record of each key of a prepared range, including tombstones, in no order. */
  range(range: DeclaredRange): ReadonlyMap<Key, CausalRecord> | Failed {
    return this.#repairedRange(range).records(this.#admitted.rowId.partition);
  }

  /** Like `range`, in order, for a range that declares `firstPage`. */
  firstPage(range: DeclaredRange): RangePage | Failed {
    return this.#repairedRange(range).firstPage(this.#admitted.rowId.partition);
  }

  /** See `PreparedRange.end`. */
  endOf(range: DeclaredRange): string {
    return this.#ranges?.get(range)?.end ?? range.bounds.to;
  }

  /**
   * Returns a local page in ascending order, joined with the prepared ranges and the pending
   * changes. The write then depends on those changes.
   */
  knownPage(prefix: Key, query: RangeQuery, wallMs: number): RangePage | typeof DAMAGED {
    const { localReplica, pending } = this.#env;
    const { partition } = this.#admitted.rowId;
    const local = localReplica.page({ partition, key: prefix }, query, wallMs);
    if (local === DAMAGED) return DAMAGED;
    const { page } = local;
    const to = page.isFull ? boundAfter(page.rows.at(-1)!.suffix) : query.to;
    const open = new OpenRange({ from: prefix + query.from, to: prefix + to });
    for (const range of this.#ranges?.keys() ?? []) {
      if (range.bounds.from >= to || range.bounds.to <= query.from) continue;
      for (const [key, record] of this.#repairedRange(range).open.known) open.merge(key, record);
    }
    for (const key of pending.keys()) {
      if (open.has(key)) open.merge(key, pending.joinedWith(key, this.#key(key).open.known));
    }
    const rows = [...open.known]
      .filter(([, record]) => record.context.length > 0)
      .map(([key, record]) => ({ suffix: key.slice(prefix.length), record, isDamaged: false }))
      .sort((one, other) => (one.suffix < other.suffix ? -1 : 1));
    return page.join(new RangePage(false, rows, false));
  }

  /** Returns the keys that may match a lookup on any replica. Each needs a read of its own. */
  holders(
    entry: IndexLookup,
    local: readonly Key[] = this.#env.indexes.holdersOf(this.#admitted.rowId.partition, entry) ??
      [],
  ): ReadonlySet<Key> {
    return new Set([...this.#entry(entry).open.holders, ...local]);
  }

  /** Tells the other open writes that this one commits the entry to a key. */
  addHolder(entry: IndexLookup, key: Key): void {
    this.#entry(entry).open.holders.add(key);
  }

  /** Keeps the holders of the entries known after `close`, until the result is called. */
  keepEntries(): (() => void) | undefined {
    if (this.#entries === undefined) return undefined;
    const { openKeys } = this.#env;
    const ids = [...this.#entries.keys()];
    for (const id of ids) openKeys.acquireEntry(id);
    return () => {
      for (const id of ids.splice(0)) openKeys.releaseEntry(id);
    };
  }

  /** Returns the state of the key if it is a large collection. */
  collection(now: Instant, key: Key): LocalCollection | undefined {
    const prepared = this.#key(key);
    const { partition } = this.#admitted.rowId;
    const { known, hasChunks } = prepared.open;
    prepared.isLarge ??=
      hasChunks ||
      hasMarker(known) ||
      this.#env.pending.hasChunks(key) ||
      isLarge(now, this.#env, { partition, key });
    return prepared.isLarge ? this.#env.collections.use(now, partition, key) : undefined;
  }

  /** Whether this node or a replica has chunks of a key whose header has lost its marker. */
  hasUnmarkedChunks(key: Key): boolean {
    const prepared = this.#key(key);
    if (prepared.open.hasChunks) return true;
    if (prepared.isLarge === false) return false;
    return this.#env.collections.hasUnmarkedChunks(this.#admitted.rowId.partition, key);
  }

  /** Whether the index of a large collection has everything that this node knows of its header. */
  isCurrent(key: Key, { header }: Collection): boolean {
    return descends(header.context, this.#key(key).open.known.context);
  }

  /** For a commit that has not been pending. */
  onCommitted(changes: readonly RowChange[]): void {
    for (const { key } of changes) if (kindOf(key) !== "chunk") this.#key(key).open.onChanged();
    this.#env.openKeys.onCommitted(changes);
  }

  /** Adds to `OpenKey.unstoredCommits` of these keys. */
  countUnstored(keys: readonly Key[], change: 1 | -1): void {
    for (const key of keys) this.#key(key).open.unstoredCommits += change;
  }

  get hasUnstoredCommit(): boolean {
    for (const { open } of this.#keys.values()) if (open.unstoredCommits > 0) return true;
    return false;
  }

  /** Whether a key that the plan has used may have changes that are pending in a commit log. */
  get hasPending(): boolean {
    const { pending } = this.#env;
    // It is always safe to follow the pending changes, and that is cheaper than a long search.
    if (this.#keys.size > keysPerSlice(this.#env)) return true;
    for (const key of this.#keys.keys()) if (pending.has(key)) return true;
    return false;
  }

  close(now: Instant): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#paused?.cancel();
    if (this.#readHold !== undefined) this.#env.deadlines.cancel(this.#readHold.end);
    // The waiting writes must not run within the step that ends this one.
    if (this.#isHoldNeeded) {
      this.#env.deadlines.defer(now, { onDeadline: (at) => this.#releaseHolds(at) });
    }
    for (const read of this.#reads) read.retire(now);
    if (this.isReading) this.#reads.clear();
    forKeySlices(this.#env, now, this.#keys.values(), (_, slice) => {
      for (const { key, open } of slice) this.#env.openKeys.release(key, open);
    });
    this.#ranges?.forEach(({ open }) => this.#env.openKeys.releaseRange(open));
    this.#entries?.forEach((_, id) => this.#env.openKeys.releaseEntry(id));
  }

  #entry(entry: IndexLookup): PreparedEntry {
    // The holders of a span are not shared, because those of a busy one would grow without bound.
    const id = entryId(entry) + (typeof entry.entry === "string" ? "" : this.#admitted.id);
    let prepared = this.#entries?.get(id);
    if (prepared === undefined) {
      prepared = new PreparedEntry(entry, this.#env.openKeys.acquireEntry(id));
      (this.#entries ??= new Map()).set(id, prepared);
    }
    return prepared;
  }

  #repairedRange(range: DeclaredRange): PreparedRange {
    const prepared = this.#range(range);
    for (const key of prepared.damagedKeys) prepared.open.merge(key, this.#key(key).open.known);
    return prepared;
  }

  #range(range: DeclaredRange): PreparedRange {
    let prepared = this.#ranges?.get(range);
    if (prepared === undefined) {
      prepared = new PreparedRange(this.#env, range, this.#term !== undefined);
      (this.#ranges ??= new Map()).set(range, prepared);
    }
    return prepared;
  }

  #addUnread(now: Instant, range: PreparedRange): void {
    if (range.rest !== undefined) this.#unread.push(range);
    for (const key of range.damagedKeys) if (!this.#isRead(now, key)) this.#unread.push(key);
  }

  #versionOfAll(): number {
    let sum = 0;
    for (const key of this.#keys.keys()) sum += this.versionOf(key);
    return sum;
  }

  #key(key: Key): PreparedKey {
    const last = this.#last;
    let prepared =
      last?.key === key ? last : last?.next?.key === key ? last.next : this.#keys.get(key);
    if (prepared === undefined) {
      this.#keys.set(key, (prepared = new PreparedKey(key, this.#env.openKeys.acquire(key))));
      if (this.#newest !== undefined) this.#newest.next = prepared;
      this.#newest = prepared;
    } else if (prepared.version !== prepared.open.version) {
      prepared.version = prepared.open.version;
      prepared.row = prepared.isLarge = undefined;
    }
    return (this.#last = prepared);
  }

  /** Whether a read quorum has nothing that the intact local rows of the partition lack. */
  #isAgreed(): boolean {
    const { partition } = this.#admitted.rowId;
    return this.#term?.agreement.isReached() === true && !this.#env.isRefilling(partition);
  }

  /**
   * Whether the key was created after the quorum read of its range, which then stands for a read of
   * the key. A program that uses the keys that it lists would otherwise never catch up.
   */
  #isCreatedSince(key: Key, listed: Reads["listed"]): boolean {
    const range = listed?.find((each) => this.#range(each).wasAbsent(key));
    if (range === undefined) return false;
    const row = this.row(key);
    if (row === DAMAGED || row.record.isTombstone) return false;
    return row.record.absorbs(this.#range(range).open.known.get(key) ?? EMPTY_RECORD);
  }

  /** A key that has become large, or whose chunks have lost writes, must be read again. */
  #isRead(now: Instant, key: Key, isAgreed = false): boolean {
    const prepared = this.#key(key);
    prepared.isAgreed =
      isAgreed && this.row(key) !== DAMAGED && this.collection(now, key) === undefined;
    if (prepared.isAgreed) return true;
    const currentAt = this.#term && this.#currentAt(now, key, this.#term);
    if (currentAt !== undefined) {
      prepared.hasQuorum = true;
      prepared.readAt = currentAt;
    }
    const { readAt, hasQuorum } = prepared;
    if (!hasQuorum) return !this.#needsQuorum && (readAt !== undefined || this.#hasGivenUp);
    return readAt === (generationOf(this.collection(now, key)) ?? readAt);
  }

  /** Returns the `readAt` of an earlier read in this term, if that still holds. */
  #currentAt(now: Instant, key: Key, term: ReadTerm): number | undefined {
    // Finding the damage takes the row out of a collection's index, so it must come first.
    if (this.row(key) === DAMAGED) return undefined;
    const collection = this.collection(now, key);
    // Rule L14: The leader may have missed entries of any key that it has not read in this term.
    if (collection === undefined) return term.isCurrent(key) ? -1 : undefined;
    const { syncedIn } = collection;
    const isCurrent = syncedIn?.term === term && syncedIn.generation === generationOf(collection);
    return isCurrent && collection.digest() !== undefined ? syncedIn.generation : undefined;
  }

  #hasIndex(now: Instant, key: Key): boolean {
    const collection = this.collection(now, key);
    if (collection === undefined || collection.index(now) !== undefined) return true;
    collection.enqueue(now, this.#waitFor("index"));
    return false;
  }

  #holdOf(key: Key): KeyHold | undefined {
    const { hold } = this.#key(key).open;
    const isProgram = this.#admitted.request.operation === "transaction";
    const isOfOther = hold?.isActive === true && hold.arrival !== this.#arrival;
    if (isOfOther && !(isProgram && hold.isOfRunningProgram)) return hold;
    return this.#env.openKeys.rangeHoldOf(key, this.#arrival);
  }

  #isFree(key: Key): boolean {
    const hold = isReadOnly(this.#admitted.request.operation) ? undefined : this.#holdOf(key);
    if (hold === undefined) return true;
    hold.enqueue(this.#waitFor("hold"));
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
    if (!this.#isClosed) this.#onReady(now, undefined);
  }

  #startReads(now: Instant): void {
    const env = this.#env;
    this.#isStarting = true;
    while (!this.#isClosed && this.#unread.length > 0) {
      const isBusy = env.isBusy || env.openCount >= env.config.inFlightMax;
      if (this.#reads.size >= (isBusy ? 1 : READS_MAX)) break;
      const next = this.#unread.pop()!;
      if (typeof next === "string") this.#startRead(now, next);
      else if (next instanceof PreparedEntry) this.#startHoldersRead(now, next);
      else this.#startPageRead(now, next);
    }
    this.#isStarting = false;
  }

  #startRead(now: Instant, key: Key): void {
    const env = this.#env;
    const prepared = this.#key(key);
    const collection = this.collection(now, key);
    const disconnected = this.#admitted.replicas.filter((node) => {
      return node !== env.self && !env.liveness.isConnected(node);
    });
    const onRead: OnRead = (at, failure, hadMismatch = false) => {
      this.#reads.delete(read);
      // The commit could count a replica that has returned, so the read must try it too.
      const hasReturned = (node: NodeId): boolean => env.liveness.isConnected(node);
      if (failure !== undefined && at < this.deadlineAt && disconnected.some(hasReturned)) {
        this.#unread.push(key);
        return this.#onReadEnded(at);
      }
      // Replicas that were only slow could still acknowledge a commit from outdated rows.
      const isSlow = at >= this.deadlineAt && !read.isWaitingForRefill;
      const isRequired = this.#needsQuorum || isSlow;
      if (failure !== undefined && (isRequired || failure.code !== "QUORUM_NOT_MET")) {
        return this.#onReady(at, failure);
      }
      prepared.readAt = generationOf(collection) ?? -1;
      prepared.hasQuorum = failure === undefined;
      // The log has already put the rows of a linearizable bucket on a majority.
      prepared.hadMismatch = hadMismatch && this.#term === undefined;
      const term = this.#term;
      if (term !== undefined && collection) {
        collection.syncedIn = { term, generation: prepared.readAt };
      } else if (term !== undefined && this.#isStored(at, key)) term.markCurrent(key);
      this.#onReadEnded(at);
    };
    const isDamaged = collection === undefined && this.row(key) === DAMAGED;
    const part = this.#partOf(now, key, isDamaged);
    const read: RowRead | ChunksRead = collection
      ? new ChunksRead(env, part, onRead, () => this.#hasAgreedChunks(key, collection))
      : new RowRead(
          env,
          part,
          new this.#KeyRead(env, part),
          prepared.open,
          !this.#needsQuorum,
          onRead,
        );
    this.#reads.add(read);
    env.startPart(now, read);
  }

  /** Rows that have lost writes, or that contradict each other, need a sync in any case. */
  #hasAgreedChunks(key: Key, collection: LocalCollection): boolean {
    return generationOf(collection) === 0 && this.#isAgreed() && !this.hasUnmarkedChunks(key);
  }

  #startPageRead(now: Instant, range: PreparedRange): void {
    const onPage = (at: Instant, page: RangePage | Failed): void => {
      const totals = (this.#rangeTotals ??= { rowsMax: this.#rangeRowsMax, rows: 0, bytes: 0 });
      const failure = "kind" in page ? page : range.add(page, totals);
      if (failure !== undefined) return this.#onReady(at, failure);
      if (range.rest !== undefined) this.#unread.push(range);
      this.#onReadEnded(at);
    };
    const local = this.#isAgreed() && range.nextLocalPage(this.#admitted.rowId.partition);
    if (local) return onPage(now, local);
    const part = this.#partOf(now, range.prefix, false);
    const read = new RangePageRead(this.#env, part, range.rest!, (at, page) => {
      this.#reads.delete(read);
      onPage(at, page);
    });
    this.#reads.add(read);
    this.#env.startPart(now, read);
  }

  #startHoldersRead(now: Instant, prepared: PreparedEntry): void {
    const onHolders = (at: Instant, keys: readonly Key[] | Failed): void => {
      if ("kind" in keys) return this.#onReady(at, keys);
      for (const key of keys) prepared.open.holders.add(key);
      prepared.isRead = true;
      this.#onReadEnded(at);
    };
    const { partition } = this.#admitted.rowId;
    const local = this.#isAgreed() && this.#env.indexes.holdersOf(partition, prepared.entry);
    if (local) return onHolders(now, local);
    const part = this.#partOf(now, prepared.entry.key, false);
    const read = new HoldersRead(this.#env, part, prepared.entry, (at, keys) => {
      this.#reads.delete(read);
      onHolders(at, keys);
    });
    this.#reads.add(read);
    this.#env.startPart(now, read);
  }

  /** Whether the key is one row, and the disk has all that this node knows of it. */
  #isStored(now: Instant, key: Key): boolean {
    const row = this.#env.localReplica.load(this.#admitted.rowId.partition, key);
    if (row === DAMAGED || !row.record.absorbs(this.#key(key).open.known)) return false;
    return this.collection(now, key) === undefined;
  }

  #onReadEnded(now: Instant): void {
    if (this.#isStarting) return;
    this.#startReads(now);
    if (!this.#isClosed && !this.isReading) this.#onReady(now, undefined);
  }

  /**
   * Returns the read of a key as a request of its own, whose bytes the write counts. A damaged row
   * is replaced with the result, which needs a majority or all other replicas, whatever R is. With
   * several regions, no majority has every write of every level.
   */
  #partOf(now: Instant, key: Key, isDamaged: boolean): AdmittedRequest {
    const write = withOverwriteQuorum(this.#admitted);
    const { replicas, regions } = write;
    const majority = regions === undefined ? (replicas.length >> 1) + 1 : replicas.length;
    const repairNeeded = isDamaged ? Math.max(1, Math.min(majority, replicas.length - 1)) : 0;
    // Copied field by field, because V8 gives each result of a spread its own hidden class.
    return {
      id: this.#env.nextId(),
      request: write.request,
      rules: write.rules,
      rowId: key === write.rowId.key ? write.rowId : { partition: write.rowId.partition, key },
      replicas,
      writeReplicas: write.writeReplicas,
      quorumSets: write.quorumSets,
      regions: isDamaged && regions ? { ...regions, readSets: undefined } : regions,
      epoch: write.epoch,
      readNeeded: isDamaged ? repairNeeded : write.readNeeded,
      writeNeeded: write.writeNeeded,
      readPrimaries: isDamaged ? repairNeeded : write.readPrimaries,
      writePrimaries: write.writePrimaries,
      gcEpoch: write.gcEpoch,
      context: undefined,
      forwarder: write.forwarder,
      forwarderDigest: key === write.rowId.key ? write.forwarderDigest : undefined,
      startedAt: now,
      runsAt: now,
      deadlineAt: Math.max(now, this.deadlineAt),
      bytes: 0,
      timer: write.timer,
    };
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

/** An overwrite must replace every write with the same W, even if R is too low to find those. */
function withOverwriteQuorum(admitted: AdmittedRequest): AdmittedRequest {
  const { request, rules, replicas, regions, writeNeeded, writePrimaries } = admitted;
  if (request.operation !== "put" || rules.keepsSiblings) return admitted;
  const readNeeded = Math.min(writeNeeded, (replicas.length >> 1) + 1);
  if (readNeeded <= admitted.readNeeded) return admitted;
  const { counted } = writeTracker(admitted);
  const mask = counted & ((1 << replicas.length) - 1);
  const readPrimaries = Math.min(readNeeded, writePrimaries);
  const readSets = [{ mask, needed: readNeeded, primaries: readPrimaries }];
  return { ...admitted, readNeeded, readPrimaries, regions: regions && { ...regions, readSets } };
}

/** Returns a number that increases whenever the earlier syncs of a collection stop counting. */
function generationOf(collection: LocalCollection | undefined): number | undefined {
  return collection && collection.rollbacks + collection.clearings;
}

/**
 * Whether the write would discard data because its TTL has passed. A read that counts fallbacks
 * cannot confirm that, because the unreachable replicas may have extended the TTL.
 */
function discardsExpired({ env, admitted }: CoordinatorOperation, record: CausalRecord): boolean {
  return (
    admitted.request.operation !== "delete" && isDead(record, env.wall.ms) && !isDead(record, 0)
  );
}

type OnRead = (now: Instant, failure: Failed | undefined, hadMismatch?: boolean) => void;

/** Merges the rows of R replicas into the local row. */
class RowRead extends ReadOperation<CausalRecord> {
  readonly #open: OpenKey;
  readonly #isOptional: boolean;
  readonly #onRead: OnRead;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    read: RecordRead,
    open: OpenKey,
    isOptional: boolean,
    onRead: OnRead,
  ) {
    super(env, admitted, read);
    this.#open = open;
    this.#isOptional = isOptional;
    this.#onRead = onRead;
  }

  /** The write is rerouted instead, and reads again. */
  override get isOutdated(): boolean {
    return false;
  }

  get isWaitingForRefill(): boolean {
    return this.quorumRead.isWaitingForRefill;
  }

  /** A write takes effect even if its client leaves. */
  override abandon(): void {}

  /** Keeps the responses so far. A damaged row must not be replaced with those. */
  giveUp(now: Instant): void {
    const { partition, key } = this.admitted.rowId;
    this.retire(now);
    if (this.env.localReplica.load(partition, key) !== DAMAGED) {
      this.#merge(this.quorumRead.merged());
    }
  }

  protected override proceed(now: Instant): void {
    super.proceed(now);
    // The replicas that are refilling cannot count, but they can store the write.
    if (this.#isOptional && !this.hasResponded && this.quorumRead.isComplete) {
      this.fail(now, "some replicas are still refilling");
    }
  }

  protected succeed(now: Instant, record: CausalRecord, stored: number): void {
    const isSloppy = this.quorumRead.tracker.hinted !== 0;
    if (isSloppy && discardsExpired(this, record)) return this.fail(now, UNCONFIRMED_EXPIRY);
    const self = 1 << this.admitted.replicas.indexOf(this.env.self);
    this.retire(now);
    this.#open.hasChunks ||= this.hasChunks;
    if ((stored & self) === 0 || this.hasChunks) this.#merge(record);
    else this.#open.known = this.#open.known.join(record);
    this.quorumRead.startReadRepair(now, self);
    this.#onRead(now, undefined, stored !== this.quorumRead.tracker.acked);
  }

  protected override fail(now: Instant, detail: string): void {
    const counts = this.quorumRead.tracker.readFailureCounts;
    this.giveUp(now);
    this.#onRead(now, failed("QUORUM_NOT_MET", `${detail}; nothing was written`, counts));
  }

  #merge(record: CausalRecord): void {
    this.env.localReplica.repair(this.admitted.rowId, { record, bytes: encodeRecord(record) });
    this.#open.known = this.#open.known.join(record);
    this.#open.onChanged();
  }
}

/** Loads a large collection, and synchronizes it with R replicas. */
class ChunksRead extends CollectionRead {
  readonly #isAgreed: () => boolean;
  readonly #onRead: OnRead;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    onRead: OnRead,
    isAgreed: () => boolean,
  ) {
    super(env, admitted);
    this.#onRead = onRead;
    this.#isAgreed = isAgreed;
  }

  protected override isAgreed(): boolean {
    return this.#isAgreed();
  }

  override get isOutdated(): boolean {
    return false;
  }

  get isWaitingForRefill(): boolean {
    return this.env.isRefilling(this.admitted.rowId.partition);
  }

  override abandon(): void {}

  giveUp(now: Instant): void {
    this.retire(now);
  }

  protected override onSynced(now: Instant, { header }: Collection): void {
    if (this.hasCountedFallback && discardsExpired(this, header)) {
      const counts = { needed: this.admitted.readNeeded };
      return this.respond(
        now,
        failed("QUORUM_NOT_MET", `${UNCONFIRMED_EXPIRY}; nothing was written`, counts),
      );
    }
    this.retire(now);
    this.#onRead(now, undefined);
  }

  protected override respond(now: Instant, outcome: Outcome): void {
    this.retire(now);
    this.#onRead(now, outcome as Failed);
  }
}
