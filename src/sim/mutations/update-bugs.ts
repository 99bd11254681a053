/** Injected bugs in conditional writes. */
import { CausalRecord } from "../../core/model/causality/record.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { MutateOperation, MutationRead } from "../../core/replication/coordinator/mutate.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo, undoAll } from "./patch.ts";

export const UPDATE_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "stale-write-condition",
    {
      description: "a conditional write is checked against its quorum read, not the current row",
      checker: "S30",
      apply: checkAgainstQuorumRead,
      provoke: (base) => ({ ...base, workload: { ...base.workload, keys: 1, updateRate: 1 } }),
    },
  ],
]);

function checkAgainstQuorumRead(): Undo {
  const reads = new WeakMap<ClientRequest, CausalRecord>();
  return undoAll([
    patchMethod(MutationRead.prototype, "successor", (original) => {
      return function (this: MutationRead, admitted) {
        reads.set(admitted.request, this["quorumRead"].merged());
        return original.call(this, admitted);
      };
    }),
    patchMethod(MutateOperation.prototype, "buildDelta", (original) => {
      return function (this: MutateOperation, row) {
        const { dots } = reads.get(this.admitted.request) ?? row.record;
        return original.call(this, { ...row, record: new CausalRecord(row.record.context, dots) });
      };
    }),
  ]);
}
