/**
 * Detects whether this node's disk is slow compared with the disks of the other nodes. If so, the
 * node announces that it is degraded. It then coordinates requests and acts as a fallback only when
 * no other node can.
 *
 *     healthy ──above the threshold for 10 s──▶ degraded ──below half of it for 10 s──▶ healthy
 *
 *     threshold = ten times the median of all disks, and at least 50 ms
 *
 * A node whose writes take 5 ms or more broadcasts its latency and state every two seconds. A node
 * that sends nothing is assumed to be fast, so a healthy cluster sends no messages. A slow disk
 * does not affect ownership: the node keeps its partitions and stores their writes.
 */
import { type DeadlineTarget, Deadline, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { NO_TOKEN } from "../../protocol/completions.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type DiskHealthMessage, diskHealthMessage } from "../../protocol/messages.ts";
import type { MessageHandlers } from "../../protocol/subsystem.ts";

export interface DiskHealthDeps {
  readonly self: NodeId;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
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
    this.#latency.onDurable(now, token);
    this.#scheduleCheck(now);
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
    const latencyMs = this.#latency.latencyMs(now);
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
    const medianMs = this.#medianMs(now, latencyMs);
    const thresholdMs = Math.max(THRESHOLD_MS_MIN, SLOW_FACTOR * medianMs);
    const hasCrossed = this.#isDegraded
      ? latencyMs < thresholdMs * RECOVERY_RATIO
      : latencyMs > thresholdMs;
    if (!hasCrossed) this.#crossedAt = Number.POSITIVE_INFINITY;
    else if (this.#crossedAt === Number.POSITIVE_INFINITY) this.#crossedAt = now;
    if (now - this.#crossedAt < SUSTAINED_MS || !hasCrossed) return;
    this.#isDegraded = !this.#isDegraded;
    this.#crossedAt = Number.POSITIVE_INFINITY;
    this.#broadcastAt = now;
    const kind = this.#isDegraded ? "disk-degraded" : "disk-recovered";
    this.#deps.effects.emit({ kind, latencyMs, medianMs });
  }

  #medianMs(now: Instant, ownMs: number): number {
    const { members, self } = this.#deps;
    const all = members().map((node) => {
      return node === self ? ownMs : (this.#fresh(now, node)?.latencyMs ?? 0);
    });
    all.sort((left, right) => left - right);
    return all[(all.length - 1) >> 1] ?? 0;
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

  onDurable(now: Instant, token: number): void {
    if (token !== this.#token || token === NO_TOKEN) return;
    this.#token = NO_TOKEN;
    if (now - this.#sampledAt > SAMPLE_STALE_AFTER_MS) this.#latencyMs = 0;
    this.#latencyMs += (now - this.#submittedAt - this.#latencyMs) * SAMPLE_WEIGHT;
    this.#sampledAt = now;
  }

  latencyMs(now: Instant): number {
    const typicalMs = now - this.#sampledAt > SAMPLE_STALE_AFTER_MS ? 0 : this.#latencyMs;
    const pendingMs = this.#token === NO_TOKEN ? 0 : now - this.#submittedAt;
    return Math.max(typicalMs, pendingMs * SAMPLE_WEIGHT);
  }
}
