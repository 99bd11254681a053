/** Injected bugs in large collections. */
import { dataTypeOfPath } from "#src/core/model/crdt/data-type.ts";
import { KeyView } from "#src/core/model/crdt/key-view.ts";
import { CLAIM } from "#src/core/commands/list-claims.ts";
import { POP } from "#src/core/commands/parts.ts";
import { PartOrder } from "#src/core/model/crdt/part-order.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { LoadedCollection } from "#src/core/replica/collections/loaded-collection.ts";
import { CommandPlan } from "#src/core/plans/command-plan.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { onHealthyCluster, onLaggingCoordinators } from "./write-path-bugs.ts";
import { patchMethod, type Undo, patchGetter } from "./patch.ts";

export const COLLECTION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "sync-drops-chunks",
    {
      description: "a sync counts toward the read quorum without merging the replica's chunks",
      checker: "collections",
      apply: () =>
        patchMethod(LoadedCollection.prototype, "merge", (original) => {
          return function (this: LoadedCollection, rows) {
            return original.call(
              this,
              rows.filter(({ number }) => number === 0),
            );
          };
        }),
      provoke: onLaggingCoordinators,
    },
  ],
  [
    "delete-leaves-chunks",
    {
      description: "a delete of a large collection covers only its header",
      checker: "collections",
      apply: () => writeOnlyHeader(({ operation }) => operation === "delete"),
      provoke: onHealthyCluster,
    },
  ],
  [
    "size-omits-header",
    {
      description: "the size of a large collection counts only the parts in its chunks",
      checker: "collections",
      apply: () =>
        patchGetter(KeyView.prototype, "size", function () {
          const { stored, dataType } = this;
          return stored.chunkParts || (dataType === undefined ? 0 : stored.countOf(dataType));
        }),
      provoke: onHealthyCluster,
    },
  ],
  [
    "push-swaps-ends",
    {
      description: "a push takes the first element of a list for its last one, and vice versa",
      checker: "collections",
      apply: () =>
        patchMethod(PartOrder.prototype, "pathAt", (original) => {
          return function (this: PartOrder, rank) {
            const path = original.call(this, rank);
            const isList = dataTypeOfPath(path) === "list";
            return isList ? original.call(this, this.size - 1 - rank) : path;
          };
        }),
      provoke: onHealthyCluster,
    },
  ],
  [
    "pop-leaves-chunks",
    {
      description: "a pop returns parts of chunks without removing them",
      checker: "collections",
      apply: () =>
        writeOnlyHeader(({ operation, body }) => {
          return operation === "mutate" && [POP.name, CLAIM.name].includes(body.command.name);
        }),
      provoke: onHealthyCluster,
    },
  ],
]);

function writeOnlyHeader(isAffected: (request: ClientRequest) => boolean): Undo {
  return patchMethod(CommandPlan.prototype, "run", (original) => {
    return function (this: CommandPlan, now, write) {
      const { request } = write.admitted;
      const commit = original.call(this, now, write);
      if (!isAffected(request) || commit?.kind !== "commit") return commit;
      const header = commit.changes.filter((row) => row.key === request.key);
      return header.length > 0 ? { ...commit, changes: header } : commit;
    };
  });
}
