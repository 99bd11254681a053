/**
 * Load pressure: one number from 0 (clients are unaffected) to 1 that shows how busy a node is.
 *
 *     in flight        0 ────────── 256     or the in-flight limit, if that is lower
 *     latency          2× ────────── 8×     the node's recent best; ignored below 5 ms
 *     event loop lag   10 ─────── 50 ms     decays over 1 s
 *                      0            1
 *
 * The pressure is the highest of the three. All of them are local measurements that use the time
 * passed in by the host, so the same inputs produce the same pressure.
 */
import type { Instant } from "../../base/instant.ts";
import { ramp } from "../../base/ramp.ts";

/** The coordinator's statistics about client requests. */
export interface ForegroundLoad {
  readonly inFlight: number;
  inFlightLimit(now: Instant): number;
  /**
   * The recent mean latency. `bestLatencyMs` is the best of the last seconds, or Infinity if
   * unknown.
   */
  readonly latencyMs: number;
  readonly bestLatencyMs: number;
}

const IN_FLIGHT_FULL = 256;
const LATENCY_MS_MIN = 5;
const LATENCY_FACTOR = { from: 2, to: 8 };
const LAG_MS = { from: 10, to: 50 };
const LAG_DECAY_MS = 1_000;
/** Read repairs are skipped from the pressure `from` on, but a fraction `min` is always sent. */
const READ_REPAIR = { from: 0.6, to: 0.9, min: 1 / 4 };

export class LoadPressure {
  /** Read repairs skipped because of load. A later read or anti-entropy makes up for them. */
  readRepairsSkipped = 0;
  readonly #foreground: ForegroundLoad;
  /** Credit accumulated toward the next read repair, which costs 1. */
  #repairCredit = 1;
  #lag = 0;
  #lagAt: Instant = 0;

  constructor(foreground: ForegroundLoad) {
    this.#foreground = foreground;
  }

  /** Records that the event loop handled a deadline `lagMs` late. */
  onEventLoopLag(now: Instant, lagMs: number): void {
    if (lagMs <= LAG_MS.from) return;
    const lag = ramp(lagMs, LAG_MS.from, LAG_MS.to);
    if (lag <= this.#lagPressure(now)) return;
    this.#lag = lag;
    this.#lagAt = now;
  }

  /** Whether to send this read repair. A skipped repair is retried by a later read. */
  mayRepair(now: Instant): boolean {
    const { from, to, min } = READ_REPAIR;
    this.#repairCredit += Math.max(min, 1 - ramp(this.value(now), from, to));
    if (this.#repairCredit < 1) {
      this.readRepairsSkipped++;
      return false;
    }
    this.#repairCredit = 0;
    return true;
  }

  value(now: Instant): number {
    return Math.max(this.#queuePressure(now), this.#latencyPressure, this.#lagPressure(now));
  }

  #queuePressure(now: Instant): number {
    const limit = Math.min(IN_FLIGHT_FULL, this.#foreground.inFlightLimit(now));
    return Math.min(1, this.#foreground.inFlight / limit);
  }

  /** Zero if no request is in flight, because old latencies do not describe the current load. */
  get #latencyPressure(): number {
    const { inFlight, latencyMs, bestLatencyMs } = this.#foreground;
    if (inFlight === 0 || latencyMs < LATENCY_MS_MIN) return 0;
    return ramp(latencyMs / bestLatencyMs, LATENCY_FACTOR.from, LATENCY_FACTOR.to);
  }

  #lagPressure(now: Instant): number {
    return this.#lag * (1 - ramp(now - this.#lagAt, 0, LAG_DECAY_MS));
  }
}
