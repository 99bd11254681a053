/**
 * Types for the `cas-recovery` admin commands, which concern a node's lost acceptor state.
 *
 *     list     how many partitions are being recovered, and which owners they wait for
 *     force    stop waiting for state that no owner has; recover the rest as usual
 *
 * Both commands return immediately. Poll with `list` to follow the progress.
 */
import type { NodeId } from "../../model/ring/node-id.ts";

export type CasRecoveryCommand = "list" | "force";

/**
 * The reasons why recovery waits for an owner:
 *
 *     down            it has not listed its keys yet, because it is down or has only just returned
 *     partial-state   it lost state too, and the registers that it still has may be outdated
 *     no-state        it lost state too, and has no registers in these partitions
 */
export const CAS_RECOVERY_WAIT_REASONS = ["down", "partial-state", "no-state"] as const;

/** An owner that blocks the recovery of some partitions for one reason. */
export interface CasRecoveryWait {
  readonly node: NodeId;
  readonly reason: (typeof CAS_RECOVERY_WAIT_REASONS)[number];
  readonly partitions: number;
}

export interface CasRecoveryReport {
  /** The node has lost acceptor state. The affected partitions are known only after the fence. */
  readonly isRecovering: boolean;
  /** The number of partitions that the node must recover before it votes on them. */
  readonly partitions: number;
  /** How many of those partitions an operator has forced. */
  readonly forced: number;
  /** Sorted by node ID. */
  readonly waits: readonly CasRecoveryWait[];
}

/** The report for a node that is not running. */
export const EMPTY_CAS_RECOVERY_REPORT: CasRecoveryReport = {
  isRecovering: false,
  partitions: 0,
  forced: 0,
  waits: [],
};
