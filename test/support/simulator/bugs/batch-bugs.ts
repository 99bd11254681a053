/** Injected bugs in atomic batches. */
import { Replica } from "#src/core/replica/replica.ts";
import { withOrderedKeys } from "../runner/ordered-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";

export const BATCH_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "batch-stored-by-row",
    {
      description: "a replica stores each row of a batch with a separate write",
      checker: "atomic-batches",
      apply: storeByRow,
      provoke: withOrderedKeys,
    },
  ],
  [
    "batch-loses-row",
    {
      description: "a coordinator does not send the last row of a batch",
      checker: "atomic-batches",
      apply: omitLastRow,
      provoke: withOrderedKeys,
    },
  ],
]);

function storeByRow(): Undo {
  return patchMethod(Replica.prototype, "receiveRows", (original) => {
    return function (this: Replica, partition, rows, waiter) {
      const results = rows.map((row) => original.call(this, partition, [row], waiter));
      return results.find((result) => result !== undefined);
    };
  });
}

function omitLastRow(): Undo {
  return patchMethod(Replica.prototype, "storeRows", (original) => {
    return function (this: Replica, partition, changes, waiter) {
      const rows = original.call(this, partition, changes, waiter);
      return typeof rows !== "string" && rows.length > 1 ? rows.slice(0, -1) : rows;
    };
  });
}
