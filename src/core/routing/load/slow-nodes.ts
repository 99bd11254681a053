/**
 * Finds a node that responds, but much more slowly than the others of its region. That node is then
 * degraded, like one with a slow disk. See docs/internals/overload.md#slow-nodes.
 *
 *     a peer     slow probe ──▶ ping the node and a typical one ──three slow rounds──▶ report
 *     the node   reports of two peers, while it is not busy ──▶ announce that it is degraded
 *
 * Peers measure, because a process that gets little CPU time starts its own round trips only while
 * it runs. The node itself decides, so that all nodes route alike.
 *
 * A node is also degraded while it warms up after a crash, because it is known to be slow then,
 * and while its disk rejects writes, because a coordinator must store the rows that it reads.
 */
import { Deadline, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import { ping, type SlowNodeMessage, slowNodeMessage } from "../../protocol/messages.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";

export interface SlowNodesDeps {
  readonly self: NodeId;
  readonly effects: Pick<Effects, "send">;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly isConnected: (node: NodeId) => boolean;
  readonly nextId: () => number;
  /** Whether this node's own work explains its late responses. */
  readonly isBusy: () => boolean;
  readonly hasCrashed: boolean;
}

const SLOW_FACTOR = 5;
const THRESHOLD_MS_MIN = 5;
/** One round is enough above this round trip, because the queue of such a node keeps growing. */
const SEVERE_MS = 200;
const RECOVERY_RATIO = 1 / 2;
/** More pings would burden a slow node. An uneven interval is out of step with periodic stalls. */
const PING_INTERVAL_MS = 327;
const PINGS_PER_ROUND = 5;
/** The maximum bounds the number of peers that ping one node in a large cluster. */
const ROUNDS = { beforeReport: 3, max: 20 };
const REPORTERS_MIN = 2;
/** How long a report or an announcement counts. */
const VALID_MS = 4_000;
const ANNOUNCE_INTERVAL_MS = 1_000;
/** The time from the last report to the recovery. It doubles if the node is soon slow again. */
const RECOVERY_MS = { min: 10_000, max: 320_000 };
/** The time in which a restarted node catches up, and V8 optimizes its code. */
export const WARM_UP_MS = 2_000;

interface Comparison {
  readonly node: NodeId;
  readonly typical: NodeId;
  /** The pings of this round, by ID. The round trip of an unanswered one is Infinity. */
  readonly pings: Map<number, { readonly to: NodeId; readonly at: Instant; roundTripMs: number }>;
  /** Whether the node has sent any pong in this round. If not, it is silent instead of slow. */
  hasResponded: boolean;
  slowRounds: number;
}

export class SlowNodes implements Subsystem {
  readonly handlers: MessageHandlers<SlowNodeMessage> = {
    "slow-node": (now, from, message) => this.receive(now, from, message),
  };
  readonly #deps: SlowNodesDeps;
  readonly #pingTimer: Deadline = new Deadline({ onDeadline: (now) => this.#ping(now) });
  readonly #announceTimer: Deadline = new Deadline({ onDeadline: (now) => this.#announce(now) });
  /** The round trip of the latest probe of each member of this region. */
  readonly #probeMs: Map<NodeId, number> = new Map();
  readonly #reportedAt: Map<NodeId, Instant> = new Map();
  /** This includes the node itself. */
  readonly #slowUntil: Map<NodeId, Instant> = new Map();
  #comparison: Comparison | undefined = undefined;
  #recoveryMs = RECOVERY_MS.min;
  /** The end of the warm-up, or of the time after a rejected write. */
  #degradedUntil: Instant = -Infinity;

  constructor(deps: SlowNodesDeps) {
    this.#deps = deps;
  }

  start(now: Instant): void {
    const { hasCrashed, layout } = this.#deps;
    if (hasCrashed && layout().ownersEach > 1) this.#degradedUntil = now + WARM_UP_MS;
  }

  onConnected(now: Instant, peer: NodeId): void {
    const degradedMs = Math.floor(this.#degradedUntil - now);
    if (degradedMs > 0) this.#deps.effects.send(peer, slowNodeMessage(degradedMs));
  }

  onWriteRejected(now: Instant): void {
    const isAnnounced = now + VALID_MS < this.#degradedUntil + ANNOUNCE_INTERVAL_MS;
    if (isAnnounced || this.#deps.layout().ownersEach === 1) return;
    this.#degradedUntil = now + VALID_MS;
    this.#broadcast(VALID_MS);
  }

  isDegraded(now: Instant, node: NodeId): boolean {
    return this.isSlow(now, node) || (now < this.#degradedUntil && node === this.#deps.self);
  }

  isSlow(now: Instant, node: NodeId): boolean {
    return this.#slowUntil.size > 0 && now < (this.#slowUntil.get(node) ?? -Infinity);
  }

  /** Takes a round trip of the failure detector, so a healthy cluster needs no other messages. */
  onProbed(now: Instant, node: NodeId, roundTripMs: number): void {
    const { self, layout, isConnected } = this.#deps;
    if (layout().regionOf(node) !== layout().regionOf(self)) return;
    this.#probeMs.set(node, roundTripMs);
    if (this.#comparison !== undefined || roundTripMs <= this.#thresholdMs(now, node, 0)) return;
    for (const peer of this.#probeMs.keys()) if (!isConnected(peer)) this.#probeMs.delete(peer);
    const others = [...this.#probeMs].filter(([peer]) => peer !== node);
    const median = others.sort((one, other) => one[1] - other[1])[others.length >> 1];
    if (median === undefined || roundTripMs <= this.#thresholdMs(now, node, median[1])) return;
    this.#comparison = {
      node,
      typical: median[0],
      pings: new Map(),
      hasResponded: false,
      slowRounds: 0,
    };
    this.#ping(now);
  }

  /** Returns false if the ping was not one of the current round. */
  onPong(now: Instant, from: NodeId, id: number): boolean {
    if (this.#comparison?.node === from) this.#comparison.hasResponded = true;
    const sent = this.#comparison?.pings.get(id);
    if (sent?.to !== from) return false;
    sent.roundTripMs = now - sent.at;
    return true;
  }

  receive(now: Instant, from: NodeId, { degradedMs }: SlowNodeMessage): void {
    if (degradedMs === 0) this.#onReport(now, from);
    else this.#slowUntil.set(from, now + Math.min(degradedMs, VALID_MS));
  }

  #thresholdMs(now: Instant, node: NodeId, typicalMs: number): number {
    const ratio = this.isSlow(now, node) ? RECOVERY_RATIO : 1;
    return ratio * Math.max(THRESHOLD_MS_MIN, SLOW_FACTOR * typicalMs);
  }

  #ping(now: Instant): void {
    const { effects, deadlines, nextId, isConnected } = this.#deps;
    const comparison = this.#comparison!;
    const targets = [comparison.node, comparison.typical];
    const isRoundOver = comparison.pings.size === targets.length * PINGS_PER_ROUND;
    if (!targets.every(isConnected) || (isRoundOver && !this.#endRound(now, comparison))) {
      this.#comparison = undefined;
      return;
    }
    for (const to of targets) {
      const id = nextId();
      comparison.pings.set(id, { to, at: now, roundTripMs: Infinity });
      effects.send(to, ping(id));
    }
    deadlines.set(this.#pingTimer, now + PING_INTERVAL_MS);
  }

  /** Returns whether another round follows. */
  #endRound(now: Instant, comparison: Comparison): boolean {
    const { node, typical, pings, hasResponded } = comparison;
    const [nodeMs, typicalMs] = [medianMs(comparison, node), medianMs(comparison, typical)];
    pings.clear();
    comparison.hasResponded = false;
    if (!hasResponded || nodeMs <= this.#thresholdMs(now, node, typicalMs)) return false;
    const isClear = ++comparison.slowRounds >= ROUNDS.beforeReport || nodeMs > SEVERE_MS;
    if (isClear || this.isSlow(now, node)) {
      this.#deps.effects.send(node, slowNodeMessage(0));
    }
    return comparison.slowRounds < ROUNDS.max;
  }

  #onReport(now: Instant, from: NodeId): void {
    const { self, isBusy } = this.#deps;
    const reports = this.#reportedAt;
    // Its keys would make the next coordinator just as busy.
    if (isBusy()) return reports.clear();
    // A round that has begun during the warm-up says nothing about the time after it.
    if (now < this.#degradedUntil + PINGS_PER_ROUND * PING_INTERVAL_MS) return;
    if (this.isSlow(now, self)) return void this.#slowUntil.set(self, now + this.#recoveryMs);
    for (const [peer, at] of reports) if (now - at > VALID_MS) reports.delete(peer);
    if (reports.set(from, now).size < REPORTERS_MIN) return;
    const isAgain = now - (this.#slowUntil.get(self) ?? -Infinity) < RECOVERY_MS.max;
    this.#recoveryMs = isAgain ? Math.min(2 * this.#recoveryMs, RECOVERY_MS.max) : RECOVERY_MS.min;
    this.#slowUntil.set(self, now + this.#recoveryMs);
    this.#announce(now);
  }

  #announce(now: Instant): void {
    const { self, deadlines } = this.#deps;
    const degradedMs = Math.floor(this.#slowUntil.get(self)! - now);
    if (degradedMs <= 0) return;
    this.#broadcast(Math.max(degradedMs, Math.floor(this.#degradedUntil - now)));
    deadlines.set(this.#announceTimer, now + ANNOUNCE_INTERVAL_MS);
  }

  #broadcast(degradedMs: number): void {
    const { self, layout, isConnected, effects } = this.#deps;
    for (const { id } of layout().nodes) {
      if (id !== self && isConnected(id)) effects.send(id, slowNodeMessage(degradedMs));
    }
  }
}

function medianMs({ pings }: Comparison, node: NodeId): number {
  const all = [...pings.values()].flatMap(({ to, roundTripMs }) =>
    to === node ? roundTripMs : [],
  );
  return Float64Array.from(all).sort()[all.length >> 1]!;
}
