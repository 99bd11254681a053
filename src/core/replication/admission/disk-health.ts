/**
 * Is this node's disk slow, compared with the disks of the others? Then it says so, and steps back:
 * it coordinates nothing that another owner can, and stands in for nobody.
 *
 *     well ──above the bound for 10 s──▶ degraded ──below half of it for 10 s──▶ well
 *
 *     bound = ten times the median of all disks, 50 ms at least
 *
 * Nodes whose writes take 5 ms or more tell all others every two seconds how long, and whether they
 * have stepped back. Who says nothing is quick: a cluster that is well has nothing to say. A slow
 * disk is not a dead node (law 5): it goes on owning, and holds what it owns.
 */
import { type DeadlineTarget, Deadline, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type DiskHealthMessage, diskHealthMessage } from "../../protocol/messages.ts";

export interface DiskHealthDeps {
  readonly self: NodeId;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
  /** All nodes, this one among them. */
  readonly members: () => readonly NodeId[];
  readonly isConnected: (node: NodeId) => boolean;
}

export interface DiskReport {
  readonly latencyMs: number;
  readonly isDegraded: boolean;
  /** Others that have stepped back. */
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
/** Who takes longer than this tells the others. */
const BROADCAST_THRESHOLD_MS = 5;
const STALE_AFTER_MS = 10_000;

export class DiskHealth implements DeadlineTarget {
  readonly #deps: DiskHealthDeps;
  readonly #latency: DiskLatency = new DiskLatency();
  readonly #deadline: Deadline = new Deadline(this);
  readonly #peerStates: Map<NodeId, PeerDiskState> = new Map();
  #isDegraded = false;
  /** Since when it is on the other side of the bound; Infinity while it is not. */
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

  /** Another node says how its disk is. */
  onPeerReport(now: Instant, from: NodeId, { latencyMs, isDegraded }: DiskHealthMessage): void {
    this.#peerStates.set(from, { latencyMs, isDegraded, at: now });
  }

  /** It has stepped back, and said so of late; or this node has. */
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

  /** Looks at it every second from now on, if there is anything to see. */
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

/**
 * How long the own disk takes to make a write durable, of late.
 *
 *     given ──────── 3 ms ──────▶ durable      one write at a time is watched: that is enough, and
 *     given ──────────────── 40 ms and still waiting: it counts already           costs nothing
 *
 * An eighth of each sample, so that the last dozen decide. What was not written to for ten seconds
 * is not known to be slow.
 */

const SAMPLE_WEIGHT = 0.125;
const SAMPLE_STALE_AFTER_MS = 10_000;
const NO_TOKEN = 0;

export class DiskLatency {
  #latencyMs = 0;
  #sampledAt: Instant = Number.NEGATIVE_INFINITY;
  /** Of the write that is watched. */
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
