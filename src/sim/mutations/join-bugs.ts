/**
 * Planted bugs of the join: ways to merge two records that look right on an easy day.
 */
import { Record } from "../../core/model/causality/record.ts";
import { joinContexts } from "../../core/model/causality/context.ts";
import { compareTimes } from "../../core/model/causality/hybrid-time.ts";
import { registerTime } from "../../core/model/causality/register.ts";
import { Replica } from "../../core/replication/replica/replica.ts";
import type { Undo } from "./patch.ts";
import { patchMethod } from "./patch.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** Of concurrent values only the newest is kept, by the wall clock. */
function newestOnly(): Undo {
  return patchMethod(
    Record.prototype,
    "join",
    (original) =>
      function (this: Record, other) {
        const joined = original.call(this, other);
        if (joined.dots.length < 2) return joined;
        const [newest] = joined.dots.toSorted((left, right) =>
          compareTimes(registerTime(right.payload), registerTime(left.payload)),
        );
        return new Record(joined.context, [newest!]);
      },
  );
}

/** A tombstone is taken for "nothing here" and dropped when it meets a value. */
function tombstoneDropped(): Undo {
  return patchMethod(
    Record.prototype,
    "join",
    (original) =>
      function (this: Record, other) {
        if (this.isTombstone && !other.isTombstone) return other;
        if (other.isTombstone && !this.isTombstone && !coversAll(other, this)) return this;
        return original.call(this, other);
      },
  );
}

function coversAll(tombstone: Record, record: Record): boolean {
  return joinContexts(tombstone.context, record.context) === tombstone.context;
}

/** What a read found elsewhere is noted and forgotten. */
function repairIgnored(): Undo {
  return patchMethod(Replica.prototype, "repair", () => () => true);
}

export const JOIN_BUGS: readonly (readonly [string, PlantedBug])[] = [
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
