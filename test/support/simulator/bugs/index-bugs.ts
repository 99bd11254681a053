/** Injected bugs in the secondary indexes and their queries. */
import { CommitLogs } from "#src/core/commit-log/commit-logs.ts";
import { positionOf } from "#src/core/model/buckets/index-entry.ts";
import { IndexPage } from "#src/core/protocol/index-page.ts";
import { PreparedEntries } from "#src/core/plans/prepared-entries.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { LocalIndexes } from "#src/core/replica/secondary-index/local-indexes.ts";
import { NO_FAULTS } from "../runner/nemesis.ts";
import { withIndexes } from "../runner/index-run.ts";
import { withCommands, withLinearizable } from "../runner/command-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type InjectedBug, ISOLATION } from "./injected-bug.ts";
import { patchMethod, type Undo, undoAll } from "./patch.ts";
import { onMovingRows } from "./rebalance-bugs.ts";

export const INDEX_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "index-answers-while-building",
    {
      description: "a member counts for a query although its backfill is not complete",
      checker: "index-queries",
      apply: () => patchMethod(LocalIndexes.prototype, "lackingPartitions", () => () => []),
      provoke: withIndexes,
    },
  ],
  [
    "index-lacks-copied-rows",
    {
      description: "a member does not index the rows of repairs and transfers",
      checker: "index-queries",
      apply: omitCopiedRows,
      provoke: (base) => withIndexes(onMovingRows(base)),
    },
  ],
  [
    "index-needs-no-quorum",
    {
      description: "a query is satisfied with the first member that responds",
      checker: "index-queries",
      apply: () =>
        patchMethod(IndexPage.prototype, "hasQuorum", () => {
          // The progress can depend on whether the page has its quorums.
          let isAsking = false;
          return function (this: IndexPage) {
            if (isAsking) return true;
            isAsking = true;
            const { progress } = this;
            isAsking = false;
            return progress === 1;
          };
        }),
      provoke: withIsolation,
    },
  ],
  [
    "index-trusts-candidates",
    {
      description: "a query returns a candidate without comparing its merged value",
      checker: "index-queries",
      apply: () =>
        patchMethod(IndexPage.prototype, "positionOf", (original) => {
          return function (this: IndexPage, key, value, next) {
            return original.call(this, key, value, next) ?? positionOf(this.query.from, key);
          };
        }),
      provoke: withIsolation,
    },
  ],
  [
    "index-ignores-commit-log",
    {
      description: "a member lists no linearizable write that is still in its commit log",
      checker: "index-queries",
      apply: () => patchMethod(CommitLogs.prototype, "unmergedRows", () => () => []),
      provoke: onSlowLog,
    },
  ],
  [
    "unique-ignores-pending",
    {
      description: "the check of a unique index misses the writes that wait for their log",
      checker: "unique-indexes",
      apply: () => patchMethod(PreparedEntries.prototype, "addHolder", () => () => {}),
      provoke: onSlowLog,
    },
  ],
]);

/** Many puts of documents wait for a commit log, whose entries reach the other replicas late. */
function onSlowLog(base: RunOptions): RunOptions {
  const { simulation, workload, ...others } = withCommands(withLinearizable(base), { teams: [] });
  const network = { delayMs: 20, delayMsMean: 20 };
  const buckets = { linearizable: { group: "linearizable" } };
  const puts = { clients: 6, thinkMsMean: 100, gets: 0, puts: 2, deletes: 1, expiryRate: 0 };
  return withIndexes({
    ...others,
    simulation: { ...simulation, nodes: 3, replicas: 3, network, buckets, disk: {} },
    workload: { ...workload, ...puts, keys: 20, operationsMax: 600, timeoutMs: [0] },
    nemesis: NO_FAULTS,
  });
}

function withIsolation(base: RunOptions): RunOptions {
  return withIndexes({ ...base, nemesis: { ...base.nemesis, partitions: ISOLATION } });
}

function omitCopiedRows(): Undo {
  let isCopying = false;
  const whileCopying = <Args extends unknown[], Result>(original: (...args: Args) => Result) => {
    return function (this: Replica, ...args: Args): Result {
      isCopying = true;
      const result = original.apply(this, args);
      isCopying = false;
      return result;
    };
  };
  return undoAll([
    patchMethod(Replica.prototype, "repair", whileCopying),
    patchMethod(Replica.prototype, "storeIfNew", whileCopying),
    patchMethod(Replica.prototype, "storeBlock", whileCopying),
    patchMethod(LocalIndexes.prototype, "withIndexRows", (original) => {
      return function (this: LocalIndexes, writes) {
        return isCopying ? writes : original.call(this, writes);
      };
    }),
  ]);
}
