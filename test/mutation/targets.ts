/**
 * The code that mutation testing changes, and the tests that must notice. Each survivor runs all of
 * them, so only short tests of the quick suite belong here.
 */

export interface Target {
  /** Each entry selects the files whose path starts with it. */
  readonly sources: readonly string[];
  readonly tests: readonly string[];
  /** The functions, by path, that belong to other protocols, or that only set timers or report. */
  readonly otherFunctions?: Readonly<Record<string, readonly string[]>>;
}

const TRANSACTION_TESTS = ["test/quick/transactions/"];

export const TARGETS: readonly Target[] = [
  {
    sources: [
      "src/client/api/queues/job-failure.ts",
      "src/client/api/queues/job-order.ts",
      "src/client/api/queues/job-store.ts",
      "src/client/api/queues/job-writes.ts",
      "src/client/api/queues/queue-client.ts",
      "src/client/api/queues/queue.ts",
      "src/client/api/queues/schedules.ts",
      "src/core/commands/job",
      "src/core/protocol/enqueue-items.ts",
    ],
    tests: ["test/quick/rules/queue-"],
  },
  {
    sources: [
      "src/client/remote/request-table.ts",
      "src/client/request/call-runs.ts",
      "src/client/request/call.ts",
      "src/core/retry/retries.ts",
      "src/gateway/redis/reply-queue.ts",
      "src/gateway/redis/session/command-order.ts",
      "src/gateway/redis/session/program-requests.ts",
      "src/gateway/redis/session/runs.ts",
    ],
    tests: [
      "src/client/remote/request-table.test.ts",
      "src/client/request/call-runs.test.ts",
      "src/client/request/call.test.ts",
      "src/core/retry/retries.test.ts",
      "src/gateway/redis/reply-queue.test.ts",
      "test/quick/rules/runs-",
    ],
  },
  {
    sources: ["src/core/commit-log/", "src/core/protocol/ballot.ts"],
    tests: [
      "src/core/commit-log/",
      "src/core/protocol/ballot.test.ts",
      "test/quick/consensus/log-",
      ...TRANSACTION_TESTS,
    ],
    otherFunctions: { "src/core/commit-log/commit-logs.ts": ["ensureTail"] },
  },
  {
    sources: [
      "src/backup/archive/open-transactions.ts",
      "src/backup/archive/snapshot.ts",
      "src/core/cross-partition/cross-partition.ts",
      "src/core/cross-partition/decision-rows.ts",
      "src/core/cross-partition/home.ts",
      "src/core/cross-partition/orphaned-intents.ts",
      "src/core/cross-partition/part",
      "src/core/cross-partition/steps.ts",
      "src/core/model/ring/scope.ts",
      "src/core/plans/held-scopes.ts",
      "src/core/protocol/batch-parts.ts",
    ],
    tests: ["src/core/cross-partition/orphaned-intents.test.ts", ...TRANSACTION_TESTS],
    otherFunctions: {
      "src/backup/archive/snapshot.ts": [
        // The choice of the moment and of the rows
        ...["load", "constructor", "bucket", "prefixIn", "#select", "Symbol.asyncDispose"],
        // Reports
        ...["buckets", "lostRows", "incompleteBuckets", "#addHeader"],
        // The reading of the merged rows
        ...["keys", "stateOf", "groupChunks"],
      ],
    },
  },
  {
    sources: [
      "src/core/repair/tombstone-gc/tombstone-gc.ts",
      "src/core/repair/tombstone-gc/leader.ts",
      "src/core/repair/tombstone-gc/round.ts",
      "src/core/repair/tombstone-gc/participant.ts",
      "src/core/repair/tombstone-gc/epoch-barrier.ts",
      "src/core/repair/tombstone-gc/gc-epochs.ts",
      "src/core/cluster/startup/restore-check.ts",
    ],
    tests: [
      "src/core/repair/tombstone-gc/",
      "src/core/cluster/startup/restore-check.test.ts",
      "test/quick/rules/gc-progress.test.ts",
      "test/quick/rules/gc-rounds.test.ts",
    ],
  },
  {
    sources: [
      "src/core/dynamo/get.ts",
      "src/core/dynamo/put.ts",
      "src/core/dynamo/session-read.ts",
      "src/core/dynamo/write",
      "src/core/plans/plain-put.ts",
      "src/core/quorum/fallback-selector.ts",
      "src/core/quorum/quorum.ts",
      "src/core/quorum/replica-set.ts",
      "src/core/quorum/reads/quorum-read.ts",
      "src/core/quorum/reads/read-operation.ts",
      "src/core/quorum/reads/record-read.ts",
      "src/core/quorum/reads/search.ts",
      "src/core/node/replica-handler.ts",
      "src/core/replica/replica.ts",
      "src/core/replica/unpersisted-dots.ts",
    ],
    tests: [
      "src/core/quorum/",
      "src/core/replica/replica.test.ts",
      "src/core/replica/unpersisted-dots.test.ts",
      "test/quick/replication/fallbacks",
      "test/quick/replication/get",
      "test/quick/replication/node",
      "test/quick/replication/read-repair",
      "test/quick/replication/session",
      "test/quick/replication/sloppy-quorums",
      "test/quick/rules/delete-search",
      "test/quick/rules/dynamo-blocks",
      "test/quick/rules/dynamo-progress",
      "test/quick/rules/dynamo-plans",
      "test/quick/rules/dynamo-reads",
      "test/quick/rules/dynamo-responses",
      "test/quick/rules/dynamo-writes",
    ],
    otherFunctions: {
      "src/core/dynamo/put.ts": ["overdue", "unacknowledged", "abandonPending"],
      "src/core/dynamo/session-read.ts": ["abandonPending", "#onReply", "#isAwaited", "#isSelf"],
      "src/core/dynamo/write-sender.ts": [
        ...["abandonPending", "onResponse", "#stamp"],
        ...["fallbackAt", "lingersUntil", "#isOverdue"],
      ],
      "src/core/quorum/quorum.ts": ["formatImpossibleRead", "readFailureCounts", "#leastAvailable"],
      "src/core/quorum/reads/quorum-read.ts": [
        ...["hedge", "pendingP95Ms", "#emitHedgeWon", "overdue", "abandonPending"],
        ...["#onReply", "#queriedAtOf"],
      ],
      "src/core/quorum/reads/read-operation.ts": [
        ...["#awaitReplicas", "onSpeculationDue", "#scheduleRefillRetry", "abandonPending"],
      ],
      "src/core/node/replica-handler.ts": ["onRangeRead", "onIndexRead", "payloadBytes"],
      "src/core/replica/replica.ts": [
        // Commit logs
        ...["journalChosen", "storeDirect", "storeChosen", "mergeChosen", "#mergeChosenRow"],
        // Journals
        ...["isJournaled", "#entryOf", "#entryOfRows", "#entryOfCommit"],
        // Moves
        ...["storeCopies", "#mergeCopy", "erase"],
        // Ranges and large collections
        ...["page", "storedRow", "#isNewChunk", "reportDamage"],
        // The report of damaged rows
        ...["add", "list"],
      ],
    },
  },
  {
    sources: ["src/core/plans/prepare-reads.ts", "src/core/plans/value-plan.ts"],
    tests: [
      "test/quick/replication/delete",
      "test/quick/replication/put",
      "test/quick/replication/sloppy-quorums",
      "test/quick/rules/delete-search",
      "test/quick/rules/dynamo-plans",
      "test/quick/rules/dynamo-prepare",
      "test/quick/rules/dynamo-responses",
      "test/quick/rules/dynamo-values",
      "test/quick/rules/dynamo-writes",
    ],
    otherFunctions: {
      "src/core/plans/prepare-reads.ts": [
        // Commit logs
        ...["isAgreed", "isRead", "readInTermAt", "#hasAgreedChunks"],
        // Ranges, indexes and large collections
        ...["#readPage", "#readHolders", "generationOf", "respond"],
        // The order and the timing of the reads
        ...["isReading", "start", "giveUpAt", "close", "#run", "#onEnded"],
      ],
    },
  },
  {
    sources: [
      "src/core/cluster/register/",
      "src/core/cluster/rebalance/layout-register.ts",
      "src/core/cluster/rebalance/vote-recovery.ts",
      "src/core/cluster/rebalance/forced-election.ts",
    ],
    tests: ["src/core/cluster/register/", "test/quick/consensus/layout-"],
  },
  {
    sources: [
      "src/core/dynamo/handoff/delivery.ts",
      "src/core/dynamo/handoff/handoff.ts",
      "src/core/dynamo/handoff/hint-",
    ],
    tests: ["src/core/dynamo/handoff/", "test/quick/rules/hints-"],
  },
  {
    sources: [
      "src/core/repair/anti-entropy/anti-entropy.ts",
      "src/core/repair/anti-entropy/key-comparison.ts",
      "src/core/repair/anti-entropy/leaf-listing.ts",
      "src/core/repair/anti-entropy/recent-writes.ts",
      "src/core/repair/anti-entropy/responder.ts",
      "src/core/repair/anti-entropy/round.ts",
      "src/core/repair/anti-entropy/schedule.ts",
      "src/core/repair/anti-entropy/store.ts",
    ],
    tests: ["src/core/repair/anti-entropy/", "test/quick/rules/anti-entropy-"],
  },
  {
    sources: [
      "src/core/cluster/rebalance/bucket-moves/",
      "src/core/model/ring/changes/bucket-move",
    ],
    tests: [
      "src/core/model/ring/changes/bucket-move.test.ts",
      "src/core/model/ring/groups.test.ts",
      "src/core/model/ring/placement/isolation.test.ts",
      "test/quick/rules/moves-",
    ],
  },
  {
    sources: ["src/core/cluster/rebalance/transfers/refill"],
    tests: [
      "src/core/cluster/rebalance/transfers/refill-state.test.ts",
      "test/quick/rules/refill-",
    ],
  },
  {
    sources: [
      "src/client/api/queues/available-jobs.ts",
      "src/client/api/queues/queue-signal.ts",
      "src/client/api/queues/running-job.ts",
      "src/client/api/queues/worker.ts",
    ],
    tests: ["test/quick/rules/queue-workers"],
    otherFunctions: { "src/client/api/queues/worker.ts": ["settingsOf", "warn"] },
  },
];
