/**
 * Types for the `commit-log-recovery` admin commands, which concern the logs that a node has lost.
 *
 *     list     how many partitions are being recovered, and which holders they wait for
 *     force    stop waiting for votes that no holder has; recover the rest as usual
 *
 * Both commands return immediately. Poll with `list` to follow the progress.
 */
import type { NodeId } from "../model/node-id.ts";
import type { Count } from "../base/count.ts";

export type LogRecoveryCommand = "list" | "force";

/**
 * The reasons why recovery waits for a holder:
 *
 *     down       it has not responded, because it is down or has only just returned
 *     no-state   it has lost its log too
 */
export const LOG_RECOVERY_WAIT_REASONS = ["down", "no-state"] as const;

/** A holder that blocks the recovery of some partitions for one reason. */
export interface LogRecoveryWait {
  readonly node: NodeId;
  readonly reason: (typeof LOG_RECOVERY_WAIT_REASONS)[number];
  readonly partitions: Count;
}

export interface LogRecoveryReport {
  /** The number of partitions that the node must recover before it votes on them. */
  readonly partitions: Count;
  /** How many of those partitions an operator has forced. */
  readonly forced: Count;
  /** Sorted by node ID. */
  readonly waits: readonly LogRecoveryWait[];
}

/** The report for a node that is not running. */
export const EMPTY_LOG_RECOVERY_REPORT: LogRecoveryReport = { partitions: 0, forced: 0, waits: [] };
