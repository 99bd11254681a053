/**
 * Planted bugs of the join: ways to merge two records that look right on an easy day.
 */
import { joinContexts } from "../../core/model/causality/context.ts";
import { compareTimes } from "../../core/model/causality/hybrid-time.ts";
import { CausalRecord } from "../../core/model/causality/record.ts";
import { registerTime } from "../../core/model/causality/register.ts";
import { MutateOperation } from "../../core/replication/coordinator/mutate.ts";
import { Replica } from "../../core/replication/replica/replica.ts";
import { type Undo, patchMethod } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** Of concurrent values only the newest is kept, by the wall clock. */
function newestOnly(): Undo {
  return patchMethod(
    CausalRecord.prototype,
    "join",
    (original) =>
      function (this: CausalRecord, other) {
        const joined = original.call(this, other);
        if (joined.dots.length < 2) return joined;
        const [newest] = joined.dots.toSorted((left, right) =>
          compareTimes(registerTime(right.payload), registerTime(left.payload)),
        );
        return new CausalRecord(joined.context, [newest!]);
      },
  );
}

/** A tombstone is taken for "nothing here" and dropped when it meets a value. */
function tombstoneDropped(): Undo {
  return patchMethod(
    CausalRecord.prototype,
    "join",
    (original) =>
      function (this: CausalRecord, other) {
        if (this.isTombstone && !other.isTombstone) return other;
        if (other.isTombstone && !this.isTombstone && !coversAll(other, this)) return this;
        return original.call(this, other);
      },
  );
}

function coversAll(tombstone: CausalRecord, record: CausalRecord): boolean {
  return joinContexts(tombstone.context, record.context) === tombstone.context;
}

/** What a read found elsewhere is noted and forgotten. */
function repairIgnored(): Undo {
  return patchMethod(Replica.prototype, "repair", () => () => true);
}

export const MERGE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "newest-only",
    {
      description: "of concurrent values the join keeps only the newest",
      checker: "S1",
      apply: newestOnly,
    },
  ],
  [
    "tombstone-dropped",
    {
      description: "the join drops a tombstone when it meets a value",
      checker: "S3",
      apply: tombstoneDropped,
    },
  ],
  [
    "repair-ignored",
    {
      description: "a replica does not store what read repair sends it",
      checker: "S5",
      apply: repairIgnored,
    },
  ],
];

/** Planted bugs of counters. */

/** A change replaces all that its coordinator sees, as a put does. */
export function counterOverwritesSiblings(): Undo {
  return patchMethod(
    MutateOperation.prototype,
    "buildDelta",
    (deltaOver) =>
      function (this: MutateOperation, row) {
        const delta = deltaOver.call(this, row);
        if (!(delta instanceof CausalRecord)) return delta;
        return new CausalRecord(joinContexts(row.record.context, delta.context), delta.dots);
      },
  );
}
