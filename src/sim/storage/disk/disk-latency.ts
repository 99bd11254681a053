/**
 * The latency model of a simulated disk. Each latency is a minimum plus an exponentially
 * distributed delay. A sync may also stall, as it does on a busy device or with a full journal.
 */
import type { Random } from "../../../core/base/random.ts";

export interface SimulatedDiskLatency {
  /** The minimum latency of an append or removal, which only change memory. */
  readonly appendMs: number;
  readonly appendMsMean: number;
  readonly syncMs: number;
  readonly syncMsMean: number;
  /** The probability that a sync stalls, for at most `stallMsMax`. */
  readonly stallRate: number;
  readonly stallMsMax: number;
}

export const FAST_LATENCY: SimulatedDiskLatency = {
  appendMs: 0.01,
  appendMsMean: 0.02,
  syncMs: 0.1,
  syncMsMean: 0.4,
  stallRate: 0,
  stallMsMax: 0,
};

/** Draws the stall time of the next sync, which is usually 0. */
export function drawStallMs(
  { stallRate, stallMsMax }: SimulatedDiskLatency,
  random: Random,
): number {
  if (stallRate === 0 || !random.chance(stallRate)) return 0;
  return random.fraction() * stallMsMax;
}
