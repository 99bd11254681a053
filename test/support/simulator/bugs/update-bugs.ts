/** Injected bugs in conditional writes. */
import { BatchPlan } from "#src/core/plans/batch-plan.ts";
import { withCommands, withLinearizable } from "../runner/command-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";
import { targetedRun } from "./targeted-run.ts";

export const UPDATE_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "update-ignores-version",
    {
      description: "the write of an update commits although its key has changed",
      checker: "conditional-writes",
      apply: () => patchMethod(BatchPlan.prototype, "check", () => () => undefined),
      provoke: (base) => {
        const run = targetedRun(base, { workload: { keys: 1, thinkMsMean: 5, updateRate: 1 } });
        return withCommands(withLinearizable(run), { teams: [] });
      },
    },
  ],
]);
