/**
 * Evicts this node's part of a bucket's excess, least recently used keys first.
 *
 * Nodes have no fixed shares of the limit, because keys can be skewed. Each node reports the age of
 * its oldest key, and only the nodes whose oldest key is nearly the oldest in the cluster evict.
 * They divide the excess equally. While writes wait for eviction, only the nodes of one region
 * compare their ages, because a local write must not wait for another region.
 *
 * An eviction is an ordinary delete of the versions in the local row. Its tombstone reaches the
 * other replicas like any other, and a write that this node has not seen survives it. In a
 * linearizable bucket, such a write cancels the eviction.
 */
import type { Instant } from "../../base/instant.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import { type Key, headerKeyOf } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { BucketUsage } from "./bucket-usage.ts";
import type { Coordinators } from "./coordinators.ts";
import type { SizeLimitDeps } from "./deps.ts";
import type { UsageReport } from "./messages.ts";

/** A node evicts a key only if it has at least this fraction of the age of the oldest one. */
const AGE_RATIO_MIN = 0.8;
/** A peer with older keys is ignored after it has not evicted for this long. It may be paused. */
const PEER_WAIT_MS = 300;
/** Stalled writes wait less, because a peer that counts a smaller size does not evict for them. */
const STALLED_PEER_WAIT_MS = 100;
/** One pass may always evict this fraction of the keys that fit in the bucket. */
const STEP_RATIO = 0.01;
/** An excess is large if it exceeds this fraction of the keys that fit in the bucket. */
const LARGE_EXCESS_RATIO = 0.1;
/** The limit on deletes that are not durable yet, which also bounds the work of one pass. */
const PENDING_MAX = 128;
/** The pause after a failed delete. */
const RETRY_MS = 100;

interface Peer {
  /** When the peer's oldest key was last used, on this node's clock. */
  oldestUsedAt: Instant | undefined;
  /** Since when this node has waited for the peer to evict. */
  awaitedSince: Instant | undefined;
}

export class Evictor {
  /** The evictions whose delete has succeeded. */
  evictedCount = 0;
  readonly #deps: SizeLimitDeps;
  readonly #usage: BucketUsage;
  readonly #coordinators: Coordinators;
  /** Returns about how many keys the cluster must still evict. */
  readonly #excessKeys: () => number;
  readonly #peers: Map<NodeId, Peer> = new Map();
  #pending = 0;
  /** The keys that are being evicted, and whose rows have not changed since they were chosen. */
  readonly #unchanged: Set<Key> = new Set();
  /** The size of a collection falls only as its delete proceeds, so nothing else is evicted. */
  #isDeletingCollection = false;
  /** The collection that was last chosen for eviction. */
  #collection: { readonly key: Key; readonly at: Instant } | undefined = undefined;
  /** Whether the last delete has failed, for example because it needs a quorum. */
  #isFailing = false;
  #retryAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(
    deps: SizeLimitDeps,
    usage: BucketUsage,
    coordinators: Coordinators,
    excessKeys: () => number,
  ) {
    this.#deps = deps;
    // A delete that goes through a commit log reaches the rows only after a round trip.
    this.#excessKeys = () => Math.max(0, excessKeys() - this.#unchanged.size);
    this.#usage = usage;
    this.#coordinators = coordinators;
  }

  onReport(now: Instant, from: NodeId, { hasKeys, oldestAgeMs, isEvicting }: UsageReport): void {
    this.#peers.set(from, {
      oldestUsedAt: hasKeys ? now - oldestAgeMs : undefined,
      awaitedSince: isEvicting ? undefined : this.#peers.get(from)?.awaitedSince,
    });
  }

  onRow(key: Key): void {
    if (this.#unchanged.size === 0) return;
    this.#unchanged.delete(headerKeyOf(key));
  }

  /** Ends the waits that have not timed out, because the bucket is within its limit again. */
  onWithinLimit(now: Instant): void {
    for (const peer of this.#peers.values()) {
      if (!hasTimedOut(now, peer, PEER_WAIT_MS)) peer.awaitedSince = undefined;
    }
  }

  /** Returns the age of the key that this node would evict next, or -1 if it would evict none. */
  oldestAgeMs(now: Instant): number {
    const partition = this.#oldestPartition(now);
    return partition === undefined ? -1 : this.#usage.index.oldestAgeMs(now, partition);
  }

  /** Runs one pass. Returns false if neither this node nor a peer is able to evict. */
  run(now: Instant, stallsWrites: boolean): boolean {
    const peerAges = this.#peerAges(now, stallsWrites);
    const ownAgeMs = this.oldestAgeMs(now);
    if (ownAgeMs < 0) return peerAges.length > 0;
    const excess = this.#excessKeys();
    if (peerAges.filter((ageMs) => ageMs > ownAgeMs).length >= excess) {
      return peerAges.length > 0 || !this.#mayAwaitRegion(now);
    }
    const ageMsMin = Math.max(ownAgeMs, ...peerAges) * AGE_RATIO_MIN;
    const evictors = 1 + peerAges.filter((ageMs) => ageMs >= ageMsMin).length;
    const peerAgeMsMin = Math.max(0, ...peerAges) * AGE_RATIO_MIN;
    // A large excess is approached in steps, because the peers' evictions are reported late.
    const step = Math.max(
      (this.#usage.keys - excess) * STEP_RATIO,
      excess / (2 * this.#deps.layout().nodes.length),
    );
    const count = Math.min(
      Math.ceil(Math.min(excess / evictors, step)),
      PENDING_MAX - this.#pending,
    );
    for (let done = 0; done < count && this.#excessKeys() > 0; done++) {
      if (this.#isDeletingCollection || now < this.#retryAt || !this.#deps.hasCapacity(now)) break;
      const partition = this.#oldestPartition(now);
      const { index } = this.#usage;
      if (partition === undefined || index.oldestAgeMs(now, partition) < peerAgeMsMin) break;
      this.evict(now, partition, index.oldestKey(partition));
    }
    return !(this.#isFailing || this.#mayAwaitRegion(now)) || peerAges.length > 0;
  }

  /** The delete of a collection reads a quorum before it changes a row. */
  #mayAwaitRegion(now: Instant): boolean {
    if (!this.#isDeletingCollection || this.#deps.layout().regions.length <= 1) return false;
    const { key, at } = this.#collection!;
    return this.#unchanged.has(key) && now - at > STALLED_PEER_WAIT_MS;
  }

  evict(now: Instant, partition: number, key: Key): void {
    const { index } = this.#usage;
    const hasChunks = index.hasChunks(partition, key);
    const context = hasChunks ? undefined : this.#deps.contextOf(partition, key);
    // The row is damaged, or the disk rejected it. It is counted again when it is repaired.
    if (!hasChunks && context === undefined) {
      return this.#usage.onRow(now, partition, key, undefined);
    }
    // A key that cannot be deleted must not block the others.
    index.touch(now, partition, key);
    this.#isDeletingCollection ||= hasChunks;
    if (hasChunks) this.#collection = { key, at: now };
    else this.#emit(key, context);
    this.#pending++;
    this.#unchanged.add(key);
    const isWanted = (): boolean => this.#unchanged.has(key);
    this.#deps.delete(now, key, context, isWanted, (at, isDeleted) => {
      this.#pending--;
      this.#isFailing = !isDeleted && isWanted();
      this.#unchanged.delete(key);
      if (isDeleted) this.evictedCount++;
      else this.#retryAt = at + RETRY_MS;
      if (!hasChunks) return;
      this.#isDeletingCollection = false;
      if (isDeleted) this.#emit(key, undefined);
    });
  }

  /** With a context, the event precedes the delete, which can take effect even if it fails. */
  #emit(key: Key, context: CausalContext | undefined): void {
    this.#deps.effects.emit({ kind: "key-evicted", key, context });
  }

  /** Returns the age of the oldest key of each peer that can be expected to evict. */
  #peerAges(now: Instant, stallsWrites: boolean): number[] {
    const layout = this.#deps.layout();
    const waitMs = stallsWrites ? STALLED_PEER_WAIT_MS : PEER_WAIT_MS;
    const ages: number[] = [];
    for (const [id, peer] of this.#peers) {
      if (stallsWrites && layout.regionOf(id) !== layout.regionOf(this.#deps.self)) continue;
      if (!this.#deps.isUp(id)) this.#peers.delete(id);
      else if (peer.oldestUsedAt !== undefined && !hasTimedOut(now, peer, waitMs)) {
        peer.awaitedSince ??= now;
        ages.push(Math.floor(now - peer.oldestUsedAt));
      }
    }
    return ages;
  }

  /**
   * Whether this node leaves a large excess to others, because it has at most its share of the keys
   * that fit. The evictions of other regions arrive late, so each region would evict all of it.
   */
  #hasEvictedEnough(now: Instant): boolean {
    const { regions, partitionCount } = this.#deps.layout();
    const excess = this.#excessKeys();
    const fitting = this.#usage.keys - excess;
    if (regions.length <= 1 || excess <= fitting * LARGE_EXCESS_RATIO) return false;
    const own = this.#coordinators.own(now);
    const keys = own.reduce((sum, partition) => sum + this.#usage.index.sizeOf(partition).keys, 0);
    return keys <= (fitting * own.length) / partitionCount;
  }

  #oldestPartition(now: Instant): number | undefined {
    if (this.#hasEvictedEnough(now)) return undefined;
    const { index } = this.#usage;
    let oldest: number | undefined;
    let oldestAgeMs = -1;
    for (const partition of this.#coordinators.own(now)) {
      const ageMs = index.oldestAgeMs(now, partition);
      if (ageMs <= oldestAgeMs || this.#lacksMajority(partition)) continue;
      oldest = partition;
      oldestAgeMs = ageMs;
    }
    return oldest;
  }

  /** A linearizable delete would then wait for its timeout, and stall the writes of other keys. */
  #lacksMajority(partition: number): boolean {
    const { self, layout, isUp, isResponsive } = this.#deps;
    if (!layout().catalogue.rules(this.#usage.bucket).isLinearizable) return false;
    const owners = layout().owners(partition);
    const responsive = owners.filter((id) => id === self || (isUp(id) && isResponsive(id)));
    return 2 * responsive.length <= owners.length;
  }
}

function hasTimedOut(now: Instant, { awaitedSince }: Peer, waitMs: number): boolean {
  return awaitedSince !== undefined && now - awaitedSince > waitMs;
}
