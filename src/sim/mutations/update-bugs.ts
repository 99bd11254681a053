/** Injected bugs in conditional writes. */
import type { CausalRecord } from "../../core/model/causality/record.ts";
import { keyVersionOf } from "../../core/model/crdt/key-version.ts";
import { KeyView } from "../../core/model/crdt/key-view.ts";
import { MutationPlan } from "../../core/replication/coordinator/mutation-plan.ts";
import { WriteOperation } from "../../core/replication/coordinator/write.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo, undoAll, patchGetter } from "./patch.ts";

export const UPDATE_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "stale-write-condition",
    {
      description: "a conditional write is checked against the row from before its prepare",
      checker: "S30",
      apply: checkAgainstEarlierRow,
      provoke: (base) => ({ ...base, workload: { ...base.workload, keys: 1, updateRate: 1 } }),
    },
  ],
]);

function checkAgainstEarlierRow(): Undo {
  const earlier = new WeakMap<MutationPlan, CausalRecord>();
  return undoAll([
    patchMethod(WriteOperation.prototype, "start", (original) => {
      return function (this: WriteOperation, now) {
        const row = this.keys.row(this.admitted.rowId.key);
        if (row !== DAMAGED && this.plan instanceof MutationPlan) {
          earlier.set(this.plan, row.record);
        }
        original.call(this, now);
      };
    }),
    patchMethod(MutationPlan.prototype, "run", (original) => {
      return function (this: MutationPlan, now, write) {
        const record = earlier.get(this);
        if (record === undefined) return original.call(this, now, write);
        const undo = patchGetter(KeyView.prototype, "version", function () {
          return keyVersionOf(record, this.wallMs);
        });
        const result = original.call(this, now, write);
        undo();
        return result;
      };
    }),
  ]);
}
