/**
 * A latency histogram with fixed bounds, two per doubling.
 *
 *     ms   1/16 · 3/32 · 1/8 · … · 1 · 1.5 · 2 · 3 · 4 · 6 · 8 · 12 · … · 65,536 · more
 *
 * A percentile read from it is off by at most one bucket, whose width is at most a third of its
 * upper bound. The bounds must never change, so that the histograms of all nodes can be summed. An
 * observation takes a few integer operations and allocates nothing.
 */

/** Every bound is a whole number of these units. */
const UNITS_PER_MS = 32;
const DOUBLINGS = 20;
/** The bounds in units: 2, 3, 4, 6, 8, 12 … */
const BOUNDS: readonly number[] = Array.from({ length: 2 * DOUBLINGS + 1 }, (_, index) => {
  const whole = 2 << (index >> 1);
  return index % 2 === 0 ? whole : whole * 1.5;
});
const UNITS_MAX = BOUNDS.at(-1)!;

/** The upper bound of each bucket except the last, which is unbounded. */
export const BOUNDS_MS: readonly number[] = BOUNDS.map((units) => units / UNITS_PER_MS);

export class DurationBuckets {
  readonly counts: Float64Array = new Float64Array(BOUNDS.length + 1);
  count = 0;
  sumMs = 0;

  observe(ms: number): void {
    this.counts[bucketIndex(ms)]! += 1;
    this.count++;
    this.sumMs += ms;
  }
}

/** Returns the index of the first bound that is at least `ms`. */
export function bucketIndex(ms: number): number {
  const units = Math.ceil(ms * UNITS_PER_MS);
  if (units <= 2) return 0;
  if (units > UNITS_MAX) return BOUNDS.length;
  const below = units - 1;
  const doubling = 31 - Math.clz32(below);
  const half = (below >> (doubling - 1)) & 1;
  return 2 * doubling - 1 + half;
}
