/** Injected bugs in conditional writes. */
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import { valueVersionOf } from "#src/core/model/crdt/key-version.ts";
import { KeyView } from "#src/core/model/crdt/key-view.ts";
import { BatchPlan } from "#src/core/replication/coordinator/plans/batch-plan.ts";
import { DynamoWrite } from "#src/core/replication/coordinator/dynamo/write.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo, undoAll, patchGetter } from "./patch.ts";

export const UPDATE_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "stale-write-condition",
    {
      description: "a conditional write is checked against the row from before its prepare",
      checker: "conditional-writes",
      apply: checkAgainstEarlierRow,
      provoke: (base) => ({ ...base, workload: { ...base.workload, keys: 1, updateRate: 1 } }),
    },
  ],
]);

function checkAgainstEarlierRow(): Undo {
  const earlier = new WeakMap<BatchPlan, CausalRecord>();
  return undoAll([
    patchMethod(DynamoWrite.prototype, "start", (original) => {
      return function (this: DynamoWrite, now) {
        const row = this.keys.row(this.admitted.rowId.key);
        if (row !== DAMAGED && this.plan instanceof BatchPlan) {
          earlier.set(this.plan, row.record);
        }
        original.call(this, now);
      };
    }),
    patchMethod(BatchPlan.prototype, "run", (original) => {
      return function (this: BatchPlan, now, write) {
        const record = earlier.get(this);
        if (record === undefined) return original.call(this, now, write);
        const undo = patchGetter(KeyView.prototype, "storedVersion", function () {
          return valueVersionOf(record, this.wallMs);
        });
        const result = original.call(this, now, write);
        undo();
        return result;
      };
    }),
  ]);
}
