/** The events of the commit logs. */

/**
 * Most owners of a partition have lost its log, and this node continues from what the others have.
 * Acknowledged writes may be lost.
 */
export interface LogReset {
  readonly kind: "log-reset";
  readonly partition: number;
}
