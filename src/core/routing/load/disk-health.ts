/**
 * Times the durable writes of this node, and answers two questions with the result.
 *
 * Does the node count for writes? It does unless its disk is stalled, which means that a write
 * takes half of the request timeout. A request can arrive just after a sync has begun, and must
 * then wait for two of them. The limit is absolute, so all disks can be stalled at once. An idle
 * node has no writes to time, so its host asks for probe writes.
 *
 * Should other nodes coordinate instead? They should if their disks are much faster. The node then
 * announces that it is degraded, and coordinates requests and acts as a fallback only when no other
 * node can.
 *
 *     healthy ──above the threshold for 10 s──▶ degraded ──below half of it for 10 s──▶ healthy
 *
 *     threshold = ten times the median of all disks, and at least 50 ms
 *
 * A stalled disk is degraded after 2 s, whatever the median is, if enough other disks work to form
 * a quorum. Without those, a new leader of a commit log could not win its election, so the change
 * would also stop the reads that the old leader can still serve.
 *
 * A node whose writes take 5 ms or more broadcasts its latency and state every two seconds. A node
 * that sends nothing is assumed to be fast, so a healthy cluster sends no messages. A slow disk
 * does not affect ownership: the node keeps its partitions and stores their writes.
 */
import { type DeadlineTarget, Deadline, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type Completions, NO_TOKEN } from "../../protocol/completions.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type DiskHealthMessage, diskHealthMessage } from "../../protocol/messages.ts";
import type { MessageHandlers } from "../../protocol/subsystem.ts";
import type { RowWrite } from "../../storage/engine.ts";

export interface DiskHealthDeps {
  readonly self: NodeId;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
  readonly completions: Completions;
  readonly config: Pick<NodeConfig, "requestTimeoutMs">;
  /** The row that a probe writes. */
  readonly probeWrite: RowWrite;
  readonly isFull: () => boolean;
  /** The number of replicas of a partition. */
  readonly replicas: () => number;
  /** All members, including this node. */
  readonly members: () => readonly NodeId[];
  readonly isConnected: (node: NodeId) => boolean;
}

export interface DiskReport {
  readonly latencyMs: number;
  readonly isDegraded: boolean;
  /** The other nodes that are degraded. */
  readonly degraded: readonly NodeId[];
}

interface PeerDiskState {
  readonly latencyMs: number;
  readonly isDegraded: boolean;
  readonly at: Instant;
}

const SLOW_FACTOR = 10;
const THRESHOLD_MS_MIN = 50;
const RECOVERY_RATIO = 1 / 2;
const SUSTAINED_MS = 10_000;
const STALL_SUSTAINED_MS = 2_000;
/** The share of the request timeout from which a write shows that the disk is stalled. */
const STALL_TIMEOUT_SHARE = 1 / 2;
/** A node probes its disk if it has timed no write for this long. */
const PROBE_INTERVAL_MS = 2_000;
const CHECK_INTERVAL_MS = 1_000;
const BROADCAST_INTERVAL_MS = 2_000;
/** A node broadcasts its disk latency from this value on. */
const BROADCAST_THRESHOLD_MS = 5;
const STALE_AFTER_MS = 10_000;

export class DiskHealth implements DeadlineTarget {
  readonly handlers: MessageHandlers<DiskHealthMessage> = {
    "disk-health": (now, from, report) => this.onPeerReport(now, from, report),
  };
  readonly #deps: DiskHealthDeps;
  readonly #latency: DiskLatency = new DiskLatency();
  readonly #deadline: Deadline = new Deadline(this);
  readonly #peerStates: Map<NodeId, PeerDiskState> = new Map();
  /** The start of each pending probe, oldest first. */
  readonly #probes: Instant[] = [];
  #isDegraded = false;
  /** When the latency crossed the threshold for a state change, or Infinity if it has not. */
  #crossedAt: Instant = Number.POSITIVE_INFINITY;
  #broadcastAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: DiskHealthDeps) {
    this.#deps = deps;
  }

  onSubmitted(now: Instant, token: number): void {
    this.#latency.onSubmitted(now, token);
    this.#scheduleCheck(now);
  }

  onDurable(now: Instant, token: number): void {
    // One late write may have had another cause, such as a pause of the process. A probe that
    // follows at once then ends the stall, and otherwise confirms it. A late probe starts no other
    // one, or a disk that is always late would never rest.
    const isTimed = this.#latency.onDurable(now, token);
    if (isTimed && this.#wasLate && this.#probes.length === 0) this.#writeProbe(now);
    this.#scheduleCheck(now);
  }

  /** Returns how long the writes of a stalled disk wait, or 0 if the disk is not stalled. */
  stalledWriteMs(now: Instant): number {
    const pendingMs = this.#pendingMs(now);
    // A full disk gets no probe, so nothing could replace its last sample.
    const waitMs = this.#deps.isFull() ? pendingMs : Math.max(pendingMs, this.#latency.lastMs);
    return waitMs >= this.#limitMs ? Math.ceil(waitMs) : 0;
  }

  /** Probes the disk unless a recent write was in time. The host calls this every second. */
  probeIfIdle(now: Instant): void {
    const intervalMs = this.#wasLate ? 0 : PROBE_INTERVAL_MS;
    if (this.#latency.isIdleSince(now - intervalMs)) this.#writeProbe(now);
    this.#scheduleCheck(now);
  }

  /**
   * Calls `done` as soon as `stalledWriteMs` reflects every fault that began before this call. That
   * is when a new write has completed, or has waited for so long that the disk is stalled.
   */
  probe(now: Instant, done: () => void): void {
    const { deadlines, isFull } = this.#deps;
    if (isFull() || this.#pendingMs(now) >= this.#limitMs) return done();
    const deadline = new Deadline({ onDeadline: done });
    deadlines.set(deadline, now + this.#limitMs);
    this.#writeProbe(now, () => {
      if (!deadline.isSet) return;
      deadlines.cancel(deadline);
      done();
    });
  }

  /** A full disk gets no probe, because that would use up its reserve. */
  #writeProbe(now: Instant, done?: () => void): void {
    const { effects, completions, probeWrite, isFull } = this.#deps;
    if (isFull()) return;
    const token = completions.tokenFor({
      onCompleted: (completedAt) => {
        // Probes are rare, so one slow write would otherwise raise the estimate for a long time.
        this.#latency.lowerTo(completedAt - this.#probes.shift()!);
        done?.();
      },
    });
    this.#probes.push(now);
    this.onSubmitted(now, token);
    effects.persist([probeWrite], token);
  }

  /** A probe that starts while another write is being timed has its own start time. */
  #pendingMs(now: Instant): number {
    return Math.max(this.#latency.pendingMs(now), now - (this.#probes[0] ?? now));
  }

  get #wasLate(): boolean {
    return this.#latency.lastMs >= this.#limitMs;
  }

  get #limitMs(): number {
    return STALL_TIMEOUT_SHARE * this.#deps.config.requestTimeoutMs;
  }

  /** Records another node's disk report. */
  onPeerReport(now: Instant, from: NodeId, { latencyMs, isDegraded }: DiskHealthMessage): void {
    this.#peerStates.set(from, { latencyMs, isDegraded, at: now });
  }

  /** Whether a node is degraded. For a peer, only a recent report counts. */
  isDegraded(now: Instant, node: NodeId): boolean {
    if (node === this.#deps.self) return this.#isDegraded;
    return this.#peerStates.size > 0 && this.#fresh(now, node)?.isDegraded === true;
  }

  report(now: Instant): DiskReport {
    const others = this.#deps.members().filter((node) => node !== this.#deps.self);
    return {
      latencyMs: this.#latency.latencyMs(now),
      isDegraded: this.#isDegraded,
      degraded: others.filter((node) => this.isDegraded(now, node)),
    };
  }

  onDeadline(now: Instant): void {
    const latencyMs = Math.max(this.#latency.latencyMs(now), this.stalledWriteMs(now));
    this.#evaluate(now, latencyMs);
    const isFast = latencyMs < BROADCAST_THRESHOLD_MS && !this.#isDegraded;
    if (now >= this.#broadcastAt || isFast) this.#broadcast(now, latencyMs);
    if (!isFast) this.#deps.deadlines.set(this.#deadline, now + CHECK_INTERVAL_MS);
  }

  /** Starts checking once per second, unless the disk is fast. */
  #scheduleCheck(now: Instant): void {
    if (this.#deadline.isSet || this.#latency.latencyMs(now) < BROADCAST_THRESHOLD_MS) return;
    this.#deps.deadlines.set(this.#deadline, now + CHECK_INTERVAL_MS);
  }

  #evaluate(now: Instant, latencyMs: number): void {
    const all = this.#sortedLatenciesMs(now, latencyMs);
    const medianMs = all[(all.length - 1) >> 1] ?? 0;
    const working = all.filter((each) => each < this.#limitMs).length;
    const mustYield = this.stalledWriteMs(now) > 0 && 2 * working > this.#deps.replicas();
    const thresholdMs = Math.max(THRESHOLD_MS_MIN, SLOW_FACTOR * medianMs);
    const hasCrossed = this.#isDegraded
      ? !mustYield && latencyMs < thresholdMs * RECOVERY_RATIO
      : mustYield || latencyMs > thresholdMs;
    if (!hasCrossed) this.#crossedAt = Number.POSITIVE_INFINITY;
    else if (this.#crossedAt === Number.POSITIVE_INFINITY) this.#crossedAt = now;
    const sustainedMs = mustYield ? STALL_SUSTAINED_MS : SUSTAINED_MS;
    if (now - this.#crossedAt < sustainedMs || !hasCrossed) return;
    this.#isDegraded = !this.#isDegraded;
    this.#crossedAt = Number.POSITIVE_INFINITY;
    this.#broadcastAt = now;
    const kind = this.#isDegraded ? "disk-degraded" : "disk-recovered";
    this.#deps.effects.emit({ kind, latencyMs, medianMs });
  }

  #sortedLatenciesMs(now: Instant, ownMs: number): readonly number[] {
    const { members, self } = this.#deps;
    const all = members().map((node) => {
      return node === self ? ownMs : (this.#fresh(now, node)?.latencyMs ?? 0);
    });
    return all.sort((left, right) => left - right);
  }

  #broadcast(now: Instant, latencyMs: number): void {
    const { members, self, isConnected, effects } = this.#deps;
    this.#broadcastAt = now + BROADCAST_INTERVAL_MS;
    const message = diskHealthMessage(Math.round(latencyMs), this.#isDegraded);
    for (const node of members()) {
      if (node !== self && isConnected(node)) effects.send(node, message);
    }
  }

  #fresh(now: Instant, node: NodeId): PeerDiskState | undefined {
    const reported = this.#peerStates.get(node);
    return reported === undefined || now - reported.at > STALE_AFTER_MS ? undefined : reported;
  }
}

const SAMPLE_WEIGHT = 0.125;
const SAMPLE_STALE_AFTER_MS = 10_000;

/**
 * Tracks the recent latency of durable writes on this node's disk.
 *
 *     submitted ──────── 3 ms ──────▶ durable
 *     submitted ──────────────── 40 ms and still pending: it already counts
 *
 * Only one write is timed at a time, which is sufficient and cheap. Each sample has a weight of
 * 1/8, so about the last dozen determine the result. The estimate resets after ten seconds without
 * a write.
 */
export class DiskLatency {
  /** The latency of the last write that was timed. */
  lastMs = 0;
  #latencyMs = 0;
  #sampledAt: Instant = Number.NEGATIVE_INFINITY;
  /** The token of the write being timed. */
  #token = NO_TOKEN;
  #submittedAt: Instant = 0;

  onSubmitted(now: Instant, token: number): void {
    if (this.#token !== NO_TOKEN) return;
    this.#token = token;
    this.#submittedAt = now;
  }

  /** Returns whether this write was the one being timed. */
  onDurable(now: Instant, token: number): boolean {
    if (token !== this.#token || token === NO_TOKEN) return false;
    this.#token = NO_TOKEN;
    this.lastMs = now - this.#submittedAt;
    if (now - this.#sampledAt > SAMPLE_STALE_AFTER_MS) this.#latencyMs = 0;
    this.#latencyMs += (this.lastMs - this.#latencyMs) * SAMPLE_WEIGHT;
    this.#sampledAt = now;
    return true;
  }

  lowerTo(latencyMs: number): void {
    this.#latencyMs = Math.min(this.#latencyMs, latencyMs);
  }

  isIdleSince(since: Instant): boolean {
    return this.#token === NO_TOKEN && this.#sampledAt <= since;
  }

  /** Returns how long the write that is being timed has waited. */
  pendingMs(now: Instant): number {
    return this.#token === NO_TOKEN ? 0 : now - this.#submittedAt;
  }

  latencyMs(now: Instant): number {
    const typicalMs = now - this.#sampledAt > SAMPLE_STALE_AFTER_MS ? 0 : this.#latencyMs;
    return Math.max(typicalMs, this.pendingMs(now) * SAMPLE_WEIGHT);
  }
}
