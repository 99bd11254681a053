/** The paces and bounds of a layout that changes. */
export interface LayoutConfig {
  /** About so many bytes of rows in one message. A single record may be larger. */
  readonly pageBytes: number;
  /** Partitions that a node is filled with at one time. */
  readonly transfersMax: number;
  /**
   * From a page to the question for the next, and from one that is given to the one after it, when
   * there is time for what nobody waits for.
   */
  readonly pagePauseMs: number;
  /** What may not have been heard is said again after so long. */
  readonly repeatMs: number;
  /** An old owner that is away is waited for so long, before the others are asked for its rows. */
  readonly downTimeoutMs: number;
  /** How often a change takes a step, with all partitions that are ready. */
  readonly stepEveryMs: number;
  /** Rows that a node does not own any more are kept for so long. */
  readonly trashMs: number;
}

/** What a page of outlines counts for: little is sent for it, and nothing is written. */
export const METADATA_PAGE_WEIGHT: number = 1 / 4;

export const DEFAULT_LAYOUT_CONFIG: LayoutConfig = {
  pageBytes: 32 * 1024,
  transfersMax: 8,
  pagePauseMs: 2,
  repeatMs: 1_000,
  downTimeoutMs: 10_000,
  stepEveryMs: 250,
  trashMs: 24 * 60 * 60 * 1000,
};
