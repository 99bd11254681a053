/** Injected bugs in the eviction from buckets with a size limit. */
import { Replica } from "#src/core/replica/replica.ts";
import { BucketUsage } from "#src/core/replica/size-limit/bucket-usage.ts";
import { Evictor } from "#src/core/replica/size-limit/evictor.ts";
import { withCache } from "../runner/cache-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo, undoAll } from "./patch.ts";

export const EVICTION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "eviction-without-tombstone",
    {
      description: "an eviction removes the coordinator's row instead of writing a tombstone",
      checker: "eviction",
      apply: eraseEvictedRows,
      provoke: withCache,
    },
  ],
  [
    "usage-reports-ignored",
    {
      description: "a node counts only the partitions that it stores toward a size limit",
      checker: "eviction",
      apply: () => patchMethod(BucketUsage.prototype, "onReported", () => () => {}),
      provoke: withCache,
    },
  ],
]);

function eraseEvictedRows(): Undo {
  let isEvicting = false;
  return undoAll([
    patchMethod(Evictor.prototype, "evict", (original) => {
      return function (this: Evictor, now, partition, key) {
        isEvicting = true;
        original.call(this, now, partition, key);
        isEvicting = false;
      };
    }),
    patchMethod(Replica.prototype, "storeRows", (original) => {
      return function (this: Replica, partition, changes, waiter) {
        if (!isEvicting) return original.call(this, partition, changes, waiter);
        for (const { key } of changes) this.erase({ partition, key });
        return "full";
      };
    }),
  ]);
}
