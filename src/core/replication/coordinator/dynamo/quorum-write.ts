/**
 * The commit phase of a write. It sends the deltas of one or more rows to the other replicas
 * and counts the durable acknowledgments.
 *
 * Every replica receives the write. W determines only when the client gets its response. The
 * operation stores the local row itself, and that row counts once it is durable, like any other.
 *
 * If a replica is disconnected, loses its connection or rejects the write, a fallback node stores
 * the write as a hint. A slow replica gets a fallback only if the quorum is still not met after
 * `fallbackDelayMs`. If no fallback is available, this node stores the hint itself, which does not
 * count toward the quorum. It also does so for a replica that has not acknowledged by the deadline.
 * A strict quorum stores the same hints, but counts none of them.
 *
 * The replicas of another region get the write through a relay (`relay.ts`), or directly if the
 * relay is lost or slow. A replica that does not count toward the quorum never gets a fallback.
 */
import type { Instant } from "../../../base/instant.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import {
  hint,
  inlineFirst,
  type RowDelta,
  write,
  type WriteMessage,
  rowsOf,
  type WrittenRows,
} from "../../../protocol/messages.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, remainingMs, writeTracker } from "../operation.ts";
import { bitCount } from "../../../base/bit-count.ts";
import { type QuorumTracker } from "../quorum.ts";
import { FallbackSelector } from "../fallback-selector.ts";
import { relayWrite } from "./relay.ts";

export class QuorumWrite {
  readonly tracker: QuorumTracker;
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  /** Created when the first fallback is needed. */
  #fallbackSelector: FallbackSelector | undefined = undefined;
  /** A bitmask of the replicas to which the write was sent. */
  #sent = 0;
  /** A bitmask of the replicas for which this node stores the hint itself. */
  #hintedLocally = 0;
  /** A bitmask of the relays whose regions have not been sent the write directly. */
  #relays = 0;
  /** Rows of the request's partition, which each node stores atomically. */
  #rows: WrittenRows;
  /** A time at which no later write had replaced the rows. */
  readonly #currentAt: Instant;
  /** The latency of a replica counts from here, so that it does not include the prepare. */
  #sentAt: Instant = 0;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    rows: readonly RowDelta[],
    currentAt: Instant,
  ) {
    this.#env = env;
    this.#admitted = admitted;
    this.#rows = inlineFirst(rows);
    this.#currentAt = currentAt;
    this.tracker = writeTracker(admitted);
  }

  /** A bitmask of the replicas that were sent the write and have not responded. */
  get pending(): number {
    return this.#sent & ~(this.tracker.acked | this.tracker.failed);
  }

  /**
   * The time until which replicas may acknowledge after the response. The timeout of a local
   * request can be shorter than a round trip to another region.
   */
  get lingersUntil(): Instant {
    const { regions, startedAt, deadlineAt } = this.#admitted;
    if (regions === undefined) return deadlineAt;
    return Math.max(deadlineAt, startedAt + this.#env.config.requestTimeoutMs);
  }

  /**
   * Returns how many nodes could store the write now, so that the caller can reject it before
   * anything is stored. Of several replica sets, the one with the largest shortfall counts.
   */
  static reachable(env: CoordinatorEnv, admitted: AdmittedRequest): number {
    const { writeReplicas, quorumSets, writeNeeded, writePrimaries } = admitted;
    const connected = connectedReplicas(env, admitted);
    const whole = {
      mask: (1 << writeReplicas.length) - 1,
      needed: writeNeeded,
      primaries: writePrimaries,
    };
    let least = Number.POSITIVE_INFINITY;
    for (const { mask, needed, primaries } of quorumSets ?? [whole]) {
      let count = bitCount(connected & mask);
      if (count < needed && count >= primaries && mayUseFallbacks(env, admitted)) {
        count += FallbackSelector.available(env, admitted, mask & ~connected);
      }
      least = Math.min(least, writeNeeded + count - needed);
    }
    return least;
  }

  start(now: Instant): void {
    const { writeReplicas, regions } = this.#admitted;
    const { self, effects, liveness } = this.#env;
    const message = this.#message(now);
    this.#sentAt = now;
    for (let replica = 0; replica < writeReplicas.length; replica++) {
      const target = writeReplicas[replica]!;
      if (target === self) continue;
      if (liveness.isConnected(target)) {
        this.#sent |= 1 << replica;
        if (this.#remoteRegionOf(replica) !== 0) continue;
        liveness.onRequestSent(target);
        effects.send(target, message);
      } else {
        this.#reject(now, replica);
      }
    }
    if (regions === undefined) return;
    for (const region of regions.remote) {
      const targets = region & this.#sent;
      this.#relays |= relayWrite(this.#env, writeReplicas, targets, message);
    }
  }

  /** Like `start`, for rows that were already sent to all replicas. The numbers are bitmasks. */
  resume(acked: number, relays: number): void {
    const { writeReplicas, startedAt } = this.#admitted;
    this.#sentAt = startedAt;
    this.#relays = relays;
    for (let replica = 0; replica < writeReplicas.length; replica++) {
      if (writeReplicas[replica] !== this.#env.self) this.#sent |= 1 << replica;
      if ((acked & (1 << replica)) !== 0) this.tracker.accept(replica);
    }
  }

  abandonPending(now: Instant): void {
    if (this.tracker.isComplete) return;
    const { writeReplicas, deadlineAt } = this.#admitted;
    // An operation that closes early is no evidence that its fallbacks are unresponsive.
    const isExpired = now >= deadlineAt;
    for (let replica = 0; replica < writeReplicas.length; replica++) {
      if (isExpired && this.tracker.isAwaitingFallback(replica)) {
        this.#fallbackSelector?.onTimeout(replica);
      }
      if ((this.#sent & (1 << replica)) === 0 || !this.tracker.isPending(replica)) continue;
      this.#env.liveness.onAbandoned(writeReplicas[replica]!, now - this.#sentAt);
      const isRelay = (this.#relays & (1 << replica)) !== 0;
      if (isExpired && isRelay) this.#env.liveness.onUnresponsive(writeReplicas[replica]!);
    }
  }

  /**
   * Assigns fallbacks to replicas that are so slow that the write may fail. An unresponsive
   * fallback is replaced too, if another is available. Otherwise a node that can receive but not
   * send would stall every write for which it is the first fallback.
   */
  replaceUnresponsive(now: Instant): void {
    const { writeReplicas } = this.#admitted;
    let overdue = this.tracker.counted;
    for (const region of this.#admitted.regions?.remote ?? []) {
      if ((region & overdue) !== 0 && !this.#isOverdue(now, region)) overdue &= ~region;
      const relay = this.#relays & region & overdue;
      if (relay === 0) continue;
      if ((this.pending & relay) !== 0) {
        this.#env.liveness.onUnresponsive(writeReplicas[31 - Math.clz32(relay)]!);
      }
      this.#bypassRelay(now, region);
      overdue &= ~region | relay;
    }
    for (let replica = 0; replica < writeReplicas.length; replica++) {
      if ((overdue & (1 << replica)) === 0) continue;
      const isReplaced = this.#fallbackSelector?.has(replica) === true;
      const mayBeReplaced = isReplaced
        ? this.tracker.isAwaitingFallback(replica) && this.#fallbackSelector!.hasMore(replica)
        : this.tracker.isPending(replica);
      if (!mayBeReplaced) continue;
      if (isReplaced) this.#fallbackSelector!.onTimeout(replica);
      this.#replace(now, replica);
    }
  }

  /**
   * Stores a hint for each replica that has neither the write nor a hint at the deadline. The write
   * may be in the buffer of a connection that closes later, when no operation is open to notice.
   */
  hintUnacknowledged(now: Instant, only = -1): void {
    const covered = this.tracker.acked | this.tracker.hinted | ~only;
    for (let replica = 0; replica < this.#admitted.writeReplicas.length; replica++) {
      if ((covered & (1 << replica)) === 0) this.#hintLocally(now, replica);
    }
  }

  /** Call this before closing early, because another region may not have the write at all. */
  hintRemote(now: Instant): void {
    for (const region of this.#admitted.regions?.remote ?? []) this.hintUnacknowledged(now, region);
  }

  /**
   * Like `hintRemote`, at the end of the operation's GC epoch. The deltas could then resurrect a
   * deleted value, so the hints get the current local rows instead.
   */
  hintCurrentRows(now: Instant): void {
    const { regions, rowId, epoch } = this.#admitted;
    if (regions === undefined || (this.pending & ~this.#hintedLocally) === 0) return;
    if (this.#env.layout().epochOf(rowId.partition) !== epoch) return;
    const rows = rowsOf(this.#rows).flatMap(({ key }) => {
      const delta = this.#env.localReplica.recordBytes(rowId.partition, key);
      return typeof delta === "object" ? [{ key, delta: delta.slice() }] : [];
    });
    if (rows.length === 0) return;
    this.#rows = inlineFirst(rows);
    this.hintRemote(now);
  }

  onWriteAck(now: Instant, replica: number): void {
    this.#onReply(now, replica);
    this.tracker.accept(replica);
  }

  onRejected(now: Instant, replica: number): void {
    this.#onReply(now, replica);
    this.#onFailed(now, replica);
  }

  onLost(now: Instant, replica: number): void {
    this.#onFailed(now, replica);
    if ((this.#relays & (1 << replica)) !== 0) {
      this.#bypassRelay(now, this.#remoteRegionOf(replica));
    }
  }

  #onFailed(now: Instant, replica: number): void {
    const bit = 1 << replica;
    if (((this.tracker.acked | this.tracker.failed) & bit) === 0) this.#reject(now, replica);
  }

  hasFallback(node: NodeId): boolean {
    return this.#fallbackSelector?.isAwaited(node) === true;
  }

  onHintAck(node: NodeId): void {
    this.tracker.acceptFallback(this.#fallbackSelector!.onAck(node));
  }

  onFallbackLost(now: Instant, node: NodeId): void {
    const replica = this.#fallbackSelector!.onLost(node);
    if ((this.tracker.hinted & (1 << replica)) !== 0) return;
    this.tracker.cancelFallback(replica);
    this.#replace(now, replica);
    if (this.#fallbackSelector!.isAnyAwaited(replica)) this.tracker.expectFallback(replica);
  }

  #message(now: Instant): WriteMessage {
    const { id, epoch, gcEpoch } = this.#admitted;
    const left = Math.max(0, Math.ceil(this.lingersUntil - now));
    const { key, delta, more } = this.#rows;
    return write(id, epoch, gcEpoch, left, key, delta, more, this.#stamp(now));
  }

  #stamp(now: Instant): number {
    return this.#env.journals.stampOf(now, this.#currentAt);
  }

  /** Returns the bitmask of the replica's region, or 0 if that is the region of this node. */
  #remoteRegionOf(replica: number): number {
    const { regions } = this.#admitted;
    if (regions === undefined) return 0;
    return regions.remote.find((region) => (region & (1 << replica)) !== 0) ?? 0;
  }

  /** Another region gets its usual round trip in addition to `fallbackDelayMs`. */
  #isOverdue(now: Instant, region: number): boolean {
    const { writeReplicas, runsAt, deadlineAt } = this.#admitted;
    const { liveness, config } = this.#env;
    const nodes = writeReplicas.filter(
      (_, replica) => (region & this.#sent & (1 << replica)) !== 0,
    );
    const roundTripMs = Math.min(...nodes.map((node) => liveness.latencyMs(node)));
    const dueMs = Math.min(config.fallbackDelayMs + roundTripMs, (deadlineAt - runsAt) / 2);
    return now - runsAt >= dueMs;
  }

  /** Sends the write directly to the replicas of a region that have not responded. */
  #bypassRelay(now: Instant, region: number): void {
    const targets = this.pending & region & ~this.#relays;
    this.#relays &= ~region;
    for (const [replica, node] of this.#admitted.writeReplicas.entries()) {
      if ((targets & (1 << replica)) !== 0) this.#env.effects.send(node, this.#message(now));
    }
  }

  #reject(now: Instant, replica: number): void {
    this.tracker.reject(replica);
    if (this.#fallbackSelector?.has(replica) !== true) this.#replace(now, replica);
  }

  #replace(now: Instant, replica: number): void {
    const { id, epoch, gcEpoch, writeReplicas } = this.#admitted;
    const target = writeReplicas[replica]!;
    this.#fallbackSelector ??= new FallbackSelector(this.#env, this.#admitted);
    const isCounted = (this.tracker.counted & (1 << replica)) !== 0;
    const isAllowed = isCounted && mayUseFallbacks(this.#env, this.#admitted);
    const node = isAllowed ? this.#fallbackSelector.next(replica) : undefined;
    if (node !== undefined) {
      this.tracker.expectFallback(replica);
      const left = remainingMs(this.#admitted, now);
      const { key, delta, more } = this.#rows;
      const message = hint(id, epoch, gcEpoch, left, target, key, delta, more, this.#stamp(now));
      this.#env.effects.send(node, message);
    } else {
      this.#hintLocally(now, replica);
    }
  }

  #hintLocally(now: Instant, replica: number): void {
    const target = this.#admitted.writeReplicas[replica]!;
    if (target === this.#env.self || (this.#hintedLocally & (1 << replica)) !== 0) return;
    this.#hintedLocally |= 1 << replica;
    this.#env.hints.storeLocalHint(now, rowsOf(this.#rows), target, this.#admitted.startedAt);
  }

  #onReply(now: Instant, replica: number): void {
    const { writeReplicas } = this.#admitted;
    const peer = writeReplicas[replica]!;
    if (peer === this.#env.self || !this.tracker.isPending(replica)) return;
    const elapsedMs = now - this.#sentAt;
    this.#env.liveness.onResponse(peer, elapsedMs);
    this.#env.effects.emit({ kind: "replica-responded", peer, phase: "write", elapsedMs });
  }
}

/** Returns a bitmask of the write replicas that this node reaches, including itself. */
export function connectedReplicas(env: CoordinatorEnv, { writeReplicas }: AdmittedRequest): number {
  let connected = 0;
  for (let replica = 0; replica < writeReplicas.length; replica++) {
    const node = writeReplicas[replica]!;
    if (node === env.self || env.liveness.isConnected(node)) connected |= 1 << replica;
  }
  return connected;
}

/**
 * An expired hint leaves its write on all replicas but one. If hints expire, a write that needs
 * all replicas therefore cannot count a fallback.
 */
export function mayUseFallbacks({ config }: CoordinatorEnv, admitted: AdmittedRequest): boolean {
  if (!config.hintedHandoff) return false;
  if (config.hintExpiryMs === 0) return true;
  const { quorumSets, writeNeeded, writeReplicas } = admitted;
  if (quorumSets === undefined) return writeNeeded < writeReplicas.length;
  return quorumSets.every(({ mask, needed }) => needed < bitCount(mask));
}
