/**
 * The registry of injected bugs. Every default checker has at least one bug that it must find,
 * which proves that the checker works.
 *
 * `apply` patches the classes in this process, so the bug affects every run until it is undone.
 * `npm run sim -- --inject-bug <name>` applies one.
 */
import { COMMIT_LOG_BUGS } from "./commit-log-bugs.ts";
import { BLOCKING_BUGS } from "./blocking-bugs.ts";
import { COLLECTION_BUGS } from "./collection-bugs.ts";
import { REBALANCE_BUGS } from "./rebalance-bugs.ts";
import { CLUSTER_BUGS } from "./cluster-bugs.ts";
import { CROSS_PARTITION_BUGS } from "./cross-partition-bugs.ts";
import { CROSS_PARTITION_HISTORY_BUGS } from "./cross-partition-history-bugs.ts";
import { EVICTION_BUGS } from "./eviction-bugs.ts";
import { BATCH_ACK_BUGS } from "./batch-ack-bugs.ts";
import { DELETE_BUGS } from "./delete-bugs.ts";
import { HANDOFF_BUGS } from "./handoff-bugs.ts";
import { IDENTITY_BUGS } from "./identity-bugs.ts";
import { INDEX_BUGS } from "./index-bugs.ts";
import { JOURNAL_BUGS } from "./journal-bugs.ts";
import { LONG_FAULT_BUGS } from "./long-fault-bugs.ts";
import { MERGE_BUGS } from "./merge-bugs.ts";
import { MOVE_BUGS } from "./move-bugs.ts";
import { LIVENESS_BUGS } from "./liveness-bugs.ts";
import { RETRY_BUGS, LOAD_BUGS } from "./load-bugs.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { TOMBSTONE_GC_BUGS } from "./tombstone-gc-bugs.ts";
import { TRANSACTION_BUGS } from "./transaction-bugs.ts";
import { UPDATE_BUGS } from "./update-bugs.ts";
import { BATCH_BUGS } from "./batch-bugs.ts";
import { RANGE_BUGS } from "./range-bugs.ts";
import { REGION_BUGS } from "./region-bugs.ts";
import { REPLACEMENT_BUGS } from "./replacement-bugs.ts";
import { REPLICA_BUGS } from "./replica-bugs.ts";
import { QUORUM_BUGS } from "./quorum-bugs.ts";
import { DISK_BUGS, STORAGE_BUGS } from "./storage-bugs.ts";
import { WRITE_PATH_BUGS } from "./write-path-bugs.ts";
import { HEALTH_BUGS } from "./health-bugs.ts";

export type { InjectedBug } from "./injected-bug.ts";

export const INJECTED_BUGS: ReadonlyMap<string, InjectedBug> = new Map([
  ...REBALANCE_BUGS,
  ...COMMIT_LOG_BUGS,
  ...IDENTITY_BUGS,
  ...TOMBSTONE_GC_BUGS,
  ...MERGE_BUGS,
  ...QUORUM_BUGS,
  ...REPLICA_BUGS,
  ...BATCH_ACK_BUGS,
  ...WRITE_PATH_BUGS,
  ...UPDATE_BUGS,
  ...RANGE_BUGS,
  ...BATCH_BUGS,
  ...COLLECTION_BUGS,
  ...BLOCKING_BUGS,
  ...TRANSACTION_BUGS,
  ...CROSS_PARTITION_BUGS,
  ...CROSS_PARTITION_HISTORY_BUGS,
  ...DISK_BUGS,
  ...HANDOFF_BUGS,
  ...DELETE_BUGS,
  ...EVICTION_BUGS,
  ...CLUSTER_BUGS,
  ...STORAGE_BUGS,
  ...LIVENESS_BUGS,
  ...LONG_FAULT_BUGS,
  ...RETRY_BUGS,
  ...LOAD_BUGS,
  ...REGION_BUGS,
  ...REPLACEMENT_BUGS,
  ...HEALTH_BUGS,
  ...JOURNAL_BUGS,
  ...INDEX_BUGS,
  ...MOVE_BUGS,
]);
