/** What a node tells its peers. A time is 0 if the node does not know it. */
export interface ClockReading {
  /** The node's own wall clock, even if it is wrong. */
  readonly clockMs: number;
  readonly agreedMs: number;
}

export const NO_READING: ClockReading = { clockMs: 0, agreedMs: 0 };
