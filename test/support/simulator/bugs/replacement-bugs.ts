/** Injected bugs in the replacement of dead nodes, and in their return. */
import { Refill } from "#src/core/cluster/rebalance/transfers/refill.ts";
import { LogRecovery } from "#src/core/commit-log/recovery.ts";
import { PeerEventDispatcher } from "#src/core/node/peer-events.ts";
import { withDeaths } from "../runner/death-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import { targetedRun } from "./targeted-run.ts";

function deathRun(base: RunOptions, losesOtherCopy: boolean): RunOptions {
  const quiet = { ...targetedRun(base), safetyMs: 100 };
  return withDeaths(quiet, { losesOtherCopy, returns: "after-removal" });
}

export const REPLACEMENT_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "last-copy-replaced",
    {
      description: "a dead node is replaced although a refill has skipped it",
      checker: "replacement",
      // The move of the commit logs would also wait for the dead node.
      apply: () =>
        undoAll([
          patchGetter(Refill.prototype, "skipped", () => []),
          patchMethod(LogRecovery.prototype, "move", () => (now, _partition, done) => done(now)),
        ]),
      provoke: (base) => deathRun(base, true),
    },
  ],
  [
    "returning-node-trusted",
    {
      description: "members accept the old rows and hints of a replaced node that returns",
      checker: "replacement",
      apply: () => patchMethod(PeerEventDispatcher.prototype, "accepts", () => () => true),
      provoke: (base) => deathRun(base, false),
    },
  ],
];
