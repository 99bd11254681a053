/** Injected bugs in large collections. */
import { LoadedCollection } from "../../core/replication/collections/loaded-collection.ts";
import { CollectionWrite } from "../../core/replication/coordinator/collection-write.ts";
import { withCollections } from "../runner/collection-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { ISOLATION, type InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";

export const COLLECTION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "sync-drops-chunks",
    {
      description: "a sync counts toward the read quorum without merging the replica's chunks",
      checker: "S50",
      apply: () =>
        patchMethod(LoadedCollection.prototype, "merge", (original) => {
          return function (this: LoadedCollection, rows) {
            return original.call(
              this,
              rows.filter(({ number }) => number === 0),
            );
          };
        }),
      provoke,
    },
  ],
  [
    "delete-leaves-chunks",
    {
      description: "a delete of a large collection covers only its header",
      checker: "S50",
      apply: () =>
        patchMethod(CollectionWrite.prototype, "buildRows", (original) => {
          return function (this: CollectionWrite) {
            const { operation, key } = this.admitted.request;
            const rows = original.call(this);
            if (operation !== "delete" || "kind" in rows) return rows;
            const header = rows.filter((row) => row.key === key);
            return header.length > 0 ? header : rows;
          };
        }),
      provoke,
    },
  ],
]);

function provoke(base: RunOptions): RunOptions {
  const nemesis = { ...base.nemesis, partitions: ISOLATION, dataLossNodes: 0 };
  return withCollections({ ...base, nemesis });
}
