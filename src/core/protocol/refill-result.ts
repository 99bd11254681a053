/** What the refill of a node passes to the recovery of its commit logs. */
import type { NodeId } from "../model/node-id.ts";

/** What a refill has learned about the other replicas of its partitions. */
export interface RefillResult {
  /** The replicas that were not read, because they are down. */
  readonly without: readonly NodeId[];
  /** Whether those have never started, so that they can have no data. */
  readonly isNewCluster: boolean;
  /** Whether the whole refill has ended, and neither this node nor its peers had any rows. */
  readonly isEmpty: boolean;
  /** Whether any node that has responded has a commit log. */
  readonly hasLogs: boolean;
}
