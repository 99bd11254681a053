/** The report of the log engine in the status of a node. */

/** Counters since the engine was opened, and its current state. */
export interface LogEngineActivity {
  readonly rowsWritten: number;
  /** Writes rejected because the disk was full. */
  readonly writesRejected: number;
  /** Rows read from the tail cache; `diskReads` counts those read from files. */
  readonly memoryReads: number;
  readonly diskReads: number;
  readonly compactions: number;
  readonly compactionsFailed: number;
  readonly segments: number;
  readonly isFull: boolean;
}
