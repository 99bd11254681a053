/**
 * The code that mutation testing changes, and the tests that must notice. Each survivor runs all of
 * them, so only short tests of the quick suite belong here.
 */

export interface Target {
  /** Each entry selects the files whose path starts with it. */
  readonly sources: readonly string[];
  readonly tests: readonly string[];
}

export const TARGETS: readonly Target[] = [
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
    ],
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
      "test/quick/rules/gc-rounds.test.ts",
    ],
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
    sources: ["src/core/cluster/rebalance/transfers/refill"],
    tests: ["test/quick/rules/refill-"],
  },
];
