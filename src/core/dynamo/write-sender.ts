/**
 * The messages of a put (`put.ts`), and the latencies that their responses show.
 *
 * The replicas of another region get the write through a relay (`relay.ts`), or directly if the
 * relay is lost or slow. A replica that does not count toward the quorum never gets a fallback. A
 * strict quorum uses fallbacks like a sloppy one, but does not count them.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { hint, write, type WriteMessage, rowsOf, type WrittenRows } from "../protocol/messages.ts";
import { type AdmittedRequest, remainingMs, writeTracker } from "../quorum/operation.ts";
import { type QuorumTracker } from "../quorum/quorum.ts";
import { FallbackSelector, mayUseFallbacks } from "../quorum/fallback-selector.ts";
import { relayWrite } from "./relay.ts";
import type { DynamoEnv } from "./env.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;

export class WriteSender {
  readonly tracker: QuorumTracker;
  readonly #env: DynamoEnv;
  readonly #admitted: AdmittedRequest;
  /** Created when the first fallback is needed. */
  #fallbackSelector: FallbackSelector | undefined = undefined;
  /** A bitmask of the replicas to which the write was sent. */
  #sent = 0;
  /** A bitmask of the replicas for which this node stores the hint itself. */
  #hintedLocally = 0;
  /** A bitmask of the relays whose regions have not been sent the write directly. */
  #relays = 0;
  /** Rows of the request's partition, which each node stores atomically. `begin` sets them. */
  rows!: WrittenRows;
  /** The message for the replicas, at the time of `begin`. */
  #first: WriteMessage | undefined = undefined;
  isSent = false;
  /** The latency of a replica counts from here, so that it does not include the prepare. */
  #sentAt: Instant = 0;

  constructor(env: DynamoEnv, admitted: AdmittedRequest) {
    this.#env = env;
    this.#admitted = admitted;
    this.tracker = writeTracker(admitted);
  }

  get fallbacks(): FallbackSelector {
    return (this.#fallbackSelector ??= new FallbackSelector(this.#env, this.#admitted));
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

  begin(now: Instant, rows: WrittenRows): void {
    // An acknowledgment names only the request, so it would count for both commits.
    assert(!this.isSent, "request {} sends two commits under one ID", this.#admitted.id);
    this.isSent = true;
    this.rows = rows;
    this.#sentAt = now;
  }

  /** A replica of another region gets the write only with `sendToOtherRegions`. */
  send(replica: number): void {
    const target = this.#admitted.writeReplicas[replica]!;
    this.#sent |= 1 << replica;
    if (this.#remoteRegionOf(replica) !== 0) return;
    this.#env.liveness.onRequestSent(target);
    this.#env.effects.send(target, (this.#first ??= this.#message(this.#sentAt)));
  }

  sendToOtherRegions(): void {
    const { writeReplicas, regions } = this.#admitted;
    if (regions === undefined) return;
    const message = this.#first ?? this.#message(this.#sentAt);
    for (const region of regions.remote) {
      this.#relays |= relayWrite(this.#env, writeReplicas, region & this.#sent, message);
    }
  }

  /**
   * Returns the time at which the replicas that have not responded get fallbacks. A replica needs
   * longer for a large delta, and hints would then only multiply the work. The extra wait leaves
   * at least half of the remaining time to the fallbacks.
   */
  fallbackAt(now: Instant): Instant {
    const { fallbackDelayMs } = this.#env.config;
    const { deadlineAt } = this.#admitted;
    let bytes = this.rows.key.length + this.rows.delta.length;
    for (const { key, delta } of this.rows.more) bytes += key.length + delta.length;
    const transferMs = Math.floor(bytes / TRANSFER_BYTES_PER_MS);
    const longestMs = Math.min(fallbackDelayMs + transferMs, (deadlineAt - now) / 2);
    return Math.max(now, Math.min(now + Math.max(fallbackDelayMs, longestMs), deadlineAt));
  }

  abandonPending(now: Instant): void {
    if (!this.isSent || this.tracker.isComplete) return;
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
   * Yields the replicas that need a fallback, because they are so slow that the write may fail. An
   * unresponsive fallback is replaced too, if another is available. Otherwise a node that can
   * receive but not send would stall every write for which it is the first fallback.
   */
  *overdue(now: Instant): Iterable<number> {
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
      yield replica;
    }
  }

  /**
   * Stores a hint for each replica that has neither the write nor a hint at the deadline. The write
   * may be in the buffer of a connection that closes later, when no operation is open to notice.
   */
  hintUnacknowledged(now: Instant, only = -1): void {
    const covered = this.tracker.acked | this.tracker.hinted | ~only;
    for (let replica = 0; replica < this.#admitted.writeReplicas.length; replica++) {
      if ((covered & (1 << replica)) === 0) this.storeHint(now, replica);
    }
  }

  /** Call this before closing early, because another region may not have the write at all. */
  hintRemote(now: Instant): void {
    for (const region of this.#admitted.regions?.remote ?? []) this.hintUnacknowledged(now, region);
  }

  /** The other replicas of a lost relay's region get the write directly. */
  onLost(now: Instant, replica: number): void {
    if ((this.#relays & (1 << replica)) !== 0) {
      this.#bypassRelay(now, this.#remoteRegionOf(replica));
    }
  }

  hasFallback(node: NodeId): boolean {
    return this.#fallbackSelector?.isAwaited(node) === true;
  }

  nextFallback(replica: number): NodeId | undefined {
    const isCounted = (this.tracker.counted & (1 << replica)) !== 0;
    const isAllowed = isCounted && mayUseFallbacks(this.#env, this.#admitted);
    return isAllowed ? this.fallbacks.next(replica) : undefined;
  }

  sendHint(now: Instant, replica: number, fallback: NodeId): void {
    const { id, epoch, gcEpoch, writeReplicas } = this.#admitted;
    const [target, left] = [writeReplicas[replica]!, remainingMs(this.#admitted, now)];
    const { key, delta, more } = this.rows;
    const message = hint(id, epoch, gcEpoch, left, target, key, delta, more, this.#stamp(now));
    this.#env.effects.send(fallback, message);
  }

  storeHint(now: Instant, replica: number): void {
    const target = this.#admitted.writeReplicas[replica]!;
    if (target === this.#env.self || (this.#hintedLocally & (1 << replica)) !== 0) return;
    this.#hintedLocally |= 1 << replica;
    this.#env.hints.storeLocalHint(now, rowsOf(this.rows), target, this.#admitted.startedAt);
  }

  /** Call this before the response is counted. */
  onResponse(now: Instant, replica: number): void {
    const { writeReplicas } = this.#admitted;
    const peer = writeReplicas[replica]!;
    if (peer === this.#env.self || !this.tracker.isPending(replica)) return;
    this.#env.latencies.onResponse(now, peer, "write", now - this.#sentAt);
  }

  #message(now: Instant): WriteMessage {
    const { id, epoch, gcEpoch } = this.#admitted;
    const left = Math.max(0, Math.ceil(this.lingersUntil - now));
    const { key, delta, more } = this.rows;
    return write(id, epoch, gcEpoch, left, key, delta, more, this.#stamp(now));
  }

  #stamp(now: Instant): number {
    return this.#env.journals.stampOf(now, this.#admitted.startedAt);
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
}
