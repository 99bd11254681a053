/**
 * Derives the agreed time from the wall clocks of all nodes. See docs/internals/clocks.md.
 *
 * The agreed time moves forward only to a time that the clocks of a majority have reached, and back
 * only to one that a majority has not passed. Every majority includes a right clock while only a
 * minority is wrong, so the agreed time stays among the right clocks. Without a majority, it runs
 * on the monotonic clock.
 *
 * All times here are origins, as in `WallTime`, so a measurement stays valid while time passes.
 */
import type { Instant } from "../../base/instant.ts";
import type { ClockReading } from "../../base/clock-reading.ts";
import { CLOCK_TOLERANCE_MS, type WallTime } from "../../base/wall-time.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../model/node-id.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";

export interface ClockAgreementDeps {
  readonly self: NodeId;
  readonly wall: WallTime;
  readonly layout: () => Pick<Layout, "processCounts">;
  /** Asks a peer for a reading, which arrives through `onProbed`. */
  readonly probe: (now: Instant, peer: NodeId) => void;
  /** Called once, when the peers have given this node its first agreed time. */
  readonly onAgreed: () => void;
}

interface Bounds {
  readonly low: number;
  readonly high: number;
}

interface Measurement extends Bounds {
  /** The process that has responded for its node. */
  readonly peer: NodeId;
  /** The peer has read its clock at this time or later. */
  readonly askedAt: Instant;
}

const NO_TIME = "cannot tell the time, because the clocks of the nodes that it reaches disagree";
const ANY_TIME = Number.NEGATIVE_INFINITY;
const ASK_EVERY_MS = 1_000;

export class ClockAgreement implements Subsystem {
  readonly #deps: ClockAgreementDeps;
  readonly #node: NodeId;
  /** By node, because the processes of a node share one clock. */
  readonly #measurements: Map<NodeId, Measurement> = new Map();
  /** Until the node has measured a majority itself, it takes the agreed time of its peers. */
  #hasMajority = false;
  /** Since when the measurements have called for a large step of the agreed time. */
  #stepSince: Instant | undefined = undefined;
  #askAt: Instant = ANY_TIME;

  constructor(deps: ClockAgreementDeps) {
    this.#deps = deps;
    this.#node = nodeOf(deps.self);
  }

  /** Records a reading of the own wall clock, and returns the wall time. */
  read(now: Instant, clockMs: number): number {
    const { wall, layout } = this.#deps;
    const { processCounts } = layout();
    const wasWrong = wall.isClockWrong;
    wall.read(now, clockMs);
    if (processCounts.size === 1 && processCounts.has(this.#node)) {
      this.#hasMajority = true;
      wall.agree(now, clockMs - now);
    } else if (wall.isClockWrong && !wasWrong) {
      // The other clocks may have jumped too, or the monotonic clock has stood still in a suspend.
      this.#probeAll(now);
    } else if (this.waitReason !== undefined && now >= this.#askAt) {
      // Requests wait for a reading, and a node that was cut off sends its regular probes rarely.
      this.#askAt = now + ASK_EVERY_MS;
      this.#probeAll(now);
    }
    return wall.ms;
  }

  /** A handshake has no round trip. It may be old, so a reading that differs is taken again. */
  onHandshake(now: Instant, peer: NodeId, reading: ClockReading): void {
    if (reading.clockMs === 0) return;
    const { wall, probe } = this.#deps;
    this.#record(now, peer, reading, ANY_TIME);
    if (isFar(reading.clockMs, wall.reading(now).clockMs)) probe(now, peer);
  }

  onProbed(now: Instant, peer: NodeId, reading: ClockReading, askedAt: Instant): void {
    if (reading.clockMs !== 0) this.#record(now, peer, reading, askedAt);
  }

  onPeerLost(_now: Instant, peer: NodeId): void {
    const node = nodeOf(peer);
    if (this.#measurements.get(node)?.peer === peer) this.#measurements.delete(node);
  }

  /** Without an agreed time, a node serves only if most clocks that it reaches are near its own. */
  get waitReason(): string | undefined {
    const { wall, self } = this.#deps;
    const own = wall.ownOrigin;
    if (wall.isAgreed || own === undefined) return undefined;
    const far = [...this.#measurements.values()].filter((each) => isFar(own, clamp(own, each)));
    if (2 * far.length <= this.#measurements.size) return undefined;
    return `${nodeName(self)} ${NO_TIME}; correct the clocks, or start the other members`;
  }

  /** The end of a sentence about this node's clock. Empty if it has no problem. */
  get problem(): string {
    const { isAgreed, isClockWrong, offsetMs } = this.#deps.wall;
    if (this.waitReason !== undefined) return NO_TIME;
    if (!isAgreed && this.#majorityBounds(ANY_TIME) !== undefined) return NO_TIME;
    if (!isClockWrong) return "";
    const seconds = Math.round(Math.abs(offsetMs) / 1_000);
    const side = offsetMs > 0 ? "ahead of" : "behind";
    return `has a clock that is ${seconds} s ${side} the agreed time, and ignores it`;
  }

  #record(now: Instant, peer: NodeId, reading: ClockReading, askedAt: Instant): void {
    const { wall, layout, onAgreed } = this.#deps;
    const node = nodeOf(peer);
    const wasAgreed = wall.isAgreed;
    const earliestAt = askedAt === ANY_TIME ? now : askedAt;
    const boundsOf = (ms: number): Bounds => ({ low: ms - now, high: ms - earliestAt });
    if (node !== this.#node) {
      this.#measurements.set(node, { ...boundsOf(reading.clockMs), peer, askedAt });
    }
    if (!this.#hasMajority && reading.agreedMs !== 0 && layout().processCounts.has(node)) {
      const bounds = boundsOf(reading.agreedMs);
      wall.agree(now, clamp(wall.agreedOrigin ?? bounds.low, bounds));
    }
    this.#followMajority(now);
    if (wall.isAgreed && !wasAgreed) onAgreed();
  }

  #followMajority(now: Instant): void {
    const { wall } = this.#deps;
    const bounds = this.#majorityBounds(ANY_TIME);
    if (bounds === undefined) return;
    const isClear = bounds.isComplete || !isFar(bounds.low, bounds.high);
    if (!wall.isAgreed && !isClear) return;
    this.#hasMajority ||= isClear;
    // If two halves of a starting cluster disagree, the earlier time expires nothing too soon.
    const agreed = wall.agreedOrigin ?? bounds.low;
    let next = clamp(agreed, bounds);
    if (isFar(next, agreed)) {
      // Clocks that were wrong at different times are no majority, so only new readings count.
      if (this.#stepSince === undefined) this.#probeAll(now);
      const fresh = this.#majorityBounds((this.#stepSince ??= now));
      next = fresh === undefined ? agreed : clamp(agreed, fresh);
      if (!isFar(next, agreed)) return;
    }
    this.#stepSince = undefined;
    wall.agree(now, next);
  }

  /** A majority of the clocks is at `low` or later, and a majority is at `high` or earlier. */
  #majorityBounds(since: Instant): (Bounds & { readonly isComplete: boolean }) | undefined {
    const { processCounts } = this.#deps.layout();
    const own = this.#deps.wall.ownOrigin;
    const clocks: Bounds[] = [];
    if (own !== undefined && processCounts.has(this.#node)) clocks.push({ low: own, high: own });
    for (const [node, measurement] of this.#measurements) {
      if (processCounts.has(node) && measurement.askedAt >= since) clocks.push(measurement);
    }
    const majority = Math.floor(processCounts.size / 2) + 1;
    if (clocks.length < majority) return undefined;
    return {
      low: clocks.map(({ low }) => low).sort((one, other) => other - one)[majority - 1]!,
      high: clocks.map(({ high }) => high).sort((one, other) => one - other)[majority - 1]!,
      isComplete: clocks.length === processCounts.size,
    };
  }

  #probeAll(now: Instant): void {
    for (const { peer } of this.#measurements.values()) this.#deps.probe(now, peer);
  }
}

function isFar(one: number, other: number): boolean {
  return Math.abs(one - other) > CLOCK_TOLERANCE_MS;
}

function clamp(value: number, { low, high }: Bounds): number {
  return Math.min(Math.max(value, low), high);
}
