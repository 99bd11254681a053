/**
 * The quorum reads of one prepare (`prepare.ts`).
 *
 * Each key is read by an operation of its own, so the reads use digests, hedges and fallbacks like
 * any other. These operations are parts of the write, and do not count as requests.
 *
 * The leader of a commit log needs none of this for intact local rows, once a quorum has had the
 * same root of the partition (docs/internals/agreement.md).
 *
 * A plan that may remove data from a sloppy bucket reads more than R nodes (`search.ts`).
 *
 * A plan that only adds data may run without the quorum. It does so if the read cannot succeed, or
 * if the read is slow and the write can succeed with fewer replicas.
 */
import { bitCount } from "../base/bit-count.ts";
import type { Instant } from "../base/instant.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { isDead } from "../model/causality/register.ts";
import type { Collection } from "../model/crdt/collection.ts";
import type { Key } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { RangePage } from "../protocol/range-page.ts";
import type { CoordinatorEnv, LocalCollection } from "../quorum/env.ts";
import { mayUseFallbacks } from "../quorum/fallback-selector.ts";
import { type AdmittedRequest, writeTracker } from "../quorum/operation.ts";
import { CollectionRead } from "../quorum/reads/collection-read.ts";
import { HoldersRead } from "../quorum/reads/holders-read.ts";
import { PageRead } from "../quorum/reads/range.ts";
import { ReadOperation } from "../quorum/reads/read-operation.ts";
import type { RecordRead, ReplicaRecord } from "../quorum/reads/record-read.ts";
import {
  type FoundHints,
  HintsRead,
  isSearch,
  SearchWaits,
  withoutQuorum,
} from "../quorum/reads/search.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { OpenKey } from "./open-keys.ts";
import type { PreparedEntry } from "./prepared-entries.ts";
import { type PrepareState, PreparedKey, type ReadTerm } from "./prepared-key.ts";
import { PreparedRange } from "./prepared-range.ts";

/** The number of keys that one write reads at the same time. On a busy node, it is one. */
const READS_MAX = 16;
const UNCONFIRMED_EXPIRY = "too few replicas are reachable to confirm that the key has expired";

export type Unread = PreparedKey | PreparedRange | PreparedEntry;
type Read = RowRead | ChunksRead | RangePageRead | HoldersRead | HintsRead;
const NONE: never[] = [];

/** What the first two steps of a search pass on to its last one. */
interface SearchSoFar extends FoundHints {
  readonly hasCountedFallback: boolean;
  readonly hadMismatch: boolean;
}

export class PrepareReads {
  needsQuorum = false;
  readonly #prepare: PrepareState;
  readonly #KeyRead: typeof RecordRead;
  #running: readonly Read[] = NONE;
  #unread: Unread[] = NONE;
  #hasGivenUp = false;
  #searchWaits: SearchWaits | undefined = undefined;
  /** Whether reads are being started, so that one that ends at once must not call `onReady`. */
  #isStarting = false;

  constructor(prepare: PrepareState, KeyRead: typeof RecordRead) {
    this.#prepare = prepare;
    this.#KeyRead = KeyRead;
  }

  get isReading(): boolean {
    return this.#running.length > 0;
  }

  /** Whether a read quorum has nothing that the intact local rows of the partition lack. */
  isAgreed(): boolean {
    const { env, admitted, term } = this.#prepare;
    return term?.agreement.isReached() === true && !env.isRefilling(admitted.rowId.partition);
  }

  /** A key that has become large, or whose chunks have lost writes, must be read again. */
  isRead(now: Instant, key: PreparedKey, isAgreed: boolean): boolean {
    const { term } = this.#prepare;
    key.isAgreed = isAgreed && key.row() !== DAMAGED && key.collection(now) === undefined;
    if (key.isAgreed) return true;
    const readAt = term && readInTermAt(now, key, term);
    if (readAt !== undefined) {
      key.isReadByQuorum = true;
      key.readAt = readAt;
    }
    if (key.isReadByQuorum) return key.readAt === (generationOf(key.collection(now)) ?? key.readAt);
    return !this.needsQuorum && (key.readAt !== undefined || this.#hasGivenUp);
  }

  /** Starts as many reads as may run at once. `unread` replaces those that have not started. */
  start(now: Instant, unread: Unread[]): void {
    const { env } = this.#prepare;
    this.#unread = unread;
    this.#isStarting = true;
    while (!this.#prepare.isClosed && this.#unread.length > 0) {
      const isBusy = env.isBusy || env.openCount >= env.config.inFlightMax;
      if (this.#running.length >= (isBusy ? 1 : READS_MAX)) break;
      const next = this.#unread.pop()!;
      if (next instanceof PreparedKey) this.#readKey(now, next);
      else if (next instanceof PreparedRange) this.#readPage(now, next);
      else this.#readHolders(now, next);
    }
    this.#isStarting = false;
  }

  /** The time at which `giveUp` is due. The write must keep enough time to try a fallback. */
  giveUpAt(now: Instant): Instant {
    const { env, admitted, deadlineAt } = this.#prepare;
    if (this.needsQuorum || !this.isReading) return deadlineAt;
    const { fallbackDelayMs } = env.config;
    const leftMs = admitted.deadlineAt - now;
    return now + (leftMs > fallbackDelayMs ? leftMs - fallbackDelayMs : leftMs) / 2;
  }

  /** Ends slow reads if the plan may run without them, and returns true in that case. */
  giveUp(now: Instant): boolean {
    const { env, admitted } = this.#prepare;
    const { writeNeeded, writePrimaries, writeReplicas } = admitted;
    const { readNeeded } = withOverwriteQuorum(admitted);
    const hasSpareNodes = env.layout().nodes.length > writeReplicas.length;
    const primaries =
      hasSpareNodes && mayUseFallbacks(env, admitted) ? writePrimaries : writeNeeded;
    if (this.needsQuorum || !this.isReading || primaries >= readNeeded) return false;
    for (const read of this.#running) read.giveUp(now);
    this.#running = NONE;
    return (this.#hasGivenUp = true);
  }

  close(now: Instant): void {
    for (const read of this.#running) read.retire(now);
    this.#running = NONE;
  }

  /** `found` is set for the last step of a search. */
  #readKey(now: Instant, key: PreparedKey, found?: SearchSoFar): void {
    const { env, admitted, term } = this.#prepare;
    const collection = key.collection(now);
    const disconnected = admitted.replicas.filter((node) => {
      return node !== env.self && !env.liveness.isConnected(node);
    });
    const onRead: OnRead = (at, failure, hadMismatch = false) => {
      const isLate = at >= this.#prepare.deadlineAt;
      // The commit could count a replica that has returned, so the read must try it too.
      const hasReturned = (node: NodeId): boolean => env.liveness.isConnected(node);
      if (failure !== undefined && !isLate && disconnected.some(hasReturned)) {
        this.#unread.push(key);
        return this.#onEnded(at);
      }
      // Replicas that were only slow could still acknowledge a commit from outdated rows.
      const isRequired = this.needsQuorum || (isLate && !read.isWaitingForRefill);
      if (failure !== undefined && (isRequired || failure.code !== "QUORUM_NOT_MET")) {
        return this.#onEnded(at, failure);
      }
      if (read instanceof SearchRead && read.needsHints) {
        return this.#readHints(at, key, read.hasCountedFallback, hadMismatch);
      }
      key.readAt = generationOf(collection) ?? -1;
      key.isReadByQuorum = failure === undefined;
      // The log has already put the rows of a linearizable bucket on a majority.
      key.hadMismatch = (hadMismatch || found?.hadMismatch === true) && term === undefined;
      if (term !== undefined && collection) collection.syncedIn = { term, generation: key.readAt };
      else if (term !== undefined && key.isStored(at)) term.markCurrent(key.key);
      this.#onEnded(at);
    };
    const isDamaged = collection === undefined && key.row() === DAMAGED;
    const part = this.#partOf(now, key.key, isDamaged);
    let read: RowRead | ChunksRead;
    if (collection !== undefined) {
      read = new ChunksRead(env, part, onRead, () => this.#hasAgreedChunks(key, collection));
    } else if (this.needsQuorum && isSearch(env, admitted)) {
      // The digest of a forwarder is older than the hints, so it must not stand for its replica.
      const fresh = found === undefined ? part : { ...part, forwarderDigest: undefined };
      const own = found === undefined || isDamaged ? fresh : withoutQuorum(fresh);
      const waits = (this.#searchWaits ??= new SearchWaits());
      read = new SearchRead(env, own, new this.#KeyRead(env, own), key.open, onRead, waits, found);
    } else {
      const keyRead = new this.#KeyRead(env, part);
      read = new RowRead(env, part, keyRead, key.open, !this.needsQuorum, onRead);
    }
    this.#run(now, read);
  }

  #readHints(
    now: Instant,
    key: PreparedKey,
    hasCountedFallback: boolean,
    hadMismatch: boolean,
  ): void {
    // Rule D32: The replicas are read again after the fallbacks. A fallback removes a hint only
    // once its replica has it, so a write that has moved between two reads is found by the last.
    const onHints = (at: Instant, hints: FoundHints): void =>
      this.#readKey(at, key, { ...hints, hasCountedFallback, hadMismatch });
    const part = this.#partOf(now, key.key, false);
    this.#run(now, new HintsRead(this.#prepare.env, part, this.#searchWaits!, onHints));
  }

  /** Rows that have lost writes, or that contradict each other, need a sync in any case. */
  #hasAgreedChunks(key: PreparedKey, collection: LocalCollection): boolean {
    return generationOf(collection) === 0 && this.isAgreed() && !key.hasUnmarkedChunks();
  }

  #readPage(now: Instant, range: PreparedRange): void {
    const onPage: OnPage = (at, page) => {
      const failure = "kind" in page ? page : range.add(page);
      if (failure === undefined && range.rest !== undefined) this.#unread.push(range);
      this.#onEnded(at, failure);
    };
    const local = this.isAgreed() && range.nextLocalPage();
    if (local) return onPage(now, local);
    const part = this.#partOf(now, range.prefix, false);
    this.#run(now, new RangePageRead(this.#prepare.env, part, range, onPage));
  }

  #readHolders(now: Instant, prepared: PreparedEntry): void {
    const { env, admitted } = this.#prepare;
    const { entry, open } = prepared;
    const onHolders = (at: Instant, keys: readonly Key[] | Failed): void => {
      if ("kind" in keys) return this.#onEnded(at, keys);
      for (const key of keys) open.holders.add(key);
      prepared.isRead = true;
      this.#onEnded(at);
    };
    const local = this.isAgreed() && env.indexes.holdersOf(admitted.rowId.partition, entry);
    if (local) return onHolders(now, local);
    this.#run(now, new HoldersRead(env, this.#partOf(now, entry.key, false), entry, onHolders));
  }

  #run(now: Instant, read: Read): void {
    this.#running = [...this.#running.filter(({ hasResponded }) => !hasResponded), read];
    this.#prepare.env.startPart(now, read);
  }

  /** A read retires before it reports its result. */
  #onEnded(now: Instant, failure?: Failed): void {
    this.#running = this.#running.filter((read) => !read.hasResponded);
    if (failure !== undefined) return this.#prepare.onReady(now, failure);
    if (this.#isStarting) return;
    this.start(now, this.#unread);
    if (!this.#prepare.isClosed && !this.isReading) this.#prepare.onReady(now, undefined);
  }

  /**
   * Returns the read of a key as a request of its own, whose bytes the write counts. A damaged row
   * is replaced with the result, which needs a majority or all other replicas, whatever R is. With
   * several regions, no majority has every write of every level.
   */
  #partOf(now: Instant, key: Key, isDamaged: boolean): AdmittedRequest {
    const write = withOverwriteQuorum(this.#prepare.admitted);
    const { replicas, regions } = write;
    const majority = regions === undefined ? (replicas.length >> 1) + 1 : replicas.length;
    const repairNeeded = isDamaged ? Math.max(1, Math.min(majority, replicas.length - 1)) : 0;
    // Copied field by field, because V8 gives each result of a spread its own hidden class.
    return {
      id: this.#prepare.env.nextId(),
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
      deadlineAt: Math.max(now, this.#prepare.deadlineAt),
      bytes: 0,
      timer: write.timer,
    };
  }
}

/** Returns the `readAt` of an earlier read in this term, if that still holds. */
function readInTermAt(now: Instant, key: PreparedKey, term: ReadTerm): number | undefined {
  // Finding the damage takes the row out of a collection's index, so it must come first.
  if (key.row() === DAMAGED) return undefined;
  const collection = key.collection(now);
  // Rule L14: The leader may have missed entries of any key that it has not read in this term.
  if (collection === undefined) return term.isCurrent(key.key) ? -1 : undefined;
  const { syncedIn } = collection;
  const isCurrent = syncedIn?.term === term && syncedIn.generation === generationOf(collection);
  return isCurrent && collection.digest() !== undefined ? syncedIn.generation : undefined;
}

/**
 * An overwrite must replace every write with the same W, even if R is too low to find those. It
 * must also succeed while W nodes are reachable, even if R is higher. With a W of 1 it keeps its R,
 * because the local row alone shows nothing that it has missed, and it goes on if that read fails.
 */
function withOverwriteQuorum(admitted: AdmittedRequest): AdmittedRequest {
  const { request, rules, replicas, regions, writeNeeded, writePrimaries } = admitted;
  if (request.operation !== "put" || rules.keepsSiblings) return admitted;
  if (admitted.readNeeded > writeNeeded && writeNeeded > 1 && admitted.context === undefined) {
    const readSets = admitted.quorumSets?.filter(({ mask }) => mask >>> replicas.length === 0);
    const sizes = { readNeeded: writeNeeded, readPrimaries: writePrimaries };
    return { ...admitted, ...sizes, regions: regions && { ...regions, readSets } };
  }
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
function discardsExpired({ env, admitted }: Read, record: CausalRecord): boolean {
  return (
    admitted.request.operation !== "delete" && isDead(record, env.wall.ms) && !isDead(record, 0)
  );
}

type OnRead = (now: Instant, failure: Failed | undefined, hadMismatch?: boolean) => void;
type OnPage = (now: Instant, page: RangePage | Failed) => void;

/** Merges the rows of R replicas into the local row. */
class RowRead extends ReadOperation<ReplicaRecord> {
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

  get hasCountedFallback(): boolean {
    return this.quorumRead.tracker.hinted !== 0;
  }

  /** A write takes effect even if its client leaves. */
  override abandon(): void {}

  /** Keeps the responses so far. A damaged row must not be replaced with those. */
  giveUp(now: Instant): void {
    const { partition, key } = this.admitted.rowId;
    this.retire(now);
    if (this.env.localReplica.load(partition, key) !== DAMAGED) {
      this.#merge(this.quorumRead.merged().record);
    }
  }

  protected override proceed(now: Instant): void {
    super.proceed(now);
    // The replicas that are refilling cannot count, but they can store the write.
    if (this.#isOptional && !this.hasResponded && this.quorumRead.isComplete) {
      this.fail(now, "some replicas are still refilling");
    }
  }

  protected succeed(now: Instant, { record }: ReplicaRecord, stored: number): void {
    const isSloppy = this.hasCountedFallback;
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

/** The first or the last step of a search, which reads all replicas. See `search.ts`. */
class SearchRead extends RowRead {
  /** Whether the first step has ended without a response from some replica. */
  needsHints = false;
  readonly #waits: SearchWaits;
  readonly #found: SearchSoFar | undefined;
  #quorumAt: Instant | undefined = undefined;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    read: RecordRead,
    open: OpenKey,
    onRead: OnRead,
    waits: SearchWaits,
    found: SearchSoFar | undefined,
  ) {
    super(env, admitted, read, open, false, onRead);
    this.#waits = waits;
    this.#found = found;
  }

  override get hasCountedFallback(): boolean {
    return this.#found?.hasCountedFallback ?? super.hasCountedFallback;
  }

  override onDeadline(now: Instant): void {
    if (this.#quorumAt === undefined) super.onDeadline(now);
    else this.proceed(now);
  }

  protected override proceed(now: Instant): void {
    if (!this.hasResponded) this.quorumRead.askAll(now);
    super.proceed(now);
  }

  protected override onQuorum(now: Instant): void {
    const { env, admitted, quorumRead } = this;
    const { counted, acked, replicaCount } = quorumRead.tracker;
    const missing = bitCount(counted & ~acked & ~(-1 << replicaCount));
    const hints = this.#found;
    // The write may have had a lower W than this request.
    const copies = Math.min(admitted.writeNeeded, 2);
    // Rule D31: An acknowledged write is on W nodes, one of them a replica. The search goes on
    // while the nodes that have not responded could be those.
    const mayMiss = missing > 0 && missing + (hints?.missing ?? Infinity) >= copies;
    if (mayMiss && !quorumRead.isComplete) {
      const awaited = admitted.replicas.filter((_, at) => quorumRead.isAwaited(at));
      const since = (this.#quorumAt ??= now);
      const until = this.#waits.endOf(now, this, since, awaited, hints !== undefined);
      if (until !== undefined) return env.deadlines.set(this.deadline, until);
    }
    this.needsHints = mayMiss && hints === undefined;
    const merged = quorumRead.merged();
    const all = hints === undefined ? merged : merged.join(hints.record);
    this.succeed(now, all, all === merged ? quorumRead.upToDateMask() : 0);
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

/** The quorum read of the next page of a prepared range. */
class RangePageRead extends ReadOperation<RangePage> {
  readonly #onRead: OnPage;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    range: PreparedRange,
    onRead: OnPage,
  ) {
    super(env, admitted, new PageRead(env, admitted, range.rest!));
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
