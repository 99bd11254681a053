/**
 * One budget for all background work. Background work yields to client requests as the load
 * pressure rises, but never stops completely.
 *
 *     pressure        0 ──── 0.2 ──── 0.4 ──── 0.6 ──── 0.8 ──── 1
 *     anti-entropy    ██████████▇▇▆▅▅▄▃▃▂▂▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁   down to 1/16
 *     storage         ███████████████████▇▇▆▆▅▅▄▄▃▃▃▂▂▂▂▂▂▂▂▂▂▂▂▂▂   down to 1/4: compaction, scrub
 *     read repair     ███████████████████████████▇▇▆▅▅▄▄▃▂▂▂▂▂▂▂▂▂   down to 1/4
 *     hints           ███████████████████▇▇▆▅▅▄▄▃▂▂▂▂▂▂▂▂▂▂▂▂▂▂   down to 1/4, and no more than
 *                                                                 that while serving clients
 *     transfers       ██████████████▇▇▆▆▅▅▄▄▃▃▂▂▂▁▁▁▁▁▁▁▁▁▁▁▁▁   down to 1/8, and no more than
 *                                                                 that while serving clients
 *
 * A share is the fraction of its normal speed at which a kind of work may run. Work that runs in
 * slices pauses longer between them, rate-limited work scales its rate, and optional work is
 * skipped in proportion.
 *
 *     slice of 5 ms, share 1     ▇▁▇▁▇▁▇▁▇▁      the normal pause
 *     share 1/4                  ▇▁▁▁▁▇▁▁▁▁      four times the pause
 *
 * The least urgent work yields first: read repair may fix a difference before anti-entropy finds
 * it. Hints and transferred rows come in bulk, and each costs a durable write on one node and a
 * read or write on another. Clients notice that long before the pressure rises, so both run at
 * their minimum share whenever clients are active. Every kind keeps a minimum share, which lets a
 * cluster converge even if it is always busy.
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
  /** The share is 1 up to the pressure `from`, and `floor` from the pressure `to` on. */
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

/** These kinds run at their minimum share whenever the node is serving clients. */
const MINIMAL_WHILE_SERVING: ReadonlySet<BackgroundKind> = new Set(["hints", "transfers"]);

export interface BackgroundShare {
  readonly kind: BackgroundKind;
  /** The fraction of normal speed, in (0, 1]. */
  readonly share: number;
}

export interface BackgroundReport {
  readonly pressure: number;
  readonly shares: readonly BackgroundShare[];
  /** Read repairs skipped because of load. A later read or anti-entropy makes up for them. */
  readonly readRepairsSkipped: number;
}

export class BackgroundBudget {
  readonly #pressure: LoadPressure;
  /** Anti-entropy is paused until this time. */
  #pausedUntil: Instant = Number.NEGATIVE_INFINITY;
  /** Credit accumulated toward the next read repair, which costs 1. */
  #repairCredit = 1;
  #readRepairsSkipped = 0;

  constructor(pressure: LoadPressure) {
    this.#pressure = pressure;
  }

  /** Records that the event loop handled a deadline `lagMs` late. */
  onEventLoopLag(now: Instant, lagMs: number): void {
    this.#pressure.onEventLoopLag(now, lagMs);
  }

  share(now: Instant, kind: BackgroundKind): number {
    const { from, to, floor } = THROTTLE_CURVES[kind];
    if (MINIMAL_WHILE_SERVING.has(kind) && this.#pressure.isServing(now)) return floor;
    return Math.max(floor, 1 - ramp(this.#pressure.value(now), from, to));
  }

  /** Whether the pause after the last anti-entropy slice has ended. */
  mayRunAntiEntropy(now: Instant): boolean {
    return now >= this.#pausedUntil;
  }

  /** Records an anti-entropy slice that, including its pause, takes `typicalMs` at full speed. */
  onAntiEntropySlice(now: Instant, typicalMs: number): void {
    const share = this.share(now, "anti-entropy");
    this.#pausedUntil = now + typicalMs * (1 / share - 1);
  }

  /** Whether to send this read repair. A skipped repair is retried by a later read. */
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
