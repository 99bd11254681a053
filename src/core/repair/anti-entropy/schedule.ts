/**
 * Decides which partition to compare with which peer next.
 *
 * Each pair of an owned partition and another replica has a due time. A pair is due immediately
 * when it is created and when its peer reconnects. After that, the due time depends on the last
 * result:
 *
 *     in-sync           after one interval, then 2, 4, … intervals while it stays in sync
 *     repaired          immediately, to verify the repair and to find any remaining differences
 *     unstable, busy    soon, without backoff, because neither indicates a problem with the pair
 *     any other         soon, with exponential backoff
 *
 * A pair is also due soon after its peer has missed a write that has no hint.
 *
 * A round skips the leaves that are being written, and so misses an old difference in one that is
 * never quiet. A pair that has been unstable for an interval therefore gets a thorough round.
 *
 * Pairs whose peer is down are not scheduled. A match in a round that the peer initiated counts for
 * this node too, so an idle cluster compares each pair once and not from both ends.
 *
 * A requested repair makes all affected pairs due immediately, and each is done once it is
 * verified. The estimated time remaining is extrapolated from the time per pair so far.
 */
import { Heap } from "../../base/heap.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../model/node-id.ts";
import {
  type PairState,
  type PairStatus,
  type RepairCommand,
  type RepairReport,
  PAIRS_PER_PAGE_MAX,
  pairStateOf,
} from "./admin.ts";
import type { AntiEntropyResult } from "./events.ts";
import type { AntiEntropyConfig } from "./config.ts";

export interface Pair {
  readonly partition: number;
  readonly peer: NodeId;
}

/** The progress of a requested repair. `done` and `total` are zero if none was requested. */
export interface RepairProgress {
  readonly done: number;
  readonly total: number;
  /** The remaining pairs whose peer is down. */
  readonly waiting: number;
  /** Undefined until the first pair is done. */
  readonly etaMs: number | undefined;
}

interface ScheduledPair extends TrackedPair {
  /** The creation order, which breaks ties between due times. */
  readonly sequence: number;
  dueAt: Instant;
  /** The number of consecutive in-sync results. `failedCount` counts consecutive failures. */
  cleanCount: number;
  failedCount: number;
  verifiedAt: Instant | undefined;
  /** Rounds that start from this time on are thorough, until one of them repairs nothing. */
  thoroughFrom: Instant;
  isThorough: boolean;
  /** When a repair of this pair was last requested. */
  requestedAt: Instant;
  result: AntiEntropyResult | undefined;
  keysMoved: number;
  keysUnchanged: number;
}

type PairsReport = Omit<RepairReport, "keysListed">;

interface DueEntry {
  readonly at: Instant;
  readonly pair: ScheduledPair;
}

/** The retry delay of a failing pair grows to retryMs × 2^3, but never beyond `intervalMs`. */
const DOUBLINGS_MAX = 3;

export class RepairSchedule {
  readonly #config: AntiEntropyConfig;
  readonly #random: Random;
  readonly #isUp: (peer: NodeId) => boolean;
  readonly #pairs: Map<NodeId, Map<number, ScheduledPair>> = new Map();
  /** The pairs by due time. Entries that no longer match their pair's `dueAt` are skipped. */
  readonly #queue: Heap<DueEntry> = new Heap(isBefore);
  /** When each peer last missed a write, and the peers whose pairs are all due soon for that. */
  readonly #missedAt: Map<NodeId, Instant> = new Map();
  readonly #rescheduled: Set<NodeId> = new Set();
  #nextSequence = 0;
  /** The pair that is being compared. */
  #current: ScheduledPair | undefined = undefined;
  #requested: Set<ScheduledPair> = new Set();
  #requestedTotal = 0;
  #requestedAt: Instant = 0;

  constructor(config: AntiEntropyConfig, random: Random, isUp: (peer: NodeId) => boolean) {
    this.#config = config;
    this.#random = random;
    this.#isUp = isUp;
  }

  /** Replaces the set of pairs. Pairs that already exist keep their state. */
  setPairs(now: Instant, pairs: readonly Pair[]): void {
    const before = new Map(this.#pairs);
    this.#pairs.clear();
    // Each node uses its own order. Otherwise two nodes would always initiate the same pair at
    // once.
    const shuffled = [...pairs];
    this.#random.shuffle(shuffled);
    for (const { partition, peer } of shuffled) {
      const known = before.get(peer)?.get(partition);
      const pair = known ?? this.#newPair(partition, peer);
      let byPartition = this.#pairs.get(peer);
      if (byPartition === undefined) this.#pairs.set(peer, (byPartition = new Map()));
      byPartition.set(partition, pair);
      if (known === undefined) this.#setDue(pair, now);
    }
    for (const pair of this.#requested) {
      if (this.#find(pair.partition, pair.peer) === pair) continue;
      this.#requested.delete(pair);
      this.#requestedTotal--;
    }
  }

  onPeerUp(now: Instant, peer: NodeId): void {
    for (const pair of this.#pairs.get(peer)?.values() ?? []) {
      pair.cleanCount = 0;
      pair.failedCount = 0;
      this.#setDue(pair, now);
    }
  }

  onWriteMissed(now: Instant, peer: NodeId): void {
    this.#missedAt.set(peer, now);
    if (this.#rescheduled.has(peer)) return;
    this.#rescheduled.add(peer);
    const dueAt = now + this.#config.retryMs;
    for (const pair of this.#pairs.get(peer)?.values() ?? []) {
      // Rule A10: if each missed write postponed the pairs, only the first ones would get a turn.
      if (pair.result === "in-sync" && pair.dueAt > dueAt) this.#setDue(pair, dueAt);
    }
  }

  onPeerRefilling(now: Instant, peer: NodeId): void {
    for (const pair of this.#pairs.get(peer)?.values() ?? []) {
      // Rule A6: the peer no longer has the rows that were verified.
      pair.verifiedAt = undefined;
      pair.result = undefined;
    }
    this.onPeerUp(now, peer);
  }

  /** Makes every scheduled pair due within the new interval. */
  onIntervalShortened(now: Instant): void {
    const { intervalMs } = this.#config;
    for (const pair of this.#all()) {
      const isLate = Number.isFinite(pair.dueAt) && pair.dueAt > now + intervalMs;
      if (isLate) this.#setDue(pair, now + this.#jitter(intervalMs));
    }
  }

  /** Handles the end of a refill, which makes the partition ready for comparison. */
  onRefilled(now: Instant, partition: number): void {
    for (const byPartition of this.#pairs.values()) {
      const pair = byPartition.get(partition);
      if (pair !== undefined && pair.verifiedAt === undefined) this.#setDue(pair, now);
    }
  }

  /**
   * Takes the most overdue pair whose peer is up. The pair is rescheduled when its result is
   * reported.
   */
  take(now: Instant): (Pair & { readonly isThorough: boolean }) | undefined {
    const due = this.#peek();
    if (due === undefined || due.at > now) return undefined;
    this.#queue.pop();
    due.pair.dueAt = Number.POSITIVE_INFINITY;
    due.pair.isThorough = now >= due.pair.thoroughFrom;
    this.#current = due.pair;
    return due.pair;
  }

  get nextDue(): Instant {
    return this.#peek()?.at ?? Number.POSITIVE_INFINITY;
  }

  onResult(now: Instant, { partition, peer }: Pair, result: AntiEntropyResult): void {
    const pair = this.#find(partition, peer);
    if (pair === undefined) return;
    if (this.#current === pair) this.#current = undefined;
    pair.result = result;
    pair.cleanCount = 0;
    if (result === "repaired") {
      pair.failedCount = 0;
      // The other replicas may have been verified while they lacked the same keys.
      const dueAt = now + this.#config.retryMs;
      for (const byPartition of this.#pairs.values()) {
        const other = byPartition.get(partition);
        if (other?.result === "in-sync" && other.dueAt > dueAt) this.#setDue(other, dueAt);
      }
      return this.#setDue(pair, now);
    }
    const { retryMs, intervalMs } = this.#config;
    if (result === "unstable" || result === "stuck") {
      if (pair.isThorough || pair.thoroughFrom === Infinity) pair.thoroughFrom = now + intervalMs;
    }
    const isTransient = result === "unstable" || result === "busy";
    const doublings = isTransient ? 0 : Math.min(pair.failedCount++, DOUBLINGS_MAX);
    this.#setDue(pair, now + this.#jitter(Math.min(retryMs * (1 << doublings), intervalMs)));
  }

  /** Records a verification. `at` is the time at which the equal hashes were read. */
  onInSync(now: Instant, { partition, peer }: Pair, at: Instant): void {
    const pair = this.#find(partition, peer);
    if (pair === undefined) return;
    const { intervalMs, intervalsMax, retryMs } = this.#config;
    const rounds = Math.min(1 << Math.min(pair.cleanCount++, 20), intervalsMax);
    pair.failedCount = 0;
    pair.verifiedAt = at;
    pair.thoroughFrom = Infinity;
    pair.result = "in-sync";
    if (this.#current === pair) this.#current = undefined;
    // Rule A3: a verification from before the request does not satisfy it.
    if (at >= pair.requestedAt) this.#requested.delete(pair);
    if (this.#requested.has(pair)) return this.#setDue(pair, now);
    if (at <= (this.#missedAt.get(peer) ?? -Infinity)) return this.#setDue(pair, now + retryMs);
    this.#rescheduled.delete(peer);
    this.#setDue(pair, now + this.#jitter(intervalMs * rounds));
  }

  /** Records the keys transferred by a round that this node initiated. */
  onMoved({ partition, peer }: Pair, keysMoved: number, keysUnchanged: number): void {
    const pair = this.#find(partition, peer);
    if (pair === undefined) return;
    pair.keysMoved += keysMoved;
    pair.keysUnchanged += keysUnchanged;
  }

  /** Returns when the partition was last verified to be in sync with the peer. */
  verifiedAt(partition: number, peer: NodeId): Instant | undefined {
    return this.#find(partition, peer)?.verifiedAt;
  }

  /** Makes one partition, or all, due now. Returns the number of pairs. */
  request(now: Instant, partition: number | undefined): number {
    if (this.#requested.size === 0) {
      this.#requestedTotal = 0;
      this.#requestedAt = now;
    }
    let count = 0;
    for (const pair of this.#all()) {
      if (partition !== undefined && pair.partition !== partition) continue;
      count++;
      if (!this.#requested.has(pair)) this.#requestedTotal++;
      this.#requested.add(pair);
      pair.requestedAt = now;
      pair.result = undefined;
      pair.failedCount = 0;
      if (pair !== this.#current) this.#setDue(pair, now);
    }
    return count;
  }

  progress(now: Instant): RepairProgress {
    const total = this.#requestedTotal;
    const left = this.#requested.size;
    const done = total - left;
    let waiting = 0;
    for (const { peer } of this.#requested) if (!this.#isUp(peer)) waiting++;
    const elapsedMs = now - this.#requestedAt;
    const etaMs = left === 0 ? 0 : done === 0 ? undefined : Math.round((elapsedMs / done) * left);
    return { done, total, waiting, etaMs };
  }

  report(now: Instant, generation: number, command: RepairCommand): PairsReport {
    const { etaMs } = this.progress(now);
    return buildRepairReport(now, generation, command, {
      pairs: this.#all(),
      isUp: this.#isUp,
      isPending: (pair) => this.#requested.has(pair as ScheduledPair),
      current: this.#current,
      etaMs,
    });
  }

  /** Returns the first valid entry whose peer is up. Pairs of other peers wait for `onPeerUp`. */
  #peek(): DueEntry | undefined {
    for (let due = this.#queue.peek(); due !== undefined; due = this.#queue.peek()) {
      const { at, pair } = due;
      const isKnown = this.#find(pair.partition, pair.peer) === pair;
      if (isKnown && pair.dueAt === at && this.#isUp(pair.peer)) return due;
      this.#queue.pop();
      if (isKnown && pair.dueAt === at) pair.dueAt = Number.POSITIVE_INFINITY;
    }
    return undefined;
  }

  #newPair(partition: number, peer: NodeId): ScheduledPair {
    return {
      partition,
      peer,
      sequence: this.#nextSequence++,
      dueAt: Number.POSITIVE_INFINITY,
      cleanCount: 0,
      failedCount: 0,
      verifiedAt: undefined,
      thoroughFrom: Infinity,
      isThorough: false,
      requestedAt: Number.NEGATIVE_INFINITY,
      result: undefined,
      keysMoved: 0,
      keysUnchanged: 0,
    };
  }

  #setDue(pair: ScheduledPair, at: Instant): void {
    pair.dueAt = at;
    this.#queue.push({ at, pair });
  }

  /** Returns 75% to 100% of the interval, so that pairs that were due together spread out. */
  #jitter(intervalMs: number): number {
    const quarter = Math.floor(intervalMs / 4);
    return intervalMs - this.#random.integer(quarter + 1);
  }

  #find(partition: number, peer: NodeId): ScheduledPair | undefined {
    return this.#pairs.get(peer)?.get(partition);
  }

  *#all(): IterableIterator<ScheduledPair> {
    for (const byPartition of this.#pairs.values()) yield* byPartition.values();
  }
}

function isBefore(left: DueEntry, right: DueEntry): boolean {
  return left.at !== right.at ? left.at < right.at : left.pair.sequence < right.pair.sequence;
}

/** The state of a pair from which a `RepairReport` is built. */
interface TrackedPair {
  readonly partition: number;
  readonly peer: NodeId;
  readonly verifiedAt: Instant | undefined;
  /** The result of the last round. A repair request resets it. */
  readonly result: AntiEntropyResult | undefined;
  readonly keysMoved: number;
  readonly keysUnchanged: number;
}

interface PairsView {
  readonly pairs: Iterable<TrackedPair>;
  readonly isUp: (peer: NodeId) => boolean;
  readonly isPending: (pair: TrackedPair) => boolean;
  /** The pair that is being compared. */
  readonly current: TrackedPair | undefined;
  readonly etaMs: number | undefined;
}

function buildRepairReport(
  now: Instant,
  generation: number,
  command: RepairCommand,
  view: PairsView,
): PairsReport {
  const pending: Partial<Record<PairState, number>> = {};
  const statuses: PairStatus[] = [];
  let pairs = 0;
  let verified = 0;
  let oldestAt = now;
  let keysMoved = 0;
  let keysUnchanged = 0;
  for (const pair of view.pairs) {
    if (command.partition !== undefined && pair.partition !== command.partition) continue;
    pairs++;
    keysMoved += pair.keysMoved;
    keysUnchanged += pair.keysUnchanged;
    if (pair.verifiedAt !== undefined) {
      verified++;
      oldestAt = Math.min(oldestAt, pair.verifiedAt);
    }
    const isPending = view.isPending(pair);
    const isListed = command.kind === "list" && pair.partition >= command.from;
    if (!isPending && !isListed) continue;
    const state = pairStateIn(view, pair);
    if (isPending) pending[state] = (pending[state] ?? 0) + 1;
    if (isListed) statuses.push(pairStatus(now, pair, state, isPending));
  }
  const oldestMs = verified === 0 ? undefined : wholeMs(now - oldestAt);
  const numbers = { generation, pairs, verified, oldestMs, pending, etaMs: view.etaMs };
  return { ...numbers, keysMoved, keysUnchanged, ...firstPage(statuses) };
}

function pairStatus(
  now: Instant,
  pair: TrackedPair,
  state: PairState,
  isPending: boolean,
): PairStatus {
  const { partition, peer, verifiedAt } = pair;
  const verifiedMs = verifiedAt === undefined ? undefined : wholeMs(now - verifiedAt);
  return { partition, peer, state, isPending, verifiedMs };
}

function pairStateIn({ current, isUp }: PairsView, pair: TrackedPair): PairState {
  if (current === pair) return "comparing";
  if (!isUp(pair.peer)) return "down";
  return pair.result === undefined ? "waiting" : pairStateOf(pair.result);
}

/** Returns as many whole partitions as fit in one page. */
function firstPage(statuses: PairStatus[]): Pick<RepairReport, "pairStatuses" | "next"> {
  statuses.sort(comparePairs);
  const next = statuses[PAIRS_PER_PAGE_MAX]?.partition;
  if (next === undefined) return { pairStatuses: statuses, next };
  return { pairStatuses: statuses.filter(({ partition }) => partition < next), next };
}

function comparePairs(one: PairStatus, other: PairStatus): number {
  return one.partition - other.partition || (one.peer < other.peer ? -1 : 1);
}

/** Clamps to zero, because a verification time can be slightly ahead of a coarser clock reading. */
function wholeMs(ms: number): number {
  return Math.max(0, Math.round(ms));
}
