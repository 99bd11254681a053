/** Injected bugs in large collections. */
import { Collection } from "../../core/model/crdt/collection.ts";
import { dataTypeOfPath } from "../../core/model/crdt/data-type.ts";
import { decodeMutation } from "../../core/model/crdt/mutation.ts";
import { PartOrder } from "../../core/model/crdt/part-order.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { LoadedCollection } from "../../core/replication/collections/loaded-collection.ts";
import { CollectionWrite } from "../../core/replication/coordinator/collection-write.ts";
import { withCollections } from "../runner/collection-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { ISOLATION, type InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";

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
      apply: () => writeOnlyHeader(({ operation }) => operation === "delete"),
      provoke,
    },
  ],
  [
    "size-omits-header",
    {
      description: "the size of a large collection counts only the parts in its chunks",
      checker: "S50",
      apply: () =>
        patchMethod(Collection.prototype, "size", (original) => {
          return function (this: Collection, wallMs) {
            const size = original.call(this, wallMs);
            return this.chunkParts > 0 ? Math.min(size, this.chunkParts) : size;
          };
        }),
      provoke,
    },
  ],
  [
    "push-swaps-ends",
    {
      description: "a push takes the first element of a list for its last one, and vice versa",
      checker: "S50",
      apply: () =>
        patchMethod(PartOrder.prototype, "pathAt", (original) => {
          return function (this: PartOrder, rank) {
            const path = original.call(this, rank);
            const isList = dataTypeOfPath(path) === "list";
            return isList ? original.call(this, this.size - 1 - rank) : path;
          };
        }),
      provoke: withCollections,
    },
  ],
  [
    "pop-leaves-chunks",
    {
      description: "a pop returns parts of chunks without removing them",
      checker: "S50",
      apply: () =>
        writeOnlyHeader(({ operation, value }) => {
          return operation === "mutate" && decodeMutation(value)?.steps[0]?.kind === "pop";
        }),
      provoke,
    },
  ],
]);

function writeOnlyHeader(isAffected: (request: ClientRequest) => boolean): Undo {
  return patchMethod(CollectionWrite.prototype, "buildRows", (original) => {
    return function (this: CollectionWrite) {
      const { request } = this.admitted;
      const rows = original.call(this);
      if (!isAffected(request) || "kind" in rows) return rows;
      const header = rows.filter((row) => row.key === request.key);
      return header.length > 0 ? header : rows;
    };
  });
}

function provoke(base: RunOptions): RunOptions {
  const nemesis = { ...base.nemesis, partitions: ISOLATION, dataLossNodes: 0 };
  return withCollections({ ...base, nemesis });
}
