/** The events of the commit logs. */

/**
 * Most owners of a partition have lost its log, or one was removed before it could respond. This
 * node continues from what the others have, so acknowledged writes may be lost.
 */
export interface LogReset {
  readonly kind: "log-reset";
  readonly partition: number;
}
