/**
 * Scales timeouts and retransmissions with the logarithm of the cluster size, which is how the time
 * for gossip to spread grows.
 *
 * `Math.log` may differ in the last bit between JavaScript engines, but a simulator seed must
 * produce the same run in all of them. Multiplying, dividing and comparing doubles is exact
 * everywhere, and repeated squaring yields the binary digits of a logarithm:
 *
 *     log10(n) = whole + fraction, n = 10^whole · m, 1 ≤ m < 10
 *     m² ≥ 10  ⇔  the fraction is at least a half: emit 1, continue with m²/10
 *     else                                         emit 0, continue with m²
 *
 *     log10(2): 2²=4 → 0, 16/10=1.6 → 1, 2.56 → 0, 6.55 → 0, 42.9/10=4.29 → 1   0.01001b ≈ 0.3
 *
 * Decimal logarithms also serve for ratios of natural ones: ln a / ln b = log10 a / log10 b.
 */
import { assert } from "../../base/assert.ts";

const FRACTION_BITS = 40;

/** Exact at powers of ten and within 2^-30 elsewhere. `n` must be at least 1. */
export function log10(n: number): number {
  assert(n >= 1, "log10 requires a value of at least 1, got {}", n);
  let whole = 0;
  let rest = n;
  for (; rest >= 10; rest /= 10) whole++;
  let fraction = 0;
  let weight = 0.5;
  for (let bit = 0; bit < FRACTION_BITS; bit++) {
    rest *= rest;
    if (rest >= 10) {
      rest /= 10;
      fraction += weight;
    }
    weight /= 2;
  }
  return whole + fraction;
}

/** Returns how many times an update is sent: `mult` × ⌈log10(members + 1)⌉. */
export function retransmitLimit(mult: number, members: number): number {
  let digits = 0;
  for (let reach = 1; reach < members + 1; reach *= 10) digits++;
  return mult * digits;
}

/** The push-pull interval multiplier. It grows by one each time the cluster doubles beyond 32. */
export function pushPullScale(members: number): number {
  let scale = 1;
  for (let reach = 32; reach < members; reach *= 2) scale++;
  return scale;
}

/** The minimum suspicion timeout, long enough for an accusation and its refutation to spread. */
export function suspicionMsMin(mult: number, members: number, probeIntervalMs: number): number {
  return mult * Math.max(1, log10(members)) * probeIntervalMs;
}

/**
 * Returns the suspicion timeout, which shrinks as other members confirm the suspicion:
 *
 *     max ┤▇
 *         │▇▇              no confirmations: the accuser itself may be unhealthy
 *         │▇▇▇▇
 *     min ┤▇▇▇▇▇▇▇▇        `confirmationsNeeded` or more: the minimum applies
 *         └ 0 1 2 …
 */
export function suspicionMs(
  minMs: number,
  maxMs: number,
  confirmations: number,
  confirmationsNeeded: number,
): number {
  if (confirmationsNeeded < 1) return minMs;
  const share = log10(confirmations + 1) / log10(confirmationsNeeded + 1);
  return Math.max(minMs, maxMs - (maxMs - minMs) * share);
}
