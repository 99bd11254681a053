/** The length of randomized tests, which `npm test -- --seeds N` sets. */
const FULL_SEEDS = 200;

export const SWEEP_SEEDS: number = Number(process.env["GRAMME_TEST_SEEDS"] ?? FULL_SEEDS / 10);
export const IS_FULL_SWEEP: boolean = SWEEP_SEEDS >= FULL_SEEDS;

/** Returns `full` for `--seeds 200`, a tenth of it by default, and never less than `min`. */
export function scaled(full: number, min = 1): number {
  return Math.max(min, Math.ceil((full * SWEEP_SEEDS) / FULL_SEEDS));
}
