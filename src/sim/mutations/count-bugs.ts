/** Planted bugs of counters. */
import { joinContexts } from "../../core/model/causality/context.ts";
import { Record } from "../../core/model/causality/record.ts";
import { ChangeOperation } from "../../core/replication/coordinator/change.ts";
import type { Undo } from "./patch.ts";
import { patchMethod } from "./patch.ts";

/** A change replaces all that its coordinator sees, as a put does. */
export function othersCountsReplaced(): Undo {
  return patchMethod(
    ChangeOperation.prototype,
    "deltaOver",
    (deltaOver) =>
      function (this: ChangeOperation, row) {
        const delta = deltaOver.call(this, row);
        if (!(delta instanceof Record)) return delta;
        return new Record(joinContexts(row.record.context, delta.context), delta.dots);
      },
  );
}
