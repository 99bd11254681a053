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

/** The coordinator's statistics about client requests. */
export interface ForegroundLoad {
  readonly inFlight: number;
  /** When the last request arrived. */
  readonly requestedAt: Instant;
  readonly inFlightLimit: number;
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
const SERVING_WINDOW_MS = 1_000;

export class LoadPressure {
  readonly #foreground: ForegroundLoad;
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

  /** Whether a client request is in flight or arrived recently, regardless of the pressure. */
  isServing(now: Instant): boolean {
    const { inFlight, requestedAt } = this.#foreground;
    return inFlight > 0 || now - requestedAt < SERVING_WINDOW_MS;
  }

  value(now: Instant): number {
    return Math.max(this.#queuePressure, this.#latencyPressure, this.#lagPressure(now));
  }

  get #queuePressure(): number {
    const { inFlight, inFlightLimit } = this.#foreground;
    return Math.min(1, inFlight / Math.min(IN_FLIGHT_FULL, inFlightLimit));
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

/** Returns 0 up to `from`, 1 from `to` on, and interpolates linearly in between. */
export function ramp(value: number, from: number, to: number): number {
  return Math.min(1, Math.max(0, (value - from) / (to - from)));
}
