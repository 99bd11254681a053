/** Injected bugs in key watches and blocking pops. */
import { CLAIM } from "#src/core/commands/list-claims.ts";
import { POP } from "#src/core/commands/parts.ts";
import { KeyWatches } from "#src/core/replica/key-watch/key-watches.ts";
import { withBlocking } from "../runner/command-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";

export const BLOCKING_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "pop-without-claim",
    {
      description: "a blocking pop removes its element before the client has it",
      checker: "queues",
      apply: () =>
        patchMethod(CLAIM, "run", () => (view, { from, count }, context) => {
          return POP.run(view, { dataType: "list", from, count }, context);
        }),
      provoke: withBlocking,
    },
  ],
  [
    "watch-only-local",
    {
      description: "a node wakes its blocked clients only for the rows that it stores itself",
      checker: "wake-ups",
      apply: () => patchMethod(KeyWatches.prototype, "receive", () => () => {}),
      provoke: withBlocking,
    },
  ],
  [
    "claims-not-rechecked",
    {
      description: "a blocked client waits for a write, although a claim expires without one",
      checker: "wake-ups",
      apply: () =>
        patchMethod(KeyWatches.prototype, "execute", (original) => {
          return function (this: KeyWatches, now, key, action) {
            if (action !== "recheck") original.call(this, now, key, action);
          };
        }),
      provoke: withBlocking,
    },
  ],
]);
