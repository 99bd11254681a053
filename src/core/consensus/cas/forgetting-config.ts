/** How deleted registers are forgotten: when, and how many at a time. */
export interface ForgettingConfig {
  /**
   * A tombstone rests so long before. It knows which operations were done: as long as one of them
   * may be tried again by a call that still waits, that must be remembered.
   */
  readonly restMs: number;
  /** From the end of one walk over all registers to the next. */
  readonly walkEveryMs: number;
  /** Tombstones that are known to rest. Beyond that a walk has to wait, or to find them again. */
  readonly restingMax: number;
  /** Removals under way. */
  readonly removalsMax: number;
  /** Rows that are looked at in one go, and the pause after them. */
  readonly sliceRows: number;
  readonly pauseMs: number;
}

export const DEFAULT_FORGETTING_CONFIG: ForgettingConfig = {
  restMs: 60_000,
  walkEveryMs: 3_600_000,
  restingMax: 16_384,
  removalsMax: 16,
  sliceRows: 64,
  pauseMs: 50,
};
