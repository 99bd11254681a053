/** The seed at which randomized tests start. `npm test -- --first-seed N` sets it. */
export const FIRST_SEED: number = Number(process.env["GRAMME_TEST_FIRST_SEED"] ?? 1);
