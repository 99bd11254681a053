/** Injected bugs in bucket moves. */
import { BucketCopy } from "#src/core/cluster/rebalance/bucket-moves/bucket-copy.ts";
import { BucketMover } from "#src/core/cluster/rebalance/bucket-moves/bucket-mover.ts";
import { MisplacedRows } from "#src/core/cluster/rebalance/bucket-moves/misplaced-rows.ts";
import { withMoves } from "../runner/move-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchGetter, patchMethod } from "./patch.ts";
import { targetedRun } from "./targeted-run.ts";

export const MOVE_BUGS: ReadonlyMap<string, InjectedBug> = new Map([
  [
    "move-misses-writes",
    {
      description: "a bucket move omits the writes that follow the copy of their row",
      checker: "regular-reads",
      apply: () => patchMethod(BucketMover.prototype, "onWritten", () => () => {}),
      provoke: withBusyMoves,
    },
  ],
  [
    "move-skips-walk",
    {
      description: "a bucket move sends only the rows that are written meanwhile",
      checker: "moved-rows",
      apply: () =>
        patchMethod(BucketCopy.prototype, "advance", (advance) => {
          return function (this: BucketCopy, now) {
            const undo = patchMethod(BucketCopy.prototype, "add", () => () => {});
            advance.call(this, now);
            undo();
          };
        }),
      provoke: withBusyMoves,
    },
  ],
  [
    "misplaced-rows-kept",
    {
      description: "the old rows of a bucket stay after its move",
      checker: "recovery",
      apply: () => patchGetter(MisplacedRows.prototype, "nextDeadline", () => Infinity),
      provoke: withBusyMoves,
    },
  ],
]);

function withBusyMoves(base: RunOptions): RunOptions {
  return withMoves(targetedRun(base));
}
