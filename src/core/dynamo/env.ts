/** What the requests of Dynamo buckets need beyond the environment of all plans. */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { RowDelta } from "../protocol/messages.ts";
import type { PlanEnv } from "../plans/env.ts";
import type { ReplicaSets } from "../quorum/replica-set.ts";

/** This node's store of hints for unavailable replicas. */
export interface LocalHints {
  storeLocalHint(now: Instant, rows: readonly RowDelta[], target: NodeId, writtenAt: Instant): void;
}

export interface DynamoEnv extends PlanEnv {
  readonly hints: LocalHints;
  readonly replicaSets: ReplicaSets;
}
