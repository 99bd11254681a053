/** The reports of the core node that server code may read at any time. */
import type { Node } from "../../core/node/node.ts";
import type { Subsystems } from "../../core/node/subsystems.ts";

/** The members of `Node` that have no effects and set no deadline. They also work after a stop. */
export type NodeQueries = Pick<
  Node,
  "layoutWaitReason" | "openRequests" | "regionLag" | "tombstones" | "verifiedPartitions"
>;

/** The same for the subsystems of the node. */
export interface SubsystemQueries extends Pick<Subsystems, "background"> {
  readonly clocks: Pick<Subsystems["clocks"], "waitReason">;
  readonly journals: Pick<Subsystems["journals"], "clusterTime"> & {
    readonly appender: Pick<Subsystems["journals"]["appender"], "unsyncedFrom">;
  };
  readonly layouts: Pick<
    Subsystems["layouts"],
    "isBehind" | "isRefilling" | "isStaleDataHandedOver" | "refillReport" | "report" | "sentBytes"
  > & {
    readonly misplaced: Pick<Subsystems["layouts"]["misplaced"], "mayHave">;
    readonly settings: Pick<Subsystems["layouts"]["settings"], "changedAt">;
    readonly mover: Pick<Subsystems["layouts"]["mover"], "shareOf">;
  };
  readonly load: Pick<Subsystems["load"], "report">;
  readonly loader: Pick<Subsystems["loader"], "isActive">;
  readonly membership: Pick<Subsystems["membership"], "view">;
  readonly logs: Pick<
    Subsystems["logs"],
    "unmergedEntry" | "hasVotedRows" | "watchHolds" | "msSinceSkip" | "heldScopes"
  > & {
    readonly recovery: Pick<Subsystems["logs"]["recovery"], "hasAllVotes">;
  };
  readonly sizeLimits: Pick<Subsystems["sizeLimits"], "report">;
  readonly streams: Pick<Subsystems["streams"], "register" | "storedBytes">;
  readonly tombstoneGc: Pick<Subsystems["tombstoneGc"], "gcEpoch">;
  readonly wall: Pick<Subsystems["wall"], "ms" | "confirmedMs" | "timeAt" | "offsetMs" | "reading">;
}
