/**
 * The reading part of an operation: ask owners until enough have answered, join what they hold,
 * mend who is behind.
 *
 *     own row ──digest──▶ needed − 1 others    same: counts    held: counts, and is joined
 *                         └─ silent, lost or refusing: ask others too
 *
 * Only the digest travels when everybody agrees. Owners that turn out to hold less than the joined
 * record are sent it, also on answers that come after the client was served. Repairs carry joined
 * state, never a new dot. An owner whose row is damaged does not count, and is mended like one that
 * is behind.
 *
 * When too few owners can be reached, those who may have kept writes for the others are asked. One
 * that has something counts in place of its owner; one that has nothing says nothing about the key.
 */
import type { Instant } from "../../base/instant.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
  type RecordDigest,
} from "../../model/causality/record-codec.ts";
import { EMPTY_RECORD, type CausalRecord } from "../../model/causality/record.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type RejectReason, hintRead, read, readRepair } from "../../protocol/messages.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "./env.ts";
import { type AdmittedRequest, remainingMs } from "./operation.ts";
import { bitCount, QuorumTracker } from "./quorum.ts";
import { FallbackSelector } from "./fallback-selector.ts";

/** Of one read: whoever is first in line has what there is, but for changes of who is there. */
const FALLBACK_READS_MAX = 4;

export class QuorumRead {
  readonly tracker: QuorumTracker;
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  readonly #self: number;
  /** Made when the first is needed. */
  #fallbackSelector: FallbackSelector | undefined = undefined;
  #fallbackReadsLeft = FALLBACK_READS_MAX;
  /** What was kept for owners that cannot be reached. */
  #hinted: CausalRecord | undefined = undefined;
  /** Owners that were sent a read, as bits. */
  #queried = 0;
  /** When each of them was, by owner; undefined while that was when the operation began. */
  #queriedAt: Instant[] | undefined = undefined;
  /** The owner that was asked because others took longer than usual; -1 when none was. */
  #hedge = -1;
  #damaged = 0;
  #digest: RecordDigest = ABSENT_DIGEST;
  #local: CausalRecord = EMPTY_RECORD;
  /** What owners other than this node hold, by owner; undefined until the first that differs. */
  #others: (CausalRecord | undefined)[] | undefined = undefined;
  #merged: CausalRecord | undefined = undefined;
  #isRepairing = false;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    this.#env = env;
    this.#admitted = admitted;
    this.tracker = new QuorumTracker(
      admitted.replicas.length,
      admitted.readNeeded,
      admitted.readPrimaries,
    );
    this.#self = admitted.replicas.indexOf(env.self);
  }

  /**
   * Reads the own row and asks the most promising owners; those without a connection are out at
   * once.
   */
  start(now: Instant): void {
    const { replicas } = this.#admitted;
    if (this.#readLocal()) this.tracker.accept(this.#self);
    else this.#markDamaged(this.#self);
    for (let replica = 0; replica < replicas.length; replica++) {
      if (replica !== this.#self && !this.#env.liveness.isConnected(replicas[replica]!)) {
        this.tracker.reject(replica);
      }
    }
    this.#queryMissing(now);
  }

  /** The longest that the asked owners usually take; Infinity when one of them is unknown. */
  usualMaxMs(): number {
    const { replicas } = this.#admitted;
    let longest = 0;
    for (let replica = 0; replica < replicas.length; replica++) {
      if (!this.isAwaited(replica)) continue;
      longest = Math.max(longest, this.#env.liveness.p95Ms(replicas[replica]!));
    }
    return longest;
  }

  /** They take longer than that: ask one more, the most promising, if there is budget for it. */
  hedge(now: Instant): void {
    const replica = this.#cheapest();
    if (replica < 0 || !this.#env.hedges.take()) return;
    const { replicas, rowId } = this.#admitted;
    this.#hedge = replica;
    this.#env.effects.emit({ kind: "hedge-sent", key: rowId.key, peer: replicas[replica]! });
    this.#query(now, replica);
  }

  /**
   * Those who were asked are silent for too long: ask all other owners as well, and in place of one
   * that was to have kept something the next that may have.
   */
  speculate(now: Instant): void {
    const { replicas, rowId } = this.#admitted;
    for (let replica = 0; replica < replicas.length; replica++) {
      if (!this.#canQuery(replica)) continue;
      this.#env.effects.emit({
        kind: "speculative-read-sent",
        key: rowId.key,
        peer: replicas[replica]!,
      });
      this.#query(now, replica);
    }
    for (let replica = 0; replica < replicas.length; replica++) {
      if (this.tracker.isAwaitingFallback(replica)) this.#queryFallback(now, replica);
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
    const record = bytes.length === 0 ? EMPTY_RECORD : decodeRecord(bytes.slice());
    // What is no record stands in a row that its owner cannot read either.
    if (record === undefined) return this.onRejected(now, replica, "damaged");
    this.#onReply(now, replica);
    const { effects } = this.#env;
    const { rowId, replicas } = this.#admitted;
    effects.emit({ kind: "digest-mismatch", key: rowId.key, peer: replicas[replica]! });
    this.#others ??= new Array<CausalRecord | undefined>(replicas.length).fill(undefined);
    this.#others[replica] = record;
    this.tracker.accept(replica);
    if (this.#isRepairing) this.#onLateRecord(now, replica, record);
  }

  onRejected(now: Instant, replica: number, reason: RejectReason): void {
    if (replica >= this.tracker.replicaCount) return;
    this.#onReply(now, replica);
    if (reason === "damaged") this.#markDamaged(replica);
    this.onLost(now, replica);
    if (this.#isRepairing) this.#repairDamaged(true);
  }

  /** This owner will not answer; another is asked in its place. */
  onLost(now: Instant, replica: number): void {
    // Who only holds what is written while the partition moves is not asked.
    if (replica >= this.tracker.replicaCount) return;
    this.tracker.reject(replica);
    if (!this.tracker.isMet) this.#queryMissing(now);
  }

  hasFallback(node: NodeId): boolean {
    return this.#fallbackSelector?.isAwaited(node) === true;
  }

  onHintReadResponse(now: Instant, node: NodeId, bytes: Uint8Array): void {
    const record = decodeRecord(bytes.slice());
    if (record === undefined) return this.onFallbackLost(now, node);
    this.#hinted = this.#hinted === undefined ? record : this.#hinted.join(record);
    this.tracker.acceptFallback(this.#fallbackSelector!.onAck(node));
  }

  onFallbackLost(now: Instant, node: NodeId): void {
    const replica = this.#fallbackSelector!.onLost(node);
    if ((this.tracker.hinted & (1 << replica)) !== 0) return;
    this.tracker.cancelFallback(replica);
    if (!this.tracker.isMet) this.#queryFallbacks(now);
    if (this.#fallbackSelector!.isAnyAwaited(replica)) this.tracker.expectFallback(replica);
  }

  abandonPending(now: Instant): void {
    const pending = this.#queried & ~(this.tracker.acked | this.tracker.failed);
    if (pending === 0) return;
    const { replicas } = this.#admitted;
    for (let replica = 0; replica < replicas.length; replica++) {
      if ((pending & (1 << replica)) === 0) continue;
      this.#env.liveness.onAbandoned(replicas[replica]!, now - this.#queriedAtOf(replica));
    }
  }

  /** This owner was asked and is silent. */
  isAwaited(replica: number): boolean {
    return (this.#queried & (1 << replica)) !== 0 && this.tracker.isPending(replica);
  }

  /** Nobody who was asked is still silent. */
  get isComplete(): boolean {
    return (
      this.tracker.awaitingFallback === 0 &&
      (this.#queried & ~(this.tracker.acked | this.tracker.failed)) === 0
    );
  }

  /** Everything that the owners who answered hold, joined. */
  merged(): CausalRecord {
    if (this.#merged !== undefined) return this.#merged;
    let merged = this.#local;
    for (const other of this.#others ?? []) if (other !== undefined) merged = merged.join(other);
    if (this.#hinted !== undefined) merged = merged.join(this.#hinted);
    return (this.#merged = merged);
  }

  /** Owners that hold exactly the joined record. */
  upToDateMask(): number {
    const merged = this.merged();
    const local = this.#local;
    let mask = 0;
    for (let replica = 0; replica < this.#admitted.replicas.length; replica++) {
      if ((this.tracker.acked & (1 << replica)) === 0) continue;
      if ((this.#others?.[replica] ?? local).absorbs(merged)) mask |= 1 << replica;
    }
    return mask;
  }

  /**
   * The quorum is met: mend whoever is known to be behind, but for those who are told otherwise.
   * From now on every late answer is compared as well.
   */
  startReadRepair(now: Instant, skipMask: number): void {
    if (this.#isRepairing) return;
    this.#isRepairing = true;
    this.#emitHedgeWon();
    // Everybody agreed: nothing is decoded for the sake of repair.
    if (this.#others === undefined && this.#hinted === undefined && this.#damaged === 0) return;
    const merged = this.merged();
    const local = this.#local;
    for (let replica = 0; replica < this.#admitted.replicas.length; replica++) {
      const bit = 1 << replica;
      if ((this.tracker.acked & ~skipMask & bit) === 0) continue;
      if (!(this.#others?.[replica] ?? local).absorbs(merged)) {
        this.#repairIfAllowed(now, replica, false);
      }
    }
    this.#repairDamaged(false);
  }

  /**
   * The quorum cannot be met. If all that is missing is unreadable rows, nobody knows more than
   * those who answered: mend from them now, or the key would stay unreadable for ever.
   */
  repairWithoutQuorum(): void {
    this.#repairDamaged(false);
  }

  /**
   * A row that cannot be read is replaced by what a majority of the owners hold, or everybody else:
   * mended from fewer it would count as an answer again, and might miss an acknowledged write. With
   * nobody who can read a copy it stays as it is: what was there is unknown, not absent.
   */
  #repairDamaged(late: boolean): void {
    const { replicas } = this.#admitted;
    const allMask = (1 << replicas.length) - 1;
    const damaged = this.#damaged;
    if (damaged === 0 || this.tracker.acked === 0) return;
    const isMajority = bitCount(this.tracker.acked) * 2 > replicas.length;
    if (!isMajority && (this.tracker.acked | damaged) !== allMask) return;
    this.#damaged = 0;
    for (let replica = 0; replica < replicas.length; replica++) {
      if ((damaged & (1 << replica)) !== 0) this.#repair(replica, this.merged(), late);
    }
  }

  #onLateRecord(now: Instant, replica: number, record: CausalRecord): void {
    const before = this.merged();
    this.#merged = before.join(record);
    if (!record.absorbs(this.#merged)) this.#repairIfAllowed(now, replica, true);
    this.#repairDamaged(true);
    if (this.#merged === before) return;
    // The late one knew more: now everybody who answered before is behind.
    for (let other = 0; other < this.#admitted.replicas.length; other++) {
      if (other === replica || (this.tracker.acked & (1 << other)) === 0) continue;
      this.#repairIfAllowed(now, other, true);
    }
  }

  #repairIfStale(now: Instant, replica: number, theirs: CausalRecord): void {
    if (!theirs.absorbs(this.merged())) this.#repairIfAllowed(now, replica, true);
  }

  /** Who is behind is found behind again; who cannot read its row is mended in any case. */
  #repairIfAllowed(now: Instant, replica: number, late: boolean): void {
    if (this.#env.mayRepair(now)) this.#repair(replica, this.merged(), late);
  }

  #repair(replica: number, merged: CausalRecord, late: boolean): void {
    const { rowId, replicas, epoch, gcEpoch } = this.#admitted;
    const { effects, localReplica } = this.#env;
    const target = replicas[replica]!;
    const bytes = encodeRecord(merged);
    if (replica === this.#self) localReplica.repair(rowId, { record: merged, bytes });
    else effects.send(target, readRepair(epoch, gcEpoch, rowId.key, bytes));
    effects.emit({ kind: "read-repaired", key: rowId.key, target, late });
  }

  /** False when the own row cannot be read; bytes that are no record are no row either. */
  #readLocal(): boolean {
    const { rowId } = this.#admitted;
    const bytes = this.#env.localReplica.recordBytes(rowId.partition, rowId.key);
    if (bytes === undefined) return true;
    const record = bytes === DAMAGED ? undefined : decodeRecord(bytes);
    if (bytes === DAMAGED || record === undefined) return false;
    this.#local = record;
    this.#digest = digestOf(bytes);
    return true;
  }

  #markDamaged(replica: number): void {
    this.#damaged |= 1 << replica;
    this.tracker.reject(replica);
  }

  #queryMissing(now: Instant): void {
    const waiting = this.#queried & ~(this.tracker.acked | this.tracker.failed);
    let missing = this.tracker.needed - this.tracker.got - bitCount(waiting);
    while (missing-- > 0) {
      const replica = this.#cheapest();
      if (replica < 0) return this.#queryFallbacks(now);
      this.#query(now, replica);
    }
  }

  /** Everybody else is asked already: those who keep writes for the owners that are out. */
  #queryFallbacks(now: Instant): void {
    const { tracker } = this;
    const waiting = this.#queried & ~(tracker.acked | tracker.failed);
    let missing =
      tracker.needed - tracker.got - bitCount(waiting) - bitCount(tracker.awaitingFallback);
    for (let replica = 0; replica < this.#admitted.replicas.length && missing > 0; replica++) {
      const bit = 1 << replica;
      const isDown =
        (tracker.failed & ~(tracker.hinted | tracker.awaitingFallback | this.#damaged) & bit) !== 0;
      if (isDown && this.#queryFallback(now, replica)) missing--;
    }
  }

  #queryFallback(now: Instant, replica: number): boolean {
    if (this.#fallbackReadsLeft === 0) return false;
    this.#fallbackReadsLeft--;
    this.#fallbackSelector ??= new FallbackSelector(this.#env, this.#admitted);
    const node = this.#fallbackSelector.nextInOrder(replica);
    if (node === undefined) return false;
    const { id, epoch, rowId, replicas } = this.#admitted;
    this.tracker.expectFallback(replica);
    const left = remainingMs(this.#admitted, now);
    this.#env.effects.send(node, hintRead(id, epoch, left, replicas[replica]!, rowId.key));
    return true;
  }

  #cheapest(): number {
    let best = -1;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let replica = 0; replica < this.#admitted.replicas.length; replica++) {
      if (!this.#canQuery(replica)) continue;
      const cost = this.#env.liveness.cost(this.#admitted.replicas[replica]!);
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
    const { id, epoch, rowId, replicas, startedAt } = this.#admitted;
    const target = replicas[replica]!;
    this.#queried |= 1 << replica;
    if (now !== startedAt) {
      this.#queriedAt ??= new Array<Instant>(replicas.length).fill(startedAt);
      this.#queriedAt[replica] = now;
    }
    this.#env.liveness.onRequestSent(target);
    this.#env.effects.send(
      target,
      read(id, epoch, remainingMs(this.#admitted, now), rowId.key, this.#digest),
    );
  }

  #onReply(now: Instant, replica: number): void {
    if (!this.tracker.isPending(replica)) return;
    const { liveness, effects } = this.#env;
    const peer = this.#admitted.replicas[replica]!;
    const elapsedMs = now - this.#queriedAtOf(replica);
    liveness.onRead(peer, elapsedMs);
    effects.emit({ kind: "replica-responded", peer, phase: "read", elapsedMs });
  }

  #queriedAtOf(replica: number): Instant {
    return this.#queriedAt?.[replica] ?? this.#admitted.startedAt;
  }

  /** Without the answer of the further owner the quorum would not be met yet. */
  #emitHedgeWon(): void {
    if (this.#hedge < 0 || (this.tracker.acked & (1 << this.#hedge)) === 0) return;
    const { rowId, replicas } = this.#admitted;
    this.#env.effects.emit({ kind: "hedge-won", key: rowId.key, peer: replicas[this.#hedge]! });
  }
}
