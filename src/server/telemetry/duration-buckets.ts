/**
 * How long things took, as counts between fixed bounds: two for each doubling.
 *
 *     ms   1/16 · 3/32 · 1/8 · … · 1 · 1.5 · 2 · 3 · 4 · 6 · 8 · 12 · … · 65,536 · more
 *
 * What is read from them, as the time that 99 of 100 stay below, is off by a third at most. All
 * nodes have the same bounds for ever, so that their counts can be added up. To count is a few
 * integer operations and allocates nothing.
 */

/** Bounds are whole multiples of this part of a millisecond. */
const UNITS_PER_MS = 32;
const DOUBLINGS = 20;
/** In units, ascending: 2, 3, 4, 6, 8, 12 … */
const BOUNDS: readonly number[] = Array.from({ length: 2 * DOUBLINGS + 1 }, (_, index) => {
  const whole = 2 << (index >> 1);
  return index % 2 === 0 ? whole : whole * 1.5;
});
const UNITS_MAX = BOUNDS.at(-1)!;

/** The upper bound of each count but the last, which has none. */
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

/** Where the first bound stands that is not below. */
export function bucketIndex(ms: number): number {
  const units = Math.ceil(ms * UNITS_PER_MS);
  if (units <= 2) return 0;
  if (units > UNITS_MAX) return BOUNDS.length;
  const below = units - 1;
  const doubling = 31 - Math.clz32(below);
  const half = (below >> (doubling - 1)) & 1;
  return 2 * doubling - 1 + half;
}
