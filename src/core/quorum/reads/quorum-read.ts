/**
 * The read phase of an operation. It queries replicas until the quorum is met, merges their
 * records, and repairs stale replicas.
 *
 *     local row ──digest──▶ R − 1 other replicas    digest-match: counts
 *                           │                       read-response: counts, and is merged
 *                           └─ slow, lost or rejecting: query further replicas
 *
 * If the replicas agree, only the digest is sent. A replica that is behind the merged record
 * receives it as a read repair, even if its response arrives after the client was served. Repairs
 * carry merged state and never a new dot. A replica with a damaged row does not count toward the
 * quorum, and is repaired too.
 *
 * A replica that is refilling does not count either, but it has not failed: the read queries the
 * other replicas, and retries this one whenever it speculates.
 *
 * Only the read of a key in a Dynamo bucket queries fallbacks (`dynamo/get.ts`).
 *
 * With a local level, only the replicas of this region are queried, unless a damaged row needs the
 * others for its repair. The response does not wait for them.
 *
 * A subclass defines what is read: the record of one key (`record-read.ts`) or a page of a range.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type ReplicationMessage, type RejectReason } from "../../protocol/messages.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, readTracker } from "../operation.ts";
import { bitCount } from "../../base/bit-count.ts";
import { type QuorumTracker } from "../quorum.ts";
import { readsCountFallbacks } from "../fallback-selector.ts";

/** What a replica returns for a read. */
export interface Mergeable<T> {
  /** Returns `this` if `other` adds nothing. */
  join(other: T): T;
  absorbs(other: T): boolean;
}

export abstract class QuorumRead<T extends Mergeable<T>> {
  readonly tracker: QuorumTracker;
  protected readonly env: CoordinatorEnv;
  protected readonly admitted: AdmittedRequest;
  readonly #self: number;
  /** A bitmask of the replicas that were queried. */
  #queried = 0;
  /**
   * When each replica was queried. Undefined while all were queried at the start of the operation.
   */
  #queriedAt: Instant[] | undefined = undefined;
  /** The replica that received the hedge, or -1. */
  #hedge = -1;
  #damaged = 0;
  /** The replicas that were found to be refilling. */
  #refilling = 0;
  #local: T;
  /** The records that other replicas returned, by replica. Undefined until one differs. */
  #others: (T | undefined)[] | undefined = undefined;
  #merged: T | undefined = undefined;
  #isRepairing = false;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, empty: T) {
    this.#local = empty;
    this.env = env;
    this.admitted = admitted;
    this.tracker = readTracker(admitted, admitted.readPrimaries);
    this.#self = admitted.replicas.indexOf(env.self);
  }

  /** Reads the local copy, whose digest all requests carry. */
  protected abstract readLocal(): T | typeof DAMAGED;
  /** Reads the local copy again after a refill, without changing the digest. */
  protected abstract rereadLocal(): T | typeof DAMAGED;
  protected abstract request(now: Instant): ReplicationMessage;
  /** Decodes a response, which is a view of the receive buffer. */
  protected abstract decode(bytes: Uint8Array): T | undefined;
  /** Brings a replica that returned `theirs`, or that is damaged, up to date. */
  protected abstract repair(target: NodeId, merged: T, theirs: T | undefined, late: boolean): void;

  /**
   * Reads the local row and queries the cheapest replicas, which are those with the lowest expected
   * response time. Disconnected replicas fail immediately.
   */
  start(now: Instant): void {
    const { replicas } = this.admitted;
    const local = this.readLocal();
    if (local !== DAMAGED) this.#local = local;
    // A node that has just lost its replica to a layout change can still complete a write.
    if (this.#self >= 0) this.#countLocal(local === DAMAGED);
    for (let replica = 0; replica < replicas.length; replica++) {
      if (replica !== this.#self && !this.env.liveness.isConnected(replicas[replica]!)) {
        this.tracker.reject(replica);
      }
    }
    this.ask(now);
    this.#queryForRepair(now);
  }

  /** Whether a replica may still count once it is refilled. Call `speculate` again to retry it. */
  get isWaitingForRefill(): boolean {
    return (this.#refilling & ~(this.tracker.acked | this.tracker.failed)) !== 0;
  }

  /** The replicas whose copy was found to be damaged, and has not been repaired. */
  get damagedReplicas(): readonly NodeId[] {
    return this.admitted.replicas.filter((_, replica) => (this.#damaged & (1 << replica)) !== 0);
  }

  /** Returns the highest p95 latency of the pending replicas, or Infinity if one is unknown. */
  pendingP95Ms(): number {
    const { replicas } = this.admitted;
    let longest = 0;
    for (let replica = 0; replica < replicas.length; replica++) {
      if (!this.isAwaited(replica)) continue;
      longest = Math.max(longest, this.env.liveness.p95Ms(replicas[replica]!));
    }
    return longest;
  }

  /** Sends a hedge to the cheapest remaining replica, if the budget allows it. */
  hedge(now: Instant): void {
    const replica = this.#cheapest(now, this.tracker.counted);
    if (replica < 0 || !this.env.hedges.take()) return;
    const { replicas, rowId } = this.admitted;
    this.#hedge = replica;
    this.env.effects.emit({ kind: "hedge-sent", key: rowId.key, peer: replicas[replica]! });
    this.#query(now, replica);
  }

  /** Queries the remaining replicas, except those that were found to be refilling. */
  askAll(now: Instant): void {
    for (;;) {
      const replica = this.#cheapest(now, this.tracker.counted);
      if (replica < 0) return;
      this.#query(now, replica);
    }
  }

  /** Queries all remaining replicas. */
  speculate(now: Instant): void {
    this.#retryLocal();
    const { replicas, rowId } = this.admitted;
    for (let replica = 0; replica < replicas.length; replica++) {
      if (!this.#canQuery(replica) || (this.tracker.counted & (1 << replica)) === 0) continue;
      this.env.effects.emit({
        kind: "speculative-read-sent",
        key: rowId.key,
        peer: replicas[replica]!,
      });
      this.#query(now, replica);
    }
  }

  onDigestMatch(now: Instant, replica: number): void {
    this.#onReply(now, replica);
    this.tracker.accept(replica);
    if (!this.#isRepairing) return;
    this.#repairIfStale(now, replica, this.#local);
    this.#repairDamaged(true);
  }

  onReadResponse(now: Instant, replica: number, bytes: Uint8Array): void {
    const record = this.decode(bytes);
    // Undecodable bytes mean that the replica's row is damaged.
    if (record === undefined) return this.onRejected(now, replica, "damaged");
    this.#onReply(now, replica);
    const { effects } = this.env;
    const { rowId, replicas } = this.admitted;
    effects.emit({ kind: "digest-mismatch", key: rowId.key, peer: replicas[replica]! });
    this.#others ??= new Array<T | undefined>(replicas.length).fill(undefined);
    this.#others[replica] = record;
    this.tracker.accept(replica);
    if (this.#isRepairing) this.#onLateRecord(now, replica, record);
  }

  onRejected(now: Instant, replica: number, reason: RejectReason): void {
    if (replica >= this.tracker.replicaCount) return;
    if (reason === "refilling") return this.#onRefilling(now, replica);
    this.#onReply(now, replica);
    if (reason === "damaged") this.#markDamaged(replica);
    this.onLost(now, replica);
    this.#queryForRepair(now);
    if (this.#isRepairing) this.#repairDamaged(true);
  }

  /** Handles a replica that will not respond, and queries another in its place. */
  onLost(now: Instant, replica: number): void {
    // Nodes that only receive writes during a partition move are not part of the read.
    if (replica >= this.tracker.replicaCount) return;
    this.tracker.reject(replica);
    if (!this.tracker.isMet) this.ask(now);
  }

  hasFallback(_node: NodeId): boolean {
    return false;
  }
  onFallbackResponse(_now: Instant, _node: NodeId, _bytes: Uint8Array): void {}
  onFallbackLost(_now: Instant, _node: NodeId): void {}

  abandonPending(now: Instant): void {
    const pending = this.#waiting;
    if (pending === 0) return;
    const { replicas } = this.admitted;
    for (let replica = 0; replica < replicas.length; replica++) {
      if ((pending & (1 << replica)) === 0) continue;
      this.env.liveness.onAbandoned(replicas[replica]!, now - this.#queriedAtOf(replica));
    }
  }

  /** Whether this replica was queried and has not responded. */
  isAwaited(replica: number): boolean {
    return (this.#queried & (1 << replica)) !== 0 && this.tracker.isPending(replica);
  }

  /** A bitmask of the replicas that were queried first, and have not responded. */
  get overdue(): number {
    let overdue = this.#waiting;
    this.#queriedAt?.forEach((at, replica) => {
      if (at > this.admitted.startedAt) overdue &= ~(1 << replica);
    });
    return overdue;
  }

  /** Whether no query is pending. */
  get isComplete(): boolean {
    return this.tracker.awaitingFallback === 0 && this.#waiting === 0;
  }

  /** Returns the merge of all records received. The result is cached. */
  merged(): T {
    return (this.#merged ??= this.merge());
  }

  protected merge(): T {
    let merged = this.#local;
    // Rule D25: Any one of the responses may be the only one that has a write.
    for (const other of this.#others ?? []) if (other !== undefined) merged = merged.join(other);
    return merged;
  }

  /** Returns a bitmask of the replicas that store exactly the merged record. */
  upToDateMask(): number {
    const merged = this.merged();
    const local = this.#local;
    let mask = 0;
    for (let replica = 0; replica < this.admitted.replicas.length; replica++) {
      if ((this.tracker.acked & (1 << replica)) === 0) continue;
      if ((this.#others?.[replica] ?? local).absorbs(merged)) mask |= 1 << replica;
    }
    return mask;
  }

  /**
   * Repairs the stale replicas that are not in `skipMask`. Call this once the quorum is met. Late
   * responses are compared from then on too.
   */
  startReadRepair(now: Instant, skipMask: number): void {
    assert(this.tracker.isMet, "read {} has a result without a quorum", this.admitted.id);
    if (this.#isRepairing) return;
    this.#isRepairing = true;
    this.#emitHedgeWon();
    // All replicas agreed, so there is nothing to repair.
    if (this.#others === undefined && this.tracker.hinted === 0 && this.#damaged === 0) return;
    const merged = this.merged();
    const local = this.#local;
    for (let replica = 0; replica < this.admitted.replicas.length; replica++) {
      const bit = 1 << replica;
      if ((this.tracker.acked & ~skipMask & bit) === 0) continue;
      if (!(this.#others?.[replica] ?? local).absorbs(merged)) {
        this.#repairIfAllowed(now, replica, false);
      }
    }
    this.#repairDamaged(false);
  }

  /**
   * Repairs damaged rows although the quorum cannot be met. If only damaged rows are missing, no
   * replica has more data than those that responded, and without this the key would stay
   * unreadable.
   */
  repairWithoutQuorum(): void {
    this.#repairDamaged(false);
  }

  /**
   * Replaces damaged rows with the merged record. If no copy is readable, a row stays damaged,
   * because its value is unknown and not absent.
   */
  #repairDamaged(late: boolean): void {
    const { replicas, regions } = this.admitted;
    const allMask = (1 << replicas.length) - 1;
    const damaged = this.#damaged;
    if (damaged === 0 || this.tracker.acked === 0) return;
    const isMajority = regions === undefined && bitCount(this.tracker.acked) * 2 > replicas.length;
    // Rule D28: The row would count toward quorums again, but might lack an acknowledged write.
    // With several regions, no majority has every write of every level.
    if (!isMajority && (this.tracker.acked | damaged) !== allMask) return;
    this.#damaged = 0;
    for (let replica = 0; replica < replicas.length; replica++) {
      if ((damaged & (1 << replica)) === 0) continue;
      this.repair(replicas[replica]!, this.merged(), undefined, late);
    }
  }

  #onLateRecord(now: Instant, replica: number, record: T): void {
    const before = this.merged();
    this.#merged = before.join(record);
    if (!record.absorbs(this.#merged)) this.#repairIfAllowed(now, replica, true);
    this.#repairDamaged(true);
    if (this.#merged === before) return;
    // The late replica had newer data, so all replicas that responded earlier are stale.
    for (let other = 0; other < this.admitted.replicas.length; other++) {
      if (other === replica || (this.tracker.acked & (1 << other)) === 0) continue;
      this.#repairIfAllowed(now, other, true);
    }
  }

  #repairIfStale(now: Instant, replica: number, theirs: T): void {
    if (!theirs.absorbs(this.merged())) this.#repairIfAllowed(now, replica, true);
  }

  /**
   * Skips the repair if it is disabled, and under load, as a later read finds it again. Damaged
   * rows bypass this check.
   */
  #repairIfAllowed(now: Instant, replica: number, late: boolean): void {
    if (!this.env.config.readRepair || !this.env.mayRepair(now)) return;
    const theirs = this.#others?.[replica] ?? this.#local;
    this.repair(this.admitted.replicas[replica]!, this.merged(), theirs, late);
  }

  #countLocal(isDamaged: boolean): void {
    if (isDamaged) return this.#markDamaged(this.#self);
    // Rule D11: The local row may lack a write that this node has acknowledged.
    if (this.#isSelfRefilling()) this.#refilling = 1 << this.#self;
    else this.tracker.accept(this.#self);
  }

  #isSelfRefilling(): boolean {
    return this.env.isRefilling(this.admitted.rowId.partition);
  }

  #onRefilling(now: Instant, replica: number): void {
    if (!this.isAwaited(replica)) return;
    this.#onReply(now, replica);
    this.#queried &= ~(1 << replica);
    this.#refilling |= 1 << replica;
    if (!this.tracker.isMet) this.ask(now);
  }

  /**
   * Reads the local row again once it is refilled. It is stored like a response from another
   * replica, because pending digest matches refer to the row that was read first.
   */
  #retryLocal(): void {
    const self = this.#self;
    if (self < 0 || !this.tracker.isPending(self) || this.#isSelfRefilling()) return;
    const { rowId, replicas, epoch } = this.admitted;
    // The refill also ends if the partition moves away, and the row is then still incomplete.
    if (this.env.layout().epochOf(rowId.partition) !== epoch) return;
    const local = this.rereadLocal();
    if (local === DAMAGED) return this.#markDamaged(self);
    this.#others ??= new Array<T | undefined>(replicas.length).fill(undefined);
    this.#others[self] = local;
    this.tracker.accept(self);
  }

  #markDamaged(replica: number): void {
    this.#damaged |= 1 << replica;
    this.tracker.reject(replica);
  }

  /** Queries as many further nodes as the quorum lacks. */
  protected ask(now: Instant): void {
    this.askReplicas(now);
  }

  /** Returns false if too few replicas are left to query. */
  protected askReplicas(now: Instant): boolean {
    for (;;) {
      const lacking = this.tracker.lacking(this.#waiting);
      if (lacking === 0) return true;
      const replica = this.#cheapest(now, lacking);
      if (replica < 0) return false;
      this.#query(now, replica);
    }
  }

  protected get mayCountFallbacks(): boolean {
    return readsCountFallbacks(this.env, this.admitted);
  }

  /** Whether the quorum needs a response for this replica, and no node has been asked for one. */
  protected isLacking(replica: number): boolean {
    const { tracker } = this;
    const unasked = tracker.failed & ~(tracker.hinted | tracker.awaitingFallback);
    return (
      (unasked & tracker.lacking(this.#waiting, tracker.awaitingFallback) & (1 << replica)) !== 0
    );
  }

  protected isUnreachable(replica: number): boolean {
    return (
      replica !== this.#self && !this.env.liveness.isConnected(this.admitted.replicas[replica]!)
    );
  }

  /** With several regions, the repair of a damaged row needs all other replicas. */
  #queryForRepair(now: Instant): void {
    if (this.#damaged === 0 || this.admitted.regions === undefined) return;
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      if (this.#canQuery(replica)) this.#query(now, replica);
    }
  }

  /** A bitmask of the replicas that were queried and have not responded. */
  get #waiting(): number {
    return this.#queried & ~(this.tracker.acked | this.tracker.failed);
  }

  #cheapest(now: Instant, candidates: number): number {
    let best = -1;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let replica = 0; replica < this.admitted.replicas.length; replica++) {
      if (!this.#canQuery(replica) || (candidates & ~this.#refilling & (1 << replica)) === 0) {
        continue;
      }
      const cost = this.env.latencies.costOf(now, this.admitted.replicas[replica]!);
      if (cost < bestCost) {
        best = replica;
        bestCost = cost;
      }
    }
    return best;
  }

  #canQuery(replica: number): boolean {
    return (
      (this.#queried & (1 << replica)) === 0 &&
      this.tracker.isPending(replica) &&
      replica !== this.#self
    );
  }

  #query(now: Instant, replica: number): void {
    const { replicas, startedAt } = this.admitted;
    const target = replicas[replica]!;
    this.#queried |= 1 << replica;
    if (now !== startedAt) {
      this.#queriedAt ??= new Array<Instant>(replicas.length).fill(startedAt);
      this.#queriedAt[replica] = now;
    }
    this.env.liveness.onRequestSent(target);
    this.env.effects.send(target, this.request(now));
  }

  #onReply(now: Instant, replica: number): void {
    if (!this.tracker.isPending(replica)) return;
    const peer = this.admitted.replicas[replica]!;
    this.env.latencies.onResponse(now, peer, "read", now - this.#queriedAtOf(replica));
  }

  #queriedAtOf(replica: number): Instant {
    return this.#queriedAt?.[replica] ?? this.admitted.startedAt;
  }

  /** Emits `hedge-won` if the hedged replica's response is part of the quorum. */
  #emitHedgeWon(): void {
    if (this.#hedge < 0 || (this.tracker.acked & (1 << this.#hedge)) === 0) return;
    const { rowId, replicas } = this.admitted;
    this.env.effects.emit({ kind: "hedge-won", key: rowId.key, peer: replicas[this.#hedge]! });
  }
}
