/** The code that mutation testing changes, and the per-commit tests that must notice. */

export interface Target {
  /** Each entry selects the files whose path starts with it. */
  readonly sources: readonly string[];
  readonly tests: readonly string[];
}

export const TARGETS: readonly Target[] = [
  {
    sources: [
      "src/core/consensus/commit-log/",
      "src/core/protocol/ballot.ts",
      "src/core/protocol/pending-rows.ts",
      "src/core/protocol/reply-store.ts",
      "src/core/replication/coordinator/linearizable.ts",
    ],
    tests: [
      "src/core/consensus/commit-log/",
      "src/core/protocol/ballot.test.ts",
      "test/quick/consensus/log-",
      "test/simulation/consistency/commit-log.test.ts",
      "test/simulation/consistency/linearizable.test.ts",
      "test/simulation/repair/log-recovery.test.ts",
    ],
  },
  {
    sources: ["src/core/consensus/paxos/", "src/core/cluster/rebalance/layout-register.ts"],
    tests: [
      "src/core/consensus/paxos/",
      "src/core/cluster/rebalance/layout-register.test.ts",
      "test/quick/consensus/layout-",
    ],
  },
];
