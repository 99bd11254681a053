/**
 * What an operator may ask of a node about votes on registers that it has lost, and what the node
 * says.
 *
 *     list      of how many partitions, and for whom they wait
 *     give-up   what no owner has any more is not waited for; the others are learned as ever
 *
 * Each is answered at once: to follow what comes of it is to ask again.
 */
import type { NodeId } from "../../model/ring/node-id.ts";

export type CasRecoveryCommand = "list" | "force";

/**
 *     away   it has not told yet what it has: it cannot be reached, or not for long
 *     some   it has lost votes, and has others: what they are worth it cannot say
 *     none   it has lost votes, and has none of these partitions
 */
export const CAS_RECOVERY_WAIT_REASONS = ["away", "some", "none"] as const;

/** An owner that keeps partitions from being learned, for one reason. */
export interface CasRecoveryWait {
  readonly node: NodeId;
  readonly reason: (typeof CAS_RECOVERY_WAIT_REASONS)[number];
  readonly partitions: number;
}

export interface CasRecoveryReport {
  /** It has lost votes. Of which partitions it can say when an epoch has begun for it. */
  readonly isRecovering: boolean;
  /** On whose registers it does not vote before it has learned them. */
  readonly partitions: number;
  /** Of these, for how many an operator has given up what no owner has. */
  readonly forced: number;
  /** Ascending by node. */
  readonly waits: readonly CasRecoveryWait[];
}

/** Of a node that does not take part. */
export const EMPTY_CAS_RECOVERY_REPORT: CasRecoveryReport = {
  isRecovering: false,
  partitions: 0,
  forced: 0,
  waits: [],
};
