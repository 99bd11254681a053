/** Injected bugs in deletes, which remove too little or too much. */
import { createEntry } from "#src/core/model/causality/context.ts";
import { deleteDelta } from "#src/core/model/causality/record.ts";
import { CommandPlan } from "#src/core/plans/command-plan.ts";
import { HintsRead } from "#src/core/quorum/reads/search.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";
import { targetedRun } from "./targeted-run.ts";

/** The search of a delete asks no fallback. */
function deleteIgnoresHints(): Undo {
  return patchMethod(HintsRead.prototype, "start", () => {
    return function (this: HintsRead, now) {
      this.expire(now);
    };
  });
}

/** A tombstone also covers the next write of each actor, as one with a fast clock would. */
function deleteCoversUnseenWrites(): Undo {
  return patchMethod(CommandPlan.prototype, "run", (original) => {
    return function (this: CommandPlan, now, write) {
      const commit = original.call(this, now, write);
      if (commit?.kind !== "commit" || write.admitted.request.operation !== "delete") return commit;
      const changes = commit.changes.map((change) => {
        const context = change.delta.context.map((entry) => {
          return createEntry(entry, (entry.ahead.at(-1) ?? entry.n) + 1);
        });
        return { ...change, delta: deleteDelta(context) };
      });
      return { ...commit, changes };
    };
  });
}

/** Five nodes, of which often two are cut off. */
function deletesBesideHints(base: RunOptions): RunOptions {
  return targetedRun(base, {
    simulation: { nodes: 5, replicas: 3 },
    workload: { buckets: ["default"], gets: 0, deletes: 2, keys: 60 },
    nemesis: {
      partitions: { intervalMsMean: 300, durationMsMax: 1_500, kinds: ["split"], oneWayRate: 0 },
    },
  });
}

export const DELETE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "delete-ignores-hints",
    {
      description: "a delete asks no fallback for its hint, although a replica has not responded",
      checker: "effective-deletes",
      apply: deleteIgnoresHints,
      provoke: deletesBesideHints,
    },
  ],
  [
    "delete-covers-unseen-writes",
    {
      description: "a tombstone also removes the next write of each actor",
      checker: "lost-writes",
      apply: deleteCoversUnseenWrites,
      provoke: deletesBesideHints,
    },
  ],
];
