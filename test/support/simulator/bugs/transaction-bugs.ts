/** Injected bugs in transactions. */
import { PreparedKeys } from "#src/core/plans/prepare.ts";
import { OpenKey } from "#src/core/plans/open-keys.ts";
import { Draft } from "#src/core/plans/draft.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { onHealthyCluster } from "./write-path-bugs.ts";
import { undoAll, patchMethod } from "./patch.ts";
import { BatchPlan } from "#src/core/plans/batch-plan.ts";
import { bucketOf } from "#src/core/model/keys/key.ts";
import { IndexChecks } from "#src/core/plans/index-checks.ts";
import { JournalAppender } from "#src/core/journal/appender.ts";
import { SECOND_BUCKET } from "#src/sim/cluster/commands.ts";
import { withCommands, withLinearizable, withSecondBucket } from "../runner/command-run.ts";
import { withJournal } from "../runner/journal-run.ts";
import type { RunOptions } from "../runner/swarm.ts";

export const TRANSACTION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "script-ignores-conflicts",
    {
      description: "a script commits although another write has changed a key that it read",
      checker: "script-isolation",
      apply: () =>
        undoAll([
          patchMethod(PreparedKeys.prototype, "versionOf", () => () => 0),
          patchMethod(OpenKey.prototype, "watchFor", () => () => {}),
        ]),
      provoke: (base) => withCommands(onHealthyCluster(base), { teams: [8], shapes: ["slot"] }),
    },
  ],
  [
    "batch-ignores-checks",
    {
      description: "an atomic batch commits although one of its checks has failed",
      checker: "serializability",
      apply: () => patchMethod(BatchPlan.prototype, "check", () => () => undefined),
      provoke: (base) => withLinearizable(onHealthyCluster(base)),
    },
  ],
  [
    "batch-ignores-range-checks",
    {
      description: "an atomic batch commits although a range that it checks has changed",
      checker: "serializability",
      apply: () =>
        patchMethod(BatchPlan.prototype, "check", (original) => {
          return function (this: BatchPlan, write, views) {
            const failure = original.call(this, write, views);
            return failure?.detail.startsWith("the range") === true ? undefined : failure;
          };
        }),
      provoke: (base) => {
        return withCommands(withLinearizable(onHealthyCluster(base)), { shapes: ["tuples"] });
      },
    },
  ],
  [
    "script-commits-in-part",
    {
      description: "the write of a script lacks its first key",
      checker: "script-atomicity",
      apply: () =>
        patchMethod(Draft.prototype, "allChanges", (original) => {
          return function (this: Draft, written) {
            return original.call(this, written.slice(1));
          };
        }),
      provoke: onHealthyCluster,
    },
  ],
  [
    "index-check-ignores-pending",
    {
      description: "the check of an index query misses the matches that are still in the log",
      checker: "serializability",
      apply: () => patchMethod(IndexChecks.prototype, "pendingMatches", () => () => []),
      provoke: (base) => onTwoBuckets(withLinearizable(onHealthyCluster(base))),
    },
  ],
  [
    "journal-splits-buckets",
    {
      description: "a transaction has one journal entry for each of its buckets",
      checker: "restored-states",
      apply: () =>
        patchMethod(JournalAppender.prototype, "append", (original) => {
          return function (this: JournalAppender, write, canUseReserve) {
            return [true, false].every((isSecond) => {
              const rows = write.rows.filter(({ key }) => {
                return (bucketOf(key) === SECOND_BUCKET) === isSecond;
              });
              return rows.length === 0 || original.call(this, { ...write, rows }, canUseReserve);
            });
          };
        }),
      provoke: (base) => onTwoBuckets(withJournal(withLinearizable(onHealthyCluster(base)))),
    },
  ],
]);

function onTwoBuckets(run: RunOptions): RunOptions {
  return withCommands(withSecondBucket(run), {
    teams: [4, 4],
    thinkMsMean: 50,
    shapes: ["buckets"],
  });
}
