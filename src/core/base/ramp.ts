/** Returns 0 up to `from`, 1 from `to` on, and interpolates linearly in between. */
export function ramp(value: number, from: number, to: number): number {
  return Math.min(1, Math.max(0, (value - from) / (to - from)));
}
