/**
 * What may be done that no client waits for: one budget for all of it, which yields to the clients
 * and never stops anything for good.
 *
 *     strain          0 ──── 0.2 ──── 0.4 ──── 0.6 ──── 0.8 ──── 1
 *     anti-entropy    ██████████▇▇▆▅▅▄▃▃▂▂▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁   down to 1/16
 *     storage         ███████████████████▇▇▆▆▅▅▄▄▃▃▃▂▂▂▂▂▂▂▂▂▂▂▂▂▂   down to 1/4: compaction, scrub
 *     read repair     ███████████████████████████▇▇▆▅▅▄▄▃▂▂▂▂▂▂▂▂▂   down to 1/4
 *     hints           ███████████████████▇▇▆▅▅▄▄▃▂▂▂▂▂▂▂▂▂▂▂▂▂▂   down to 1/4, and no more than
 *                                                                 that while clients are served
 *     moves           ██████████████▇▇▆▆▅▅▄▄▃▃▂▂▂▁▁▁▁▁▁▁▁▁▁▁▁▁   down to 1/8, and no more than
 *                                                                 that while clients are served
 *
 * A share is how much of its usual pace a kind of work has. Who works in slices rests longer
 * between them; who has a rate has so much of it; who may be left out is left out so often.
 *
 *     slice of 5 ms, share 1     ▇▁▇▁▇▁▇▁▇▁      the usual pause
 *     share 1/4                  ▇▁▁▁▁▇▁▁▁▁      four of them
 *
 * What is least missed gives way first: what anti-entropy finds, a read may mend before. Hints
 * and moved rows are many at once, and each is a durable write at one node and a read or a write at
 * another: clients notice that long before anything here is strained, so beside them both go at one
 * pace. That even the last keeps a floor is what lets a cluster that is always busy converge (law 7
 * bounds the work, it does not end it).
 */
import type { Instant } from "../../base/instant.ts";
import { type LoadPressure, ramp } from "./load-pressure.ts";

export const BACKGROUND_KINDS = [
  "anti-entropy",
  "hints",
  "storage",
  "read-repair",
  "transfers",
] as const;
export type BackgroundKind = (typeof BACKGROUND_KINDS)[number];

interface ThrottleCurve {
  /** Up to this strain it has all, from that on the floor. */
  readonly from: number;
  readonly to: number;
  readonly floor: number;
}

const THROTTLE_CURVES: Readonly<Record<BackgroundKind, ThrottleCurve>> = {
  "anti-entropy": { from: 0.2, to: 0.5, floor: 1 / 16 },
  hints: { from: 0.4, to: 0.7, floor: 1 / 4 },
  storage: { from: 0.4, to: 0.8, floor: 1 / 4 },
  "read-repair": { from: 0.6, to: 0.9, floor: 1 / 4 },
  transfers: { from: 0.3, to: 0.7, floor: 1 / 8 },
};

/** They have no more than the floor while clients are served. */
const MINIMAL_WHILE_SERVING: ReadonlySet<BackgroundKind> = new Set(["hints", "transfers"]);

export interface BackgroundShare {
  readonly kind: BackgroundKind;
  /** Of its usual pace: above 0, at most 1. */
  readonly share: number;
}

export interface BackgroundReport {
  readonly pressure: number;
  readonly shares: readonly BackgroundShare[];
  /** Read repairs that were left out, to be found by another read or by anti-entropy. */
  readonly readRepairsSkipped: number;
}

export class BackgroundBudget {
  readonly #pressure: LoadPressure;
  /** Anti-entropy does nothing before. */
  #pausedUntil: Instant = Number.NEGATIVE_INFINITY;
  /** Of the next read repair, what has been saved up for it. */
  #repairCredit = 1;
  #readRepairsSkipped = 0;

  constructor(pressure: LoadPressure) {
    this.#pressure = pressure;
  }

  /** The event loop came to a deadline so late. */
  onEventLoopLag(now: Instant, lagMs: number): void {
    this.#pressure.onEventLoopLag(now, lagMs);
  }

  share(now: Instant, kind: BackgroundKind): number {
    const { from, to, floor } = THROTTLE_CURVES[kind];
    if (MINIMAL_WHILE_SERVING.has(kind) && this.#pressure.isServing(now)) return floor;
    return Math.max(floor, 1 - ramp(this.#pressure.value(now), from, to));
  }

  /** Whether the rest after the last slice of anti-entropy is over. */
  mayRunAntiEntropy(now: Instant): boolean {
    return now >= this.#pausedUntil;
  }

  /** A slice of it was done, which with its usual pause takes so long. */
  onAntiEntropySlice(now: Instant, typicalMs: number): void {
    const share = this.share(now, "anti-entropy");
    this.#pausedUntil = now + typicalMs * (1 / share - 1);
  }

  /** Whether this read repair is sent; of those that are not there is another chance. */
  mayRepair(now: Instant): boolean {
    this.#repairCredit = Math.min(1, this.#repairCredit + this.share(now, "read-repair"));
    if (this.#repairCredit < 1) {
      this.#readRepairsSkipped++;
      return false;
    }
    this.#repairCredit = 0;
    return true;
  }

  report(now: Instant): BackgroundReport {
    return {
      pressure: this.#pressure.value(now),
      shares: BACKGROUND_KINDS.map((kind) => ({ kind, share: this.share(now, kind) })),
      readRepairsSkipped: this.#readRepairsSkipped,
    };
  }
}
